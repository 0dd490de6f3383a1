import { EventEmitter } from "node:events";
import * as argument from "../argument";
import { PinfoldError } from "../error";
import { bindListeners } from "../host/context";
import { Inbox, type RecipeSink } from "../inbox";
import type { RecipeEvent, RecipeEventKind } from "../vocabulary";
import type { EventOf } from "./events";

/** Events of a running recipe. */
export interface RecipeEvents {
  /** Every event of the recipe, in the session's order. The last one is `ended`. */
  event: [event: EventOf<RecipeEventKind>];
  /**
   * The error that a master's strategy function has thrown. Without a listener, it becomes a
   * process warning.
   */
  error: [error: unknown];
}

/** A recipe that runs until it is stopped, or until its session cannot go on. */
export abstract class Recipe extends EventEmitter<RecipeEvents> {
  #end!: (failure: string) => void;

  /** Resolves when the recipe has ended; rejects with the reason when it could not go on. */
  readonly ended: Promise<void> = new Promise((resolve, reject) => {
    this.#end = (failure) => (failure ? reject(new PinfoldError("CLOSED", failure)) : resolve());
  });

  /** @internal */
  constructor(inbox: Inbox) {
    argument.internal(inbox instanceof Inbox, new.target, "start(client, root, options)");
    super();
    // Who does not look at `ended` must not be punished by an unhandled rejection.
    this.ended.catch(() => {});
  }

  /** @internal */
  readonly sink: RecipeSink = {
    event: (event) => this.receive(event),
    end: () => this.#end(""),
  };

  /** @internal Handles an event, and passes it on to the listeners. */
  protected receive(event: RecipeEvent): void {
    try {
      this.handle(event);
      this.emit("event", event as EventOf<RecipeEventKind>);
    } finally {
      if (event.kind === "ended") this.#end(event.reason);
    }
  }

  /** @internal */
  protected handle(_: RecipeEvent): void {}
}

bindListeners(Recipe.prototype);
