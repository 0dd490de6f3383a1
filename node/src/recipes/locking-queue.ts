import type { DataLike } from "../argument";
import * as argument from "../argument";
import type { Client } from "../client";
import { Inbox } from "../inbox";
import { type MultiOp, multiOps } from "../multi";
import type { NativeValue } from "../native";
import * as record from "../record";
import type { QueueItem } from "../vocabulary";
import { Hold, LIMITED, type TimedOptions, within } from "./hold";

/** Options of `LockingQueue.put`. */
export interface PutOptions {
  /** 0 comes first, 999 last. Default: 100. */
  readonly priority?: number | undefined;
}

/**
 * A queue whose items stay until they are done: one consumer at a time has an item, and one that
 * dies leaves it to the next.
 */
export class LockingQueue {
  readonly #inbox: Inbox;
  readonly #path: string;

  /** `path` is made by the first change. */
  constructor(client: Client, path: string) {
    this.#inbox = Inbox.of(client);
    this.#path = path;
  }

  /** Puts an item behind those of its priority, once whatever reply is lost. */
  put(data: DataLike, options?: PutOptions): Promise<void> {
    return this.#put("locking_queue_put", () => argument.bytes("data", data), options);
  }

  /** Puts many items of one priority, in their order, without waiting for each. */
  putMany(items: readonly DataLike[], options?: PutOptions): Promise<void> {
    return this.#put("locking_queue_put_many", () => argument.payloads("items", items), options);
  }

  /**
   * The first item that nobody works on, waiting until there is one. Call `complete` when it is
   * done; `await using` gives it back at the end of the block where that was not done.
   */
  consume(options?: Pick<TimedOptions, "signal" | "timeoutMs">): Promise<Consumption> {
    const args = (): unknown[] => this.#args();
    return within(this.#inbox, CONSUME, args, this.#consumption, options, LIMITED);
  }

  /** The first item that nobody works on, or null. */
  tryConsume(): Promise<Consumption | null> {
    return this.#inbox.recipe(CONSUME, () => [...this.#args(), 0], this.#consumption);
  }

  /** The first item that nobody works on, left where it is, or null. */
  peek(): Promise<QueueItem | null> {
    return this.#inbox.recipe("locking_queue_peek", () => this.#args(), record.queueItem);
  }

  /** How many items there are, with those that somebody works on. */
  length(): Promise<number> {
    return this.#inbox.recipe("locking_queue_length", () => this.#args(), record.length);
  }

  #put(operation: string, given: () => unknown, options: PutOptions | undefined): Promise<void> {
    const args = ({ priority }: PutOptions): unknown[] => [
      ...this.#args(),
      given(),
      priority === undefined ? undefined : argument.uint32("priority", priority),
    ];
    return this.#inbox.recipe(operation, args, record.done, options, { priority: 1 });
  }

  readonly #consumption = (value: NativeValue): Consumption | null =>
    value[1] === null ? null : new Consumption(this.#inbox, value);

  #args(): unknown[] {
    return [argument.text("path", this.#path)];
  }
}

const CONSUME = "locking_queue_consume";

/** An item that this client works on, until it is completed, released or lost. */
export class Consumption extends Hold {
  /** What was put. */
  readonly data: Buffer;
  /** 0 comes first. */
  readonly priority: number;
  readonly #checkPath: string;

  /** @internal */
  constructor(inbox: Inbox, value: NativeValue) {
    super(inbox, value);
    this.data = value[4] as Buffer;
    this.priority = value[5] as number;
    this.#checkPath = value[6] as string;
  }

  /**
   * Returns an operation that makes a `multi` fail once this item is lost. The operation does not
   * check `path`, which the next consumer of the item reuses.
   */
  override check(): MultiOp {
    return { op: "check", path: this.#checkPath, version: -1 };
  }

  /**
   * The item is done: deletes it and applies `ops`, all in one multi. CLAIM_LOST when it is
   * another's by now; where the operations are refused it is given back.
   */
  complete(ops: readonly MultiOp[] = []): Promise<void> {
    const args = (): unknown[] => {
      const checked = multiOps(ops);
      this.stopWork();
      return [this.recipe, checked];
    };
    return this.inbox.recipe("locking_queue_complete", args, record.done);
  }
}
