import * as argument from "../argument";
import type { PinfoldError } from "../error";
import { Backlog } from "../host/backlog";
import { Inbox, type RecipeSink } from "../inbox";
import type { NativeValue } from "../native";
import * as record from "../record";
import { EventStream } from "../stream";
import type { RecipeEvent } from "../vocabulary";

/** @internal The events of a running recipe, each as `convert` makes it, until `stop`. */
export function follow<T>(
  inbox: Inbox,
  start: string,
  stop: string,
  args: () => unknown[],
  convert: (event: RecipeEvent) => T,
  unread: "all" | "latest" = "all",
): Promise<EventStream<T>> {
  return inbox.recipe(start, args, (value) => {
    const recipe = value[1] as number;
    const events = new EventStream<T>(() => end(inbox, recipe, stop));
    if (unread === "latest") events.keepLatest();
    else events.bound(new Backlog(inbox.unreadEventLimit, (error) => events.end(error)));
    inbox.attach(recipe, sink(events, convert));
    return events;
  });
}

/** @internal Ends a recipe; that it has ended already is no error. */
export function end(
  inbox: Inbox,
  recipe: number,
  stop: string,
  ...how: readonly unknown[]
): Promise<void> {
  return inbox
    .recipe(stop, () => [recipe, ...how], record.done)
    .catch((error: PinfoldError) => {
      if (!isOver(error)) throw error;
    });
}

/** @internal Whether a call was refused because the recipe has ended. */
export function isOver({ codeName }: PinfoldError): boolean {
  return codeName === "INVALID_HANDLE" || codeName === "CLOSED";
}

/** @internal Requests the next item of a recipe that merges its changes until then. */
export async function pull(
  inbox: Inbox,
  recipe: number,
  operation: string,
): Promise<IteratorResult<NativeValue>> {
  try {
    return await inbox.recipe(
      operation,
      () => [recipe],
      (value) => ({ value }),
    );
  } catch (error) {
    if (!isOver(error as PinfoldError)) throw error;
    return { done: true, value: undefined };
  }
}

/** A recipe as the stream of its events; leaving the `for await` over it ends it, too. */
export abstract class Followed extends EventStream<RecipeEvent> {
  /** @internal */
  protected readonly inbox: Inbox;
  /** @internal */
  protected readonly recipe: number;

  /** @internal `stop` is the operation that ends it. */
  constructor(inbox: Inbox, value: NativeValue, stop: string) {
    argument.internal(inbox instanceof Inbox, new.target, "start(client, path, options)");
    const recipe = value[1] as number;
    super(() => end(inbox, recipe, stop));
    this.inbox = inbox;
    this.recipe = recipe;
    this.bound(new Backlog(inbox.unreadEventLimit, (error) => this.end(error)));
    inbox.attach(
      this.recipe,
      sink<RecipeEvent>(this, (event) => event),
    );
  }
}

/** @internal */
export function sink<T>(events: EventStream<T>, convert: (event: RecipeEvent) => T): RecipeSink {
  return {
    event: (event) => (event.kind === "ended" ? events.end() : events.push(convert(event))),
    fail: (error) => events.end(error),
    end: () => events.end(),
  };
}
