// The App of `tasks_pinfold.mjs`, with default settings.

import { createRequire } from "node:module";

const { App } = createRequire(import.meta.url)("pinfold");
const { QUEUE_ROOT } = process.env;

/** Returns an App and its task. */
export function createApp(root) {
  const app = new App(root);
  return { app, upper: app.task("upper", async (text) => text.toUpperCase()) };
}

// `pinfold work` loads this export.
export const app = QUEUE_ROOT && createApp(QUEUE_ROOT).app;
