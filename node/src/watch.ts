import type { Client } from "./client";
import type { PinfoldError } from "./error";
import { Backlog } from "./host/backlog";
import type { WatchSink } from "./inbox";
import { logError } from "./log";
import { EventStream } from "./stream";
import type { ErrorName, WatchEvent, WatchMode } from "./vocabulary";

/** Called with an event, in the session's order: after the replies that it follows. */
export type WatchListener = (event: WatchEvent) => void;

/** @internal A watch of `get`, `exists` or `getChildren`: one event, then forgotten. */
export class OneShot implements WatchSink {
  readonly once = true;
  readonly event: WatchListener;

  constructor(listener: WatchListener) {
    this.event = listener;
  }

  /** A one-shot watch that never fired ends silently; the session's state tells why. */
  end(): void {}
}

const watcherIds = new WeakMap<WatchListener, number>();
let lastWatcherId = 0;

/** @internal Returns the number by which the native client recognizes a repeated listener. */
export function watcherId(listener: WatchListener): number {
  const id = watcherIds.get(listener) ?? ++lastWatcherId;
  watcherIds.set(listener, id);
  return id;
}

/**
 * A lasting watch of `addWatch`: events until it is closed.
 *
 * With a listener, events go to the listener. Without one, iterate: `for await (const event of
 * watch)`. If the session ends by expiry the iterator rejects, because changes may be missed.
 * It rejects with NO_WATCHER if its unread events reached `unreadEventLimit`. A watch with a
 * listener also logs these errors.
 */
export class Watch extends EventStream<WatchEvent> {
  /** The znode it was armed on. */
  readonly path: string;
  /** What it covers. */
  readonly mode: WatchMode;

  readonly #client: Client;
  #ticket = 0;

  /** @internal */
  constructor(client: Client, path: string, mode: WatchMode) {
    super();
    this.#client = client;
    this.path = path;
    this.mode = mode;
    const overflow = (error: PinfoldError): void => {
      this.end(error);
      // The removal only fails if the watch is already gone.
      client.removeWatches(this).catch(() => {});
    };
    this.bound(new Backlog(client.inbox.unreadEventLimit, overflow));
  }

  /** @internal The ticket that armed it, by which the session knows it. */
  get ticket(): number {
    return this.#ticket;
  }

  /** @internal Whether it is this client's: others give the same tickets to theirs. */
  isOf(client: Client): boolean {
    return client === this.#client;
  }

  /** @internal */
  armed(ticket: number): this {
    this.#ticket = ticket;
    return this;
  }

  /** Removes the watch. Idempotent: a watch that is gone, by whatever way, needs no removing. */
  override close(): Promise<void> {
    void super.close();
    return this.#client.removeWatches(this).catch((error: PinfoldError) => {
      if (!GONE.has(error.codeName)) throw error;
    });
  }

  /** @internal */
  sink(listener: WatchListener | undefined): WatchSink {
    return {
      once: false,
      event: listener ?? ((event) => this.push(event)),
      end: (error: PinfoldError | undefined) => {
        if (error && listener)
          logError(`the persistent watch on ${this.path} has ended: ${error.message}`);
        this.end(error);
      },
    };
  }
}

/** Errors which say that there is no such watch any more. */
const GONE: ReadonlySet<ErrorName> = new Set([
  "NO_WATCHER",
  "CLOSED",
  "CLOSING",
  "SESSION_EXPIRED",
  "AUTH_FAILED",
]);
