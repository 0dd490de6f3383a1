// Loads a large model only in the processes that run the task which needs it.
import { App } from "pinfold";

export const app = new App("/reviews");

/** Stands in for loading a model that takes gigabytes of memory. */
async function loadModel() {
  console.log("loading the model");
  return { predict: (review) => (review.includes("good") ? "positive" : "negative") };
}

// [readme
let loading;

function model() {
  loading ??= loadModel().catch((error) => {
    loading = undefined; // The next attempt tries again.
    throw error;
  });
  return loading;
}

app.task("classify", async (review) => (await model()).predict(review), { timeLimitMs: 300_000 });
// readme]

app.task("thank", async (customer) => `Thank you, ${customer}!`, { timeLimitMs: 60_000 });
