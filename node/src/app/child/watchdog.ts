// Interrupts the main thread if it is still blocked shortly after a deadline.

import { Worker } from "node:worker_threads";

/** The name of the global symbol under which the inspector finds the callback. */
const CALLBACK = "pinfold.watchdog";
/** How long a responsive event loop may take to handle a deadline, in milliseconds. */
const TOLERANCE_MS = 200;
const NEVER = 2n ** 62n;

/** The inspector evaluates an expression on top of whatever the main thread is running. */
const THREAD = `
  const { workerData: due } = require("node:worker_threads");
  setInterval(() => {
    const at = Atomics.load(due, 0);
    if (process.hrtime.bigint() < at) return;
    if (Atomics.compareExchange(due, 0, at, ${NEVER}n) !== at) return;
    const session = new (require("node:inspector").Session)();
    session.connectToMainThread();
    const expression = "globalThis[Symbol.for('${CALLBACK}')]()";
    session.post("Runtime.evaluate", { expression }, () => session.disconnect());
  }, 100);`;

export class Watchdog {
  /** The time of the interruption, in nanoseconds of `process.hrtime`. */
  readonly #due = new BigInt64Array(new SharedArrayBuffer(8)).fill(NEVER);

  /** Starts a thread. The stack of `onBlocked` continues with that of the code that blocks. */
  constructor(onBlocked: () => void) {
    Object.defineProperty(globalThis, Symbol.for(CALLBACK), { value: onBlocked });
    try {
      // The application's preloaded modules must not run in this thread.
      const options = { eval: true, workerData: this.#due, env: {}, execArgv: [] };
      new Worker(THREAD, options).on("error", () => {}).unref();
    } catch {
      // Node's permission model can forbid threads. A time limit then records no stack.
    }
  }

  /** Replaces the deadline, which is a time of `performance.now()` or Infinity. */
  set(deadline: number): void {
    const nanoseconds = Math.ceil((deadline + TOLERANCE_MS - performance.now()) * 1e6);
    const isFar = !(nanoseconds < NEVER / 2n);
    Atomics.store(this.#due, 0, isFar ? NEVER : process.hrtime.bigint() + BigInt(nanoseconds));
  }
}
