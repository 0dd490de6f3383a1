// The scheduling functions that the package relies on. Test frameworks replace the global ones with
// fakes that only run when the test advances the clock, which would stall every client.

import * as timers from "node:timers";
import { scheduler } from "node:timers/promises";

// Read once, because some frameworks also replace the exports of `node:timers`.
/** @internal */
export const { clearTimeout, setTimeout } = timers;

/** @internal Works like the global `setImmediate`, even if that was replaced before the import. */
export function setImmediate(callback: () => void): void {
  void scheduler.yield().then(callback);
}

const RESOLVED = Promise.resolve();

/** @internal Works like the global `queueMicrotask`, which Jest's fake timers replace. */
export function queueMicrotask(callback: () => void): void {
  void RESOLVED.then(() => {
    try {
      callback();
    } catch (error) {
      reportUncaught(error);
    }
  });
}

/** @internal Reports an uncaught exception, as the global `queueMicrotask` does. */
export function reportUncaught(error: unknown): void {
  process.nextTick(() => {
    throw error;
  });
}
