// Indexes a document once its edits have paused.
import { App } from "pinfold";

export const app = new App("/search");

// [readme
export const index = app.task("index", (_document, text) => text.split(" ").length, {
  key: (document) => document,
  replace: true,
  delayMs: 5_000,
});
// readme]
