// Runs a leader, a master or a worker until the process receives SIGTERM or SIGINT.

const SIGNALS = ["SIGTERM", "SIGINT"] as const;

/** @internal Calls `listener` for each signal. Returns a function that removes it. */
export function onSignal(listener: () => void): () => void {
  for (const signal of SIGNALS) process.on(signal, listener);
  return () => {
    for (const signal of SIGNALS) process.off(signal, listener);
  };
}

/**
 * @internal Waits for `ended`, and calls `stop` for each signal that arrives in the meantime.
 * `isRepeated` is `false` for the first signal.
 */
export async function runUntilSignal(
  ended: Promise<void>,
  stop: (isRepeated: boolean) => Promise<void>,
): Promise<void> {
  let count = 0;
  let ignoreSignals = (): void => {};
  const stopped = new Promise<void>((resolve, reject) => {
    ignoreSignals = onSignal(() => void stop(count++ > 0).then(resolve, reject));
  });
  try {
    await Promise.race([ended, stopped]);
  } finally {
    ignoreSignals();
  }
}
