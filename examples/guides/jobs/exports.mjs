// exports.mjs
import { setTimeout } from "node:timers/promises";
import { App, currentTask, FatalError } from "pinfold";

export const app = new App("/tutorial");

export const exportPages = app.task(
  "export",
  async (pages) => {
    if (pages < 1) throw new FatalError("there is nothing to export");
    for (let page = 1; page <= pages; page++) {
      console.log(`process ${process.pid} writes page ${page}`);
      await setTimeout(1000);
    }
    return `attempt ${currentTask().attempt} wrote page ${pages}`;
  },
  { maxAttempts: 3, timeLimitMs: 120_000 },
);
