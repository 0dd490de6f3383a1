// Limits the duration of a call that takes an `AbortSignal`.

import { LONGEST_MS } from "../anchor";
import { PinfoldError } from "../error";
import { clearTimeout, setTimeout } from "./timers";

/** Runs `operation` with a signal that also aborts after `ms`, and resolves to undefined then. */
export async function within<Value>(
  ms: number,
  signal: AbortSignal | undefined,
  operation: (signal: AbortSignal) => Promise<Value>,
): Promise<{ readonly value: Value } | undefined> {
  const limit = new AbortController();
  const forward = (): void => limit.abort(signal?.reason);
  const timer = setTimeout(() => limit.abort(), Math.min(ms, LONGEST_MS));
  if (signal?.aborted) forward();
  signal?.addEventListener("abort", forward);
  try {
    return { value: await operation(limit.signal) };
  } catch (error) {
    const isCancelled = error instanceof PinfoldError && error.codeName === "CANCELLED";
    if (isCancelled && !signal?.aborted) return undefined;
    throw error;
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", forward);
  }
}
