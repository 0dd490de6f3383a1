// The Node worker of the fleet scenario. See ../src/fleet/job.rs for what a handler does.
import { existsSync, openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App, currentTask } from "../../../node/index.mjs";

const tickMs = 50;
const ledger = openSync("ledger", "a");

export const app = new App("/fleet");

function record(event, details) {
  writeSync(ledger, `${event} ${process.env.FLEET_WORKER}/${process.pid} ${details}\n`);
}

async function work(terms, ticks, cleanup, failures) {
  const task = currentTask();
  const run = `${task.id} ${task.token}`;
  let end = task.attempt <= failures ? "failed" : "done";
  record("start", `${run} ${task.attempt} ${task.maxAttempts} ${terms}`);
  let left = ticks;
  while (left > 0 && !existsSync("finish")) {
    await sleep(tickMs);
    record("tick", run);
    left -= 1;
    if (cleanup > 0 && task.signal.aborted) {
      end = "stopped";
      left = Math.min(left, cleanup);
    }
  }
  record("end", `${run} ${end}`);
  if (end !== "done") throw new Error(end);
}

app.task("shared", work);
app.task("exclusive", work, { exclusive: true });
app.task("alert", async (failure) => record("alert", failure.id));
