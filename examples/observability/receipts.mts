// A Node task that fails once, and that the Python task submits.
import { App, currentTask } from "pinfold";
import { addErrorReports } from "./error-reports.mjs";
import { addRequestLogs, logger } from "./request-logs.mjs";
import { addTraces } from "./traces.mjs";

export const app = new App("/shop");
addTraces(app);
addErrorReports(app);
addRequestLogs(app);

app.task("sendReceipt", async (order: number) => {
  if (currentTask().attempt === 1) throw new RangeError("the mailbox is full");
  logger.info({ order }, "sent");
});
