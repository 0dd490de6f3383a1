// The App of `tasks_pinfold.mjs`, with default settings.

import { createRequire } from "node:module";

const { App } = createRequire(import.meta.url)("pinfold");

/** @param {string} root */
export function createApp(root) {
  const app = new App(root);
  return { app, upper: app.task("upper", async (text) => text.toUpperCase()) };
}

// `pinfold work` loads this export.
export const app = process.env.QUEUE_ROOT && createApp(process.env.QUEUE_ROOT).app;
