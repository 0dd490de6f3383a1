import * as argument from "../argument";
import type { Client } from "../client";
import { Inbox } from "../inbox";
import type { NativeValue } from "../native";
import * as record from "../record";
import type { Data } from "../vocabulary";
import type { CacheEvent } from "./events";
import { Followed, pull } from "./followed";
import { type ListenerOptions, StateWatch } from "./state-watch";

/** How much is copied. */
export interface CacheOptions extends ListenerOptions {
  /** Receives each change in place of the iterator. See `watchData` for how it is called. */
  readonly listener?: ((event: CacheEvent) => unknown) | undefined;
  /** 0 for the znode alone, 1 for its children too. Default: everything below it. */
  readonly maxDepth?: number | undefined;
  /** Gives up waiting for the first copy when it aborts: `start` rejects with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

const START: argument.Names<CacheOptions> = { maxDepth: 1, signal: 1, listener: 1, onError: 1 };

/**
 * A copy of a znode and what is below it, and a stream of what changes: each znode that is there,
 * `initialized`, then the changes. After a broken connection the difference is told; changes that
 * follow each other fast, or that nobody takes for long, may be told as one. It can be asked
 * without being iterated over, and after a loop over it was left; `close` or `await using` ends it.
 */
export class TreeCache extends Followed {
  #watch: StateWatch | undefined;

  /** Use `TreeCache.start`. */
  private constructor(inbox: Inbox, value: NativeValue) {
    super(inbox, value, "cache_stop");
  }

  /**
   * Begins to follow a znode, which need not be there; resolves when all that is there has been
   * copied. A function in place of the options is the `listener`.
   */
  static async start(
    client: Client,
    path: string,
    options?: CacheOptions | CacheOptions["listener"],
  ): Promise<TreeCache> {
    if (typeof options === "function") return TreeCache.start(client, path, { listener: options });
    const { listener, onError } = argument.options("options", options, START);
    if (listener !== undefined || onError !== undefined) argument.callback("listener", listener);
    argument.listener("onError", onError);
    const args = ({ maxDepth = -1 }: CacheOptions): unknown[] => [
      argument.text("path", path),
      argument.int32("maxDepth", maxDepth),
      // What changes is asked for: so nothing piles up where nobody iterates.
      true,
    ];
    const inbox = Inbox.of(client);
    const decode = (value: NativeValue): TreeCache => new TreeCache(inbox, value);
    const cache = await inbox.recipe("cache_start", args, decode, options, START);
    if (listener) {
      const source = { next: () => cache.#change(), close: () => cache.#stop() };
      cache.#watch = new StateWatch(inbox, `the cache of ${path}`, source, { listener, onError });
    }
    return cache;
  }

  /** A znode as it was read last, or null; asks no server. */
  get(path: string): Promise<Data | null> {
    const args = (): unknown[] => [this.recipe, argument.text("path", path)];
    this.inbox.beginLookup();
    return this.inbox.recipe("cache_get", args, record.cached);
  }

  /** The names of a znode's children, sorted; asks no server. */
  children(path: string): Promise<string[]> {
    const args = (): unknown[] => [this.recipe, argument.text("path", path)];
    this.inbox.beginLookup();
    return this.inbox.recipe("cache_children", args, record.paths);
  }

  /** The next change, waiting until there is one; `done` after the end. */
  override async next(): Promise<IteratorResult<CacheEvent>> {
    if (!this.#watch) return this.#change();
    await this.#watch.ended;
    return { done: true, value: undefined };
  }

  async #change(): Promise<IteratorResult<CacheEvent>> {
    const { done, value } = await pull(this.inbox, this.recipe, "cache_next");
    return done ? { done, value } : { done: false, value: record.recipeEvent(value) as CacheEvent };
  }

  /** Stops the cache and its listener. Closing it again does nothing. */
  override close(): Promise<void> {
    return this.#watch?.close() ?? this.#stop();
  }

  /** Stops the cache, and waits for a running listener as a `StateWatch` does. */
  override [Symbol.asyncDispose](): Promise<void> {
    return this.#watch?.[Symbol.asyncDispose]() ?? this.#stop();
  }

  #stop(): Promise<void> {
    return super.close();
  }

  /** What `for await` calls when the loop is left early: the cache goes on. */
  override return(): Promise<IteratorResult<CacheEvent>> {
    return Promise.resolve({ done: true, value: undefined });
  }
}
