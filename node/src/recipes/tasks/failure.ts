import { types } from "node:util";
import * as argument from "../../argument";
import { recognizeAcrossCopies } from "../../error";

/**
 * An error that a handler throws to fail a task permanently. The task becomes a dead letter
 * immediately and is not retried.
 */
export class FatalError extends Error {
  override readonly name = "FatalError";
}

/**
 * An error that a handler throws to return its task to the queue for another worker. The attempt
 * does not count towards the task's limit.
 */
export class GiveBackError extends Error {
  override readonly name = "GiveBackError";
}

/**
 * An error that a handler throws to fail the attempt and choose the delay before the next one. The
 * attempt counts, so the task becomes a dead letter if it was the last one.
 */
export class RetryError extends Error {
  override readonly name = "RetryError";
  /** The delay before the next attempt, in milliseconds. It replaces the task's backoff. */
  readonly delayMs: number;

  constructor(delayMs: number, message?: string, options?: ErrorOptions) {
    const rounded = Math.ceil(argument.real("delayMs", delayMs));
    if (delayMs < 0 || !Number.isSafeInteger(rounded)) {
      throw argument.invalid(`delayMs must be from 0 to 2^53 - 1, not ${delayMs}`);
    }
    super(message ?? `the handler asked for a retry after ${rounded} ms`, options);
    this.delayMs = rounded;
  }
}

recognizeAcrossCopies(FatalError, "FatalError");
recognizeAcrossCopies(GiveBackError, "GiveBackError");
recognizeAcrossCopies(RetryError, "RetryError");

/** @internal How a handler ended without a result. This is the core's `HandlerEnding`. */
export interface Ending {
  readonly type: "failed" | "give_back" | "forward";
  /** The task whose output the handler has returned. */
  readonly task?: string;
  readonly reason?: string;
  readonly trace?: string;
  /** The name of the error's class, or an empty string if no error was thrown. */
  readonly error_type?: string;
  readonly retryable?: boolean;
  /** The delay before the next attempt, or null for the task's backoff. */
  readonly delay_ms?: number | null;
  /** Whether the payload does not fit the handler, so that other workers should try the task. */
  readonly declined?: boolean;
  /** Whether a task that is given back may start again even if it has only one attempt. */
  readonly may_restart?: boolean;
}

/**
 * @internal Returns the ending for any thrown value. `describe` gives its reason, and
 * `findUnlisted` the errors in it for which the task's `retryOn` allows no further attempt.
 */
export function endingOf(
  thrown: unknown,
  describe: (thrown: unknown) => string,
  findUnlisted?: (thrown: unknown) => readonly unknown[],
): Ending {
  try {
    const unlisted = findUnlisted?.(thrown) ?? [];
    const cause = decisive(thrown, unlisted);
    if (cause instanceof GiveBackError) return { type: "give_back", may_restart: true };
    return {
      ...failed(describe(cause), unlisted.length === 0 && !(cause instanceof FatalError)),
      trace: trace(thrown),
      error_type: isError(cause) ? String(errorType(cause)).toWellFormed() : "",
      delay_ms: cause instanceof RetryError ? Math.ceil(cause.delayMs) : null,
    };
  } catch {
    // Inspecting a value such as a revoked proxy throws. The attempt must still fail.
    return failed(argument.reason(thrown), true);
  }
}

/**
 * Returns the error that decides how an attempt ends, which may be inside an `AggregateError`.
 * `FatalError` comes first, then `unlisted`, then the `RetryError` with the longest delay.
 * `GiveBackError` counts only if there is no other error.
 */
function decisive(thrown: unknown, unlisted: readonly unknown[]): unknown {
  const all = leaves(thrown, MAX_CAUSE_DEPTH);
  const fatal = [...all.filter((error) => error instanceof FatalError), ...unlisted];
  if (fatal.length > 0) return fatal[0];
  const retries = all.filter((error) => error instanceof RetryError);
  return (
    retries.sort((first, second) => second.delayMs - first.delayMs)[0] ??
    (all.every((error) => error instanceof GiveBackError) ? (all[0] ?? thrown) : thrown)
  );
}

function leaves(thrown: unknown, depth: number): unknown[] {
  if (!(thrown instanceof AggregateError) || depth === 0) return [thrown];
  return thrown.errors.flatMap((error) => leaves(error, depth - 1));
}

/** @internal Returns whether `thrown` is an error, possibly of another realm. */
export function isError(thrown: unknown): thrown is Error {
  return thrown instanceof Error || types.isNativeError(thrown);
}

/** @internal Returns the name of an error, or that of its class if the class sets no `name`. */
export function errorType(error: Error): string {
  return (error.name === "Error" && error.constructor?.name) || error.name;
}

/** @internal Returns the operation that reports an outcome, and its arguments after the job. */
export function reportOf(
  outcome: Buffer | string | Ending,
  token: bigint,
): [operation: string, ...args: unknown[]] {
  return isResult(outcome)
    ? ["worker_complete", argument.bytes("result", outcome), token]
    : ["worker_settle", token, JSON.stringify(outcome)];
}

/** @internal */
export function isResult(outcome: Buffer | string | Ending): outcome is Buffer | string {
  return typeof outcome === "string" || Buffer.isBuffer(outcome);
}

/** @internal Returns a failure without an exception. */
export function failed(reason: string, retryable: boolean): Ending {
  return { type: "failed", reason, trace: "", error_type: "", retryable, delay_ms: null };
}

/** @internal The maximum number of nested errors to follow. */
export const MAX_CAUSE_DEPTH = 8;

/**
 * Runs `step` and rethrows any error as a `FatalError`. This prevents a retry of the task, which
 * would fail in the same way.
 */
export function once<T>(step: () => T): T {
  try {
    return step();
  } catch (error) {
    throw new FatalError(argument.reason(error), { cause: error });
  }
}

/** Returns the failure reason for any value that a handler throws. */
export function failureReason(thrown: unknown): string {
  return argument.reason(thrown) || (thrown instanceof Error ? thrown.constructor.name : "");
}

/**
 * Returns the stack traces of `thrown` and its causes, or an empty string if there are none.
 *
 * The result omits the error's other properties, because they may contain secrets. For example,
 * errors from HTTP clients often contain secrets.
 */
export function trace(thrown: unknown): string {
  try {
    return stacks(thrown, MAX_CAUSE_DEPTH).join("\ncaused by: ").toWellFormed();
  } catch {
    return "";
  }
}

function stacks(thrown: unknown, depth: number): string[] {
  if (!(thrown instanceof Error) || depth === 0) return [];
  const causes = thrown instanceof AggregateError ? thrown.errors : [thrown.cause];
  // `await using` throws a `SuppressedError` if both its block and the disposal fail.
  const both = "suppressed" in thrown && "error" in thrown ? [thrown.suppressed, thrown.error] : [];
  const nested = [...both, ...causes].flatMap((cause) => stacks(cause, depth - 1));
  return [String(thrown.stack), ...nested];
}
