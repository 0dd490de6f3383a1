// Keeps a connection that hangs without closing, as after a failover, from stopping a relay.

import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "../../host/timers";

const TIME_LIMIT_MS = 10_000;
/** How long the limit stays raised after a statement has exceeded it. */
const RAISED_MS = 600_000;

/**
 * @internal Abandons a statement that takes too long. The core repeats it, which is safe.
 *
 * The statement may only be slow, so the limit then doubles for a while.
 */
export class TimeLimit {
  #limitMs = TIME_LIMIT_MS;
  #raisedUntil = 0;

  /** Settles like `statement`, which receives the limit, or rejects when that has passed. */
  run(statement: (limitMs: number) => Promise<string>): Promise<string> {
    if (performance.now() > this.#raisedUntil) this.#limitMs = TIME_LIMIT_MS;
    const limitMs = this.#limitMs;
    return new Promise((resolve, reject) => {
      const abandon = (): void => {
        this.#limitMs = 2 * limitMs;
        this.#raisedUntil = performance.now() + RAISED_MS;
        reject(new Error(`the database has not answered within ${limitMs / 1000} seconds`));
      };
      const timer = setTimeout(abandon, limitMs).unref();
      statement(limitMs)
        .then(resolve, reject)
        .finally(() => clearTimeout(timer));
    });
  }
}
