// Gives an App's worker an ability for as long as a hold lasts.

import * as argument from "../argument";
import { PinfoldError } from "../error";
import type { Inbox } from "../inbox";
import { Hold } from "../recipes/hold";
import * as record from "../record";

/** The worker of the core that provides an ability. */
export interface Provider {
  readonly inbox: Inbox;
  readonly recipe: number;
}

/** Implements `AppWorker.provide`. */
export async function provide(
  { inbox, recipe }: Provider,
  ability: string,
  hold: Hold,
  graceMs: number,
): Promise<void> {
  const name = argument.text("ability", ability);
  if (!(hold instanceof Hold)) throw argument.invalid("hold must be a Hold");
  // Stopping the worker closes its client.
  if (inbox.isClosing) {
    const message = `cannot provide ${JSON.stringify(name)}, because the worker has stopped`;
    throw new PinfoldError("INVALID_STATE", message);
  }
  await inbox.recipe("worker_provide", () => [recipe, name, hold.asArgument, graceMs], record.done);
}
