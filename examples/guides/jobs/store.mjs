// The tasks of a small store. The guides to background jobs show parts of this file.
import { Agent } from "node:http";
import { App, currentTask, FatalError, RetryError } from "pinfold";

// [readme define
export const app = new App("/store");

const sum = async (prices) => prices.reduce((a, b) => a + b, 0);
export const total = app.task("total", sum, { maxAttempts: 5, timeLimitMs: 60_000 });
// readme]

// [readme failures
export const charge = app.task(
  "charge",
  async (card) => {
    if (card === "stolen") throw new FatalError("the card is blocked"); // no further attempt
    if (card === "busy" && currentTask().attempt === 1) throw new RetryError(200); // again in 0.2 s
    return "paid";
  },
  { maxAttempts: 10, timeLimitMs: 30_000 },
);
// readme]

// [readme retry-on
export const notify = app.task("notify", async (url) => `notified ${url}`, {
  retryOn: (error) => error.code === "ECONNRESET", // or an array of error classes
  maxAttempts: Infinity,
  timeLimitMs: 30_000,
});
// readme]

// [readme progress
export const countWords = app.task(
  "countWords",
  async (pages) => {
    const { report, signal } = currentTask();
    let words = 0;
    for (const [index, page] of pages.entries()) {
      signal.throwIfAborted(); // throws if the job was cancelled
      words += page.split(" ").length;
      await report((index + 1) / pages.length);
    }
    return words;
  },
  { heartbeatMs: 30_000 },
);
// readme]

// [readme fairness
export const importProduct = app.task("importProduct", async (name) => `imported for ${name}`, {
  fairnessKey: (name) => name,
});
// readme]

// [readme limits
export const buildInvoice = app.task("buildInvoice", async (name) => `invoice for ${name}`, {
  limitKey: (name) => name,
  maxRunning: 3,
});

export const sendMail = app.task("sendMail", async (address) => `mail to ${address}`, {
  limitKey: "mail-api",
  maxStarts: 10,
  periodMs: 60_000,
});
// readme]

// [readme schedule
app.task("cleanUp", async (days) => `deleted carts older than ${days} days`, {
  schedule: { cron: "30 2 * * *", zone: "Europe/Berlin", args: [30] },
});
// readme]

// [readme aliases
app.task("addTax", async (cents) => Math.floor((cents * 120) / 100), { aliases: ["addVat"] });
// readme]

// [readme lifespan
export let connections;

app.lifespan(() => {
  connections = new Agent({ keepAlive: true });
  return () => connections.destroy();
});
// readme]

// [readme audit
export const auditLog = [];

app.middleware(async (task, next) => {
  const result = await next();
  auditLog.push([task.name, task.args, result]);
});
// readme]

const shippingCost = app.remote("shippingCost");

export async function quote(price, country) {
  return total.submit([price, (await shippingCost.submit(country)).output]);
}

// [readme serializer
export const calendar = new App("/calendar", {
  serializer: {
    Date: {
      matches: (value) => value instanceof Date,
      encode: (date) => date.toISOString(),
      decode: (text) => new Date(text),
    },
  },
});

export const yearOf = calendar.task("yearOf", async (date) => date.getUTCFullYear());
// readme]
