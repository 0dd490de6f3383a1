import type { DataLike } from "../argument";
import * as argument from "../argument";
import type { Client } from "../client";
import { Inbox } from "../inbox";
import type { NativeValue } from "../native";
import * as record from "../record";
import type { EventStream } from "../stream";
import type { Member, RecipeEvent } from "../vocabulary";
import type { MemberEvent } from "./events";
import { follow } from "./followed";
import { Held } from "./held";
import { ACQUIRE, type AcquireOptions } from "./hold";
import { type ListenerOptions, listenTo, type StateWatch } from "./state-watch";

/** How to join a group. */
export interface JoinOptions extends AcquireOptions {
  /** How much this member can take, compared with the others. Default: 1. */
  readonly capacity?: number | undefined;
}

const JOIN: argument.Names<JoinOptions> = { ...ACQUIRE, capacity: 1 };

/** Who is there, with data and capacity, among all that use the same path. */
export class Group {
  readonly #inbox: Inbox;
  readonly #path: string;

  /** `path` is made by the first that joins. */
  constructor(client: Client, path: string) {
    this.#inbox = Inbox.of(client);
    this.#path = path;
  }

  /**
   * Joins under a name; `await using` leaves at the end of the block. Waits for the end of
   * another member that has the name, also one of this client.
   */
  join(id: string, options?: JoinOptions): Promise<Membership> {
    return this.#inbox.recipe(
      "group_join",
      ({ data = "", capacity = 1 }) => [
        ...this.#args(),
        argument.text("id", id),
        argument.bytes("data", data),
        argument.uint32("capacity", capacity),
      ],
      (value) => new Membership(this.#inbox, value),
      options,
      JOIN,
    );
  }

  /** Who is there, by name. */
  members(): Promise<Member[]> {
    return this.#inbox.recipe("group_members", () => this.#args(), record.members);
  }

  /** Calls `listener` with each event of the group. See `watchData` for how it is called. */
  watch(listener: (event: MemberEvent) => unknown, options?: ListenerOptions): Promise<StateWatch>;
  /**
   * Follows who is there: an event for each that is, `initialized`, and then who comes, changes
   * and goes. The member's name is `member`, with its `data` and its `capacity`. Nothing
   * is missed, also not over a broken connection.
   */
  watch(): Promise<EventStream<MemberEvent>>;
  watch(
    listener?: (item: MemberEvent) => unknown,
    options?: ListenerOptions,
  ): Promise<EventStream<MemberEvent> | StateWatch> {
    if (listener !== undefined || options !== undefined) {
      return listenTo(
        this.#inbox,
        `the watch of ${this.#path}`,
        () => this.watch(),
        listener,
        options,
      );
    }
    const args = (): unknown[] => this.#args();
    const member = (event: RecipeEvent): MemberEvent => event as MemberEvent;
    return follow(this.#inbox, "group_watch", "group_ignore", args, member);
  }

  #args(): unknown[] {
    return [argument.text("path", this.#path)];
  }
}

/** The time in which this client is a member of a group. */
export class Membership extends Held {
  /** Fencing token: it grows with each that has this name. */
  readonly token: bigint;
  /** Its znode. */
  readonly path: string;

  /** @internal */
  constructor(inbox: Inbox, value: NativeValue) {
    super(inbox, value[1] as number, "group_leave");
    this.token = value[2] as bigint;
    this.path = value[3] as string;
  }

  /** Changes what others see of it; CLAIM_LOST when it is lost. */
  update(data: DataLike): Promise<void> {
    const args = (): unknown[] => [this.recipe, argument.bytes("data", data)];
    return this.inbox.recipe("group_update", args, record.done);
  }

  /** Leaves the group; resolves when nobody takes this client for a member. */
  leave(): Promise<void> {
    return this.release();
  }
}
