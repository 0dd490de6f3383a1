// The App of `tasks_pinfold.mjs`. It has default settings, except that its jobs have a key and a
// time limit in a fleet, or if the variable JOB_OPTIONS is set.

import { createRequire } from "node:module";

const { App } = createRequire(import.meta.url)("pinfold");
const { FLEET_WORKERS, JOB_OPTIONS, QUEUE_ROOT } = process.env;
const FLEET_TASKS = 200;

/** Returns an App and its equal tasks. Apps with different `worker` numbers share no session. */
export function createApp(root, worker = 0) {
  const app = new App(root, worker === 0 ? {} : { sessionTimeoutMs: 10_000 + worker });
  const key = (text) => text.slice(0, 16);
  const options = FLEET_WORKERS || JOB_OPTIONS ? { key, timeLimitMs: 60_000 } : {};
  const define = (_, n) => app.task(`upper${n || ""}`, async (text) => text.toUpperCase(), options);
  return { app, tasks: Array.from({ length: FLEET_WORKERS ? FLEET_TASKS : 1 }, define) };
}

// `pinfold work` loads this export.
export const app = QUEUE_ROOT && createApp(QUEUE_ROOT).app;
