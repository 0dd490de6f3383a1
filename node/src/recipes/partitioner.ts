import * as argument from "../argument";
import type { Client } from "../client";
import { Inbox } from "../inbox";
import { type MultiOp, type MultiResult, multiOps } from "../multi";
import type { NativeValue } from "../native";
import * as record from "../record";
import type { Partition } from "../vocabulary";
import type { PartitionEvent } from "./events";
import { Followed } from "./followed";

/** Options of `Partitioner.start`. */
export interface PartitionerOptions {
  /** Name of this member, unique in the group. */
  readonly id: string;
  /** What is spread, the same for all; names of znodes. */
  readonly items: readonly string[];
  /** How much this member can take, compared with the others; 0 takes nothing. Default: 1. */
  readonly capacity?: number | undefined;
  /** Ends the wait for another member that has the name: the promise rejects with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

const START: argument.Names<PartitionerOptions> = { id: 1, items: 1, capacity: 1, signal: 1 };

/**
 * This member's part in spreading items over the live members of a group, and a stream of what it
 * is told about an `item`: `partition_gained`, begin, with the fencing `token`;
 * `partition_revoked`, come to an end with it, then `release` it; `partition_lost`, stop at once.
 * When its session ends it has lost all items, and goes on in the next one.
 *
 * `write` and `release` apply to the ownership of the item's last `partition_gained` that the
 * stream has returned, or to the current ownership if there was none.
 */
export class Partitioner extends Followed {
  /** The token of each item's last gain that the application has read. */
  readonly #tokens = new Map<string, bigint>();

  /** Use `Partitioner.start`. */
  private constructor(inbox: Inbox, value: NativeValue) {
    super(inbox, value, "partitioner_close");
  }

  /**
   * Takes part in the group at `path`; waits for the end of another member that has the id, also
   * one of this client.
   */
  static async start(
    client: Client,
    path: string,
    options: PartitionerOptions,
  ): Promise<Partitioner> {
    const args = ({ id, items, capacity = 1 }: Partial<PartitionerOptions>): unknown[] => [
      argument.text("path", path),
      argument.text("id", id),
      argument.texts("items", argument.list("items", items)),
      argument.uint32("capacity", capacity),
    ];
    const inbox = Inbox.of(client);
    const decode = (value: NativeValue): Partitioner => new Partitioner(inbox, value);
    return inbox.recipe("partitioner_start", args, decode, options, START);
  }

  override async next(): Promise<IteratorResult<PartitionEvent>> {
    const result = (await super.next()) as IteratorResult<PartitionEvent>;
    if (!result.done && result.value.kind === "partition_gained") {
      this.#tokens.set(result.value.item, result.value.token);
    }
    return result;
  }

  /** The items that this member has; asks no server. */
  held(): Promise<Partition[]> {
    return this.inbox.recipe("partitioner_held", () => [this.recipe], record.partitions);
  }

  /** Gives an item up, so that another may have it. Does nothing if the ownership has ended. */
  release(item: string): Promise<void> {
    const token = this.#tokens.get(item);
    const args = (): unknown[] => [this.recipe, argument.text("item", item), token];
    const operation = token === undefined ? "partitioner_release" : "partitioner_release_claim";
    return this.inbox.recipe(operation, args, record.done);
  }

  /**
   * Applies several operations while the item is this member's, all of them or none: then it
   * rejects with CLAIM_LOST.
   */
  write(item: string, ops: readonly MultiOp[]): Promise<MultiResult[]> {
    const token = this.#tokens.get(item);
    const args = (): unknown[] => [this.recipe, argument.text("item", item), multiOps(ops), token];
    const operation = token === undefined ? "partitioner_write" : "partitioner_write_claim";
    return this.inbox.recipe(operation, args, record.multi);
  }
}
