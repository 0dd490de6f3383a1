// The hold under which an election or a partitioner runs the application's work.

import { PinfoldError } from "../error";
import { ErrorCode, type ErrorName } from "../vocabulary";
import { Leadership } from "./hold";

/**
 * @internal A hold that recognizes the errors of its work that a loss or an outage explains. It is
 * a `Leadership` because programs can call `resign` on the hold of a partition too.
 */
export class WorkHold extends Leadership {
  #hasResigned = false;

  /** Whether the term has ended without the application resigning it. */
  get wasCutShort(): boolean {
    return !this.#hasResigned && !this.isHeld;
  }

  override release(): Promise<void> {
    this.#hasResigned ||= this.isHeld;
    return super.release();
  }

  /** Returns whether a lost term or connection explains `error`, or all errors that it wraps. */
  isEndedBy(error: unknown, seen: readonly unknown[] = []): boolean {
    if (typeof error !== "object" || error === null || seen.includes(error)) return false;
    if (error instanceof PinfoldError) {
      if (this.signal.aborted && LOSS_ERRORS.has(error.codeName)) return true;
      if (this.#hasResigned) return false;
      const { inbox } = this;
      if (error.codeName === "CANCELLED" && this.#explains(error.cause)) return true;
      return inbox.isClosing || inbox.native.endsTerm(this.recipe, error.code, error.path);
    }
    if (ABORT_ERRORS.has((error as Error).name) && this.signal.aborted) return true;
    if (this.#explains(error)) return true;
    return causesOf(error).every((each) => this.isEndedBy(each, [...seen, error]));
  }

  /** Returns whether `error` is I/O that a loss has aborted, or a timeout in an outage. */
  #explains(error: unknown): boolean {
    const { name, code } = (error ?? {}) as Partial<NodeJS.ErrnoException>;
    // This is the reason of `AbortSignal.timeout`, with which a leader limits a request.
    const isTimeout = name === "TimeoutError";
    if (isTimeout && this.isHeld) {
      return this.inbox.native.endsTerm(this.recipe, ErrorCode.TIMEOUT, null);
    }
    if (!isTimeout && !ABORTED_IO_CODES.has(code)) return false;
    return this.wasCutShort && this.inbox.native.isLost(this.recipe);
  }
}

/** @internal Returns the text with which the core logs an error of the work. It is never empty. */
export function describeFailure(thrown: unknown): string {
  try {
    return String(thrown).toWellFormed() || "an empty string";
  } catch {
    return "a value that cannot be converted to a string";
  }
}

/** The codes with which Node reports a socket or a stream that an aborted signal has destroyed. */
const ABORTED_IO_CODES: ReadonlySet<unknown> = new Set([
  "ECONNABORTED",
  "ECONNRESET",
  "EPIPE",
  "ERR_STREAM_DESTROYED",
  "ERR_STREAM_PREMATURE_CLOSE",
]);

/** Returns the errors that `error` wraps, or `[undefined]` if it wraps none. */
function causesOf(error: object): readonly unknown[] {
  // `await using` throws a `SuppressedError` if both its block and the release fail.
  if ("suppressed" in error && "error" in error) return [error.suppressed, error.error];
  const { cause, errors } = error as Partial<AggregateError>;
  return Array.isArray(errors) && errors.length > 0 ? errors : [cause];
}

/** The errors that an aborted signal explains, even if the work has resigned its own term. */
const LOSS_ERRORS: ReadonlySet<ErrorName> = new Set([
  "CANCELLED",
  "CLAIM_LOST",
  "CONNECTION_LOSS",
  "SESSION_EXPIRED",
]);

/** The names of the errors with which libraries report an aborted signal. The second is axios's. */
const ABORT_ERRORS: ReadonlySet<unknown> = new Set(["AbortError", "CanceledError"]);
