// Counts the words of a site in parallel. Run it with `npx pinfold work workflow.mjs`.
import { App } from "pinfold";

export const app = new App("/crawler");
export const SITE = {
  "a.example/": "one",
  "a.example/about": "two words",
  "b.example/": "three more words",
};
const pages = (site) => Object.keys(SITE).filter((url) => url.startsWith(site));
const notify = app.task("notify", (message) => console.log(message));

// [readme
const countWords = app.task("count_words", (url) => SITE[url].split(" ").length);
const total = app.task("total", (counts) => counts.reduce((sum, count) => sum + count, 0));

export async function startReport(urls) {
  const parts = await countWords.submitMany(urls.map((url) => [url]));
  const report = await total.submit(parts.map((part) => part.output));
  await notify.options({ after: [report] }).submit("done");
  return report;
}

async function crawlSite(site) {
  const urls = pages(site).sort();
  const parts = await countWords.submitMany(urls.map((url) => [url]));
  return (await total.submit(parts.map((part) => part.output))).output;
}
export const crawl = app.task("crawl", crawlSite, { submitOnce: true });
// readme]
