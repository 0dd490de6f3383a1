import { PinfoldError } from "../../error";
import { type Inbox, SIGNAL } from "../../inbox";
import type { NativeValue } from "../../native";
import * as record from "../../record";
import { EventStream } from "../../stream";
import type { ErrorName, RecipeEvent } from "../../vocabulary";
import { end } from "../followed";
import type { WaitOptions } from "../hold";

/** The number of unread events at which the native watch pauses. */
const READ_AHEAD = 64;

/** A stream of results or progress reports that reads only a little ahead of its consumer. */
class PacedStream extends EventStream<RecipeEvent> {
  readonly #inbox: Inbox;
  readonly #recipe: number;
  #requested = 0;

  constructor(inbox: Inbox, recipe: number) {
    super(() => end(inbox, recipe, "task_queue_ignore"));
    this.#inbox = inbox;
    this.#recipe = recipe;
    inbox.attach(recipe, { event: (event) => this.#receive(event), end: () => this.end() });
    this.#raiseLimit();
  }

  override next(): Promise<IteratorResult<RecipeEvent>> {
    this.#requested += 1;
    if (this.#requested % (READ_AHEAD / 2) === 0) this.#raiseLimit();
    return super.next();
  }

  #receive(event: RecipeEvent): void {
    if (event.kind === "session_lost") {
      const details = { code: Number(event.errorCode), path: event.path || null };
      this.end(new PinfoldError(event.errorName as ErrorName, event.reason, details));
    } else if (event.kind === "ended") this.end();
    else this.push(event);
  }

  #raiseLimit(): void {
    const args = (): unknown[] => [this.#recipe, BigInt(this.#requested + READ_AHEAD)];
    // The call only fails if the client is closed, which also ends the stream.
    this.#inbox.recipe("task_queue_limit_events", args, record.done).catch(() => {});
  }
}

/** @internal Starts a watch on results or progress, and resolves to the stream of its events. */
export function watchTasks(
  inbox: Inbox,
  operation: string,
  args: () => unknown[],
  options: WaitOptions | undefined,
): Promise<EventStream<RecipeEvent>> {
  const decode = (value: NativeValue): PacedStream => new PacedStream(inbox, value[1] as number);
  return inbox.recipe(operation, args, decode, options, SIGNAL);
}
