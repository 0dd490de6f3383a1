import type { DataLike } from "../argument";
import * as argument from "../argument";
import * as timeout from "../host/timeout";
import type { Inbox } from "../inbox";
import { type MultiOp, type MultiResult, multiOps } from "../multi";
import type { NativeValue } from "../native";
import * as record from "../record";
import { Held } from "./held";

/** How to wait for something that others want too. */
export interface AcquireOptions {
  /** What others see of the one that has it or waits. Default: nothing. */
  readonly data?: DataLike | undefined;
  /** Gives up when it aborts: the promise rejects with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

/** @internal */
export const ACQUIRE: argument.Names<AcquireOptions> = { data: 1, signal: 1 };

/** How to wait for others. */
export type WaitOptions = Pick<AcquireOptions, "signal">;

/**
 * Something that this client has alone or by turns, a lock, a lease or the lead; it holds until
 * `signal` aborts, which is before the server could expire us.
 */
export class Hold extends Held {
  /** Fencing token: larger for every later holder. Hand it to whatever the holder writes to. */
  readonly token: bigint;
  /** Its znode. */
  readonly path: string;

  /** @internal */
  constructor(inbox: Inbox, value: NativeValue, giveUp = "hold_release") {
    super(inbox, value[1] as number, giveUp);
    this.token = value[2] as bigint;
    this.path = value[3] as string;
    this.abortByClock();
  }

  /** @internal The form in which an operation of any client takes this hold. */
  get asArgument(): readonly unknown[] {
    return [this.inbox.native, this.recipe];
  }

  /** The operation that makes a `multi` fail once this is lost, whatever this process believes. */
  check(): MultiOp {
    return { op: "check", path: this.path, version: -1 };
  }

  /**
   * Applies several operations while this is held, all of them or none: then it rejects with
   * CLAIM_LOST. A write that fails in an outage is not repeated, and the error's `outcome` says
   * whether it may have been applied.
   */
  write(ops: readonly MultiOp[]): Promise<MultiResult[]> {
    return this.inbox.recipe("hold_write", () => [this.recipe, multiOps(ops)], record.multi);
  }
}

/** How to wait for something, and for how long. */
export interface TimedOptions extends AcquireOptions {
  /**
   * How long to wait, in milliseconds; the promise then rejects with TIMEOUT. 0 makes a single
   * attempt. For `tryAcquire`, it limits the wait for a server. Default: no limit.
   */
  readonly timeoutMs?: number | undefined;
}

/** @internal */
export const TIMED: argument.Names<TimedOptions> = { ...ACQUIRE, timeoutMs: 1 };
/** @internal */
export const LIMITED: argument.Names<LimitOptions> = { signal: 1, timeoutMs: 1 };

type LimitOptions = Pick<TimedOptions, "signal" | "timeoutMs">;

/** @internal Waits by an operation that takes `args`, the time to wait, and `trailing`. */
export async function within<T, Options extends LimitOptions>(
  inbox: Inbox,
  operation: string,
  args: (options: Partial<Options>) => unknown[],
  decode: (value: NativeValue) => T | null,
  options: Options | undefined,
  names: argument.Names<Options>,
  trailing: readonly unknown[] = [],
): Promise<T> {
  const limited = (given: Partial<Options>): unknown[] => {
    const { timeoutMs } = given;
    const limit = timeoutMs === undefined ? -1 : argument.uint32("timeoutMs", timeoutMs);
    // A single attempt would wait for a connection, so it gets the shortest time limit instead.
    return [...args(given), limit === 0 && inbox.isConnecting ? 1 : limit, ...trailing];
  };
  const got = await inbox.recipe(operation, limited, decode, options, names);
  if (got !== null) return got;
  throw argument.late(`there was none within ${options?.timeoutMs} ms`);
}

/** @internal Acquires something, waiting for it. */
export function acquire(
  inbox: Inbox,
  operation: string,
  args: (options: TimedOptions) => unknown[],
  options: TimedOptions | undefined,
  trailing: readonly unknown[] = [],
): Promise<Hold> {
  return within(inbox, operation, args, (value) => held(inbox, value), options, TIMED, trailing);
}

/** @internal Acquires something if nobody has it, else null. */
export async function tryAcquire(
  inbox: Inbox,
  operation: string,
  args: (options: TimedOptions) => unknown[],
  options: TimedOptions | undefined,
  trailing: readonly unknown[] = [],
): Promise<Hold | null> {
  const now = (given: TimedOptions): unknown[] => [...args(given), 0, ...trailing];
  const { data, signal, timeoutMs = 0 } = argument.options("options", options, TIMED);
  const attempt = (limit: AbortSignal | undefined): Promise<Hold | null> =>
    inbox.recipe(operation, now, (value) => held(inbox, value), { data, signal: limit }, ACQUIRE);
  if (argument.uint32("timeoutMs", timeoutMs) === 0) return attempt(signal);
  const result = await timeout.within(
    timeoutMs,
    argument.signal("options.signal", signal),
    attempt,
  );
  if (result) return result.value;
  throw argument.late(`no server responded within ${timeoutMs} ms`);
}

function held(inbox: Inbox, value: NativeValue): Hold | null {
  return value[1] === null ? null : new Hold(inbox, value);
}
