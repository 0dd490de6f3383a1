import type { NativeError } from "./native";
import { ErrorCode, type ErrorName, OUTCOME_NAMES, type Outcome } from "./vocabulary";

/**
 * @internal Makes `instanceof` accept the instances of the class `name` in any copy of this
 * package. An application and its libraries can each install their own copy.
 */
export function recognizeAcrossCopies(type: { readonly prototype: object }, name: string): void {
  const brand = Symbol.for(`pinfold.${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // A subclass inherits this method, but must not accept every instance of its base class.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && brand in value;
    },
  });
}

/**
 * The one error class of this package.
 *
 * Every failed operation rejects with it, a misused argument included; no method throws
 * synchronously, apart from constructors. Its stack has the line that awaits the operation. What
 * was given up by a signal has the signal's reason as the `cause`.
 *
 * The `cause` of a TASK_FAILED error is the cause of the dead letter: `"failed"`, `"vanished"`,
 * `"deadline"`, `"cancelled"` or `"unreadable"`.
 */
export class PinfoldError extends Error {
  override readonly name = "PinfoldError";
  /** ZooKeeper's number where it has one; Pinfold's own are -1000 and below. */
  readonly code: number;
  /** The stable name of `code`, as in `ErrorCode`: for example `"NO_NODE"`. */
  readonly codeName: ErrorName;
  /** The znode the error is about, or null. */
  readonly path: string | null;
  /** Whether the request may have changed the tree: what a caller branches on. */
  readonly outcome: Outcome;
  /** For a failed `multi`: the index of the operation that failed. Otherwise null. */
  readonly opIndex: number | null;

  constructor(
    codeName: ErrorName,
    message: string,
    details: {
      code?: number;
      path?: string | null;
      outcome?: Outcome;
      opIndex?: number | null;
    } = {},
    options?: ErrorOptions,
  ) {
    super(message, options);
    this.code = details.code ?? ErrorCode[codeName];
    this.codeName = codeName;
    this.path = details.path ?? null;
    this.outcome = details.outcome ?? "not_applied";
    this.opIndex = details.opIndex ?? null;
  }

  /** What `JSON.stringify` writes: of an `Error` it would leave the message out. */
  toJSON(): Pick<PinfoldError, "name" | "message" | (typeof TOLD)[number]> {
    const told = TOLD.map((field) => [field, this[field]]);
    if (this.codeName === "TASK_FAILED") told.push(["cause", this.cause as string]);
    return { name: this.name, message: this.message, ...Object.fromEntries(told) };
  }

  /** @internal */
  static fromNative(error: NativeError, options?: ErrorOptions): PinfoldError {
    const [code, name, message, path, outcome, opIndex, cause] = error;
    const details = { code, path, outcome: OUTCOME_NAMES[outcome] as Outcome, opIndex };
    return new PinfoldError(name as ErrorName, message, details, cause ? { cause } : options);
  }
}

recognizeAcrossCopies(PinfoldError, "PinfoldError");

/** @internal Why a signal aborts that stands for something held. */
export function lost(reason: string): PinfoldError {
  return new PinfoldError("CLAIM_LOST", reason);
}

const TOLD = ["code", "codeName", "outcome", "path", "opIndex"] as const;
