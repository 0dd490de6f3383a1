// How the `run` of an election or a partitioner is stopped.

import { isMainThread } from "node:worker_threads";
import * as argument from "../argument";
import { onFirstSignal } from "../host/signals";

/** The options that stop a `run`. */
export interface StopOptions {
  /** Stops `run` when it aborts. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Whether SIGINT and SIGTERM stop `run`, which must then be called on the main thread. A signal
   * that comes over a second after the first has its usual effect. Default: false.
   */
  readonly stopOnSignals?: boolean | undefined;
}

/** @internal */
export const STOP: argument.Names<StopOptions> = { signal: 1, stopOnSignals: 1 };

/** @internal Throws if the options cannot stop a `run` on this thread. */
export function checkStopOptions({ signal, stopOnSignals = false }: StopOptions): void {
  if (argument.bool("stopOnSignals", stopOnSignals) && !isMainThread) {
    throw argument.invalid("stopOnSignals only works on the main thread; pass a signal instead");
  }
  argument.signal("options.signal", signal);
}

/** @internal Calls `run` with a signal that aborts when the options ask for a stop. */
export async function stoppable<Result>(
  { signal, stopOnSignals }: StopOptions,
  run: (stopping: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const stopping = new AbortController();
  const stop = (): void => stopping.abort();
  const ignoreSignals = stopOnSignals ? onFirstSignal(stop) : undefined;
  if (signal?.aborted) stop();
  signal?.addEventListener("abort", stop);
  try {
    return await run(stopping.signal);
  } finally {
    ignoreSignals?.();
    signal?.removeEventListener("abort", stop);
  }
}
