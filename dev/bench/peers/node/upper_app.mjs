// The App of `tasks_pinfold.mjs`, with default settings unless its case has options.

import { createRequire } from "node:module";
import { handle, hasOptions } from "./values.mjs";

const { App } = createRequire(import.meta.url)("pinfold");
const { BENCH_AS_TEXT, QUEUE_ROOT } = process.env;

/** @type {(payload: unknown) => unknown} Returns the argument that carries a payload. */
export const toArgument = (payload) => (BENCH_AS_TEXT ? JSON.stringify(payload) : payload);
const handler = async (argument) => handle(BENCH_AS_TEXT ? JSON.parse(argument) : argument);
const options = hasOptions
  ? { key: (text) => `k${text}`, priority: 5, maxAttempts: 5, initialBackoffMs: 500 }
  : {};

/** Returns an App and its task. */
export function createApp(root) {
  const app = new App(root);
  return { app, upper: app.task("upper", handler, options) };
}

// `pinfold work` loads this export.
export const app = QUEUE_ROOT && createApp(QUEUE_ROOT).app;
