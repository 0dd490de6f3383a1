// Runs a leader, a master or a worker until the process receives SIGTERM or SIGINT.

import { isMainThread } from "node:worker_threads";
import { native } from "../native";
import { clearTimeout, setTimeout } from "./timers";

const SIGNALS = ["SIGTERM", "SIGINT"] as const;

/** Calls `listener` for each signal. Returns a function that removes it. */
function onSignal(listener: () => void): () => void {
  for (const signal of SIGNALS) process.on(signal, listener);
  return () => {
    for (const signal of SIGNALS) process.off(signal, listener);
  };
}

/**
 * How long further signals count as the first. A parent process may forward a signal that the whole
 * process group has received.
 */
const SIGNAL_WINDOW_MS = 1000;

/** @internal Like `onSignal`, but only for the first signal. Later ones have their usual effect. */
export function onFirstSignal(listener: () => void): () => void {
  let timer: NodeJS.Timeout | undefined;
  const remove = onSignal(() => {
    if (timer) return;
    timer = setTimeout(remove, SIGNAL_WINDOW_MS);
    listener();
  });
  return () => {
    clearTimeout(timer);
    remove();
  };
}

/**
 * Like `onSignal`, but ignores copies. The removal waits until no copy can arrive, because that
 * would kill the process.
 */
function onStopRequest(listener: () => void): () => void | Promise<void> {
  // The signal handlers of the process belong to the main thread.
  if (!isMainThread) return onSignal(listener);
  const remove = onSignal(() => {
    for (let count = requests.onSignal(); count > 0; count--) listener();
  });
  const requests = new native.NativeStopRequests();
  requests.observeHost();
  return async () => {
    const remainingMs = requests.remainingWindowMs();
    if (remainingMs > 0) await new Promise((resolve) => setTimeout(resolve, remainingMs));
    remove();
  };
}

/**
 * @internal Returns a function that tells whether a request for `onStopRequest` has arrived since
 * this call. A listener is only called when the event loop polls, and not if it is removed first.
 */
export function observeStopRequests(): () => boolean {
  if (!isMainThread) return () => false;
  const requests = new native.NativeStopRequests();
  return () => requests.count() > 0;
}

/**
 * @internal Waits for `ended`, and calls `stop` for each signal that arrives in the meantime and is
 * not a copy. `isRepeated` is `false` for the first signal.
 */
export async function runUntilSignal(
  ended: Promise<void>,
  stop: (isRepeated: boolean) => Promise<void>,
): Promise<void> {
  let count = 0;
  let ignoreSignals = (): void | Promise<void> => {};
  const stopped = new Promise<void>((resolve, reject) => {
    ignoreSignals = onStopRequest(() => void stop(count++ > 0).then(resolve, reject));
  });
  try {
    await Promise.race([ended, stopped]);
  } finally {
    await ignoreSignals();
  }
}
