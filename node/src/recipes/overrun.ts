// Reports work that continues after its lock or leadership was lost.

import { clearTimeout, setTimeout } from "../host/timers";
import { logError } from "../log";

const OVERRUN_SECONDS = 5;

/** @internal Logs an error if a block is still running `OVERRUN_SECONDS` after its loss. */
export class OverrunAlarm {
  #isRunning = false;
  #loss: string | undefined;
  #lostAt = Number.POSITIVE_INFINITY;
  #timer: NodeJS.Timeout | undefined;

  /** Records that the block has started. */
  enter(): void {
    this.#isRunning = true;
    this.#startTimer();
  }

  /** Records that the block has ended. */
  exit(): void {
    this.#isRunning = false;
    clearTimeout(this.#timer);
  }

  /** Records the loss, which `loss` describes. */
  lose(loss: string): void {
    this.#loss ??= loss;
    this.#lostAt = Math.min(this.#lostAt, process.uptime());
    this.#startTimer();
  }

  /** Reports a late release, which is the only sign of work in a `try` block. */
  release(): void {
    const seconds = Math.floor(process.uptime() - this.#lostAt);
    if (this.#timer || seconds < OVERRUN_SECONDS) return;
    logError(`released ${seconds} s after ${this.#loss}; any work in that time was unprotected`);
  }

  #startTimer(): void {
    if (!this.#isRunning || this.#loss === undefined) return;
    const message =
      `work is still running ${OVERRUN_SECONDS} s after ${this.#loss}; ` +
      "another process may hold it now";
    this.#timer ??= setTimeout(() => logError(message), OVERRUN_SECONDS * 1000).unref();
  }
}
