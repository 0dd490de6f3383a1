// Watches that pass each state or event of a recipe to a listener, one call at a time.

import { AsyncLocalStorage } from "node:async_hooks";
import { inspect } from "node:util";
import * as argument from "../argument";
import type { Client } from "../client";
import { PinfoldError } from "../error";
import { clearTimeout, setImmediate, setTimeout } from "../host/timers";
import { Inbox } from "../inbox";
import { logError } from "../log";
import type { NativeValue } from "../native";
import * as record from "../record";
import type { Stat } from "../vocabulary";
import { end, pull } from "./followed";

/** Options of a call that takes a listener. */
export interface ListenerOptions {
  /** Receives the error if the watch cannot continue. By default, the error is logged. */
  readonly onError?: ((error: PinfoldError) => unknown) | undefined;
}

/** Options of `watchData`, `watchChildren` and `watchOwners`. */
export interface StateWatchOptions extends ListenerOptions {
  /** Cancels the first read, so that the call rejects with CANCELLED. It has no effect later. */
  readonly signal?: AbortSignal | undefined;
  /** Whether to resolve only after the first call of the listener has finished. Default: false. */
  readonly wait?: boolean | undefined;
}

/** The items that a watch delivers. `next` rejects if their recipe has failed. */
interface Source<T> {
  next(): Promise<IteratorResult<T>>;
  close(): Promise<void>;
}

interface Listeners<T> extends ListenerOptions {
  readonly listener: (item: T) => unknown;
}

/** How long the end of a block waits for a listener, which may be waiting for the block. */
const JOIN_MS = 10_000;

/** The watch whose listener is running. It slows down all promises, so it is off between calls. */
const currentWatch = new AsyncLocalStorage<StateWatch>();
let runningCalls = 0;

/** A watch that calls a listener. It runs until it or its client is closed. */
export class StateWatch {
  /** Resolves when the watch or its client is closed, and rejects if the watch fails. */
  readonly ended: Promise<void>;
  readonly #inbox: Inbox;
  readonly #subject: string;
  readonly #source: Source<unknown>;
  #isClosed = false;
  /** The latest call of a listener. It never rejects. */
  #latestCall: Promise<void> | undefined;
  #onCalled: (() => void) | undefined;

  /** @internal `subject` names the watch in the log. */
  constructor(inbox: Inbox, subject: string, source: Source<unknown>, listeners: Listeners<never>) {
    this.#inbox = inbox;
    this.#subject = subject;
    this.#source = source;
    const {
      listener,
      onError = ({ message }: Error) => logError(`${subject} has ended: ${message}`),
    } = listeners;
    this.ended = this.#deliver(listener);
    this.ended.catch((error) => this.#call(() => onError(error)));
  }

  /** Stops the watch at once, unless it has ended. A running listener is not waited for. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.#source.close();
  }

  /** Stops the watch, and waits up to 10 seconds for a running listener, unless that calls it. */
  async [Symbol.asyncDispose](): Promise<void> {
    const isInListener = currentWatch.getStore() === this;
    await this.close();
    if (isInListener) return;
    let timer: NodeJS.Timeout | undefined;
    const overdue = new Promise<boolean>((resolve) => {
      timer = setTimeout(() => resolve(true), JOIN_MS);
    });
    if (await Promise.race([this.#latestCall, overdue])) {
      const delay = `${JOIN_MS / 1000} s after the end of its block`;
      logError(`a listener of ${this.#subject} is still running ${delay}`);
    }
    clearTimeout(timer);
  }

  /** @internal Settles when the next call of the listener has finished, or the watch has ended. */
  nextCall(): Promise<void> {
    return Promise.race([this.ended, new Promise<void>((resolve) => (this.#onCalled = resolve))]);
  }

  async #deliver(listener: (item: never) => unknown): Promise<void> {
    // Let the caller store this handle, which the listener may use.
    await new Promise<void>(setImmediate);
    try {
      for (;;) {
        const { done, value } = await this.#source.next();
        this.#inbox.reportLosses();
        if (done || this.#isClosed || this.#inbox.isClosing) return;
        this.#latestCall = this.#call(() => listener(value as never));
        await this.#latestCall;
        this.#onCalled?.();
      }
    } finally {
      // After an overflow of unread events, the recipe is still running.
      await this.close();
    }
  }

  async #call(listener: () => unknown): Promise<void> {
    runningCalls += 1;
    try {
      await currentWatch.run(this, listener);
    } catch (error) {
      const isRefused = error instanceof PinfoldError && error.codeName === "CLOSED";
      if (isRefused && this.#inbox.isClosing) return;
      logError(`a listener of ${this.#subject} threw ${inspect(error)}`);
    } finally {
      if (--runningCalls === 0) currentWatch.disable();
    }
  }
}

/** @internal Validates a listener and its options, and then passes it the items of `start`. */
export async function listenTo<T>(
  inbox: Inbox,
  subject: string,
  start: () => Promise<Source<T>>,
  listener: ((item: T) => unknown) | undefined,
  options: ListenerOptions | undefined,
): Promise<StateWatch> {
  const { onError } = argument.options<ListenerOptions>("options", options, { onError: 1 });
  const listeners = {
    listener: argument.callback("listener", listener),
    onError: argument.listener("onError", onError),
  };
  return new StateWatch(inbox, subject, await start(), listeners);
}

/**
 * Calls `listener` with a znode's current state, and again after each change. Both arguments are
 * null while the znode does not exist. Without `wait`, the promise resolves before the first call.
 *
 * The watch can skip states, but always reaches the latest one, also after an outage or an expired
 * session. Each call is awaited before the next one, and its error is logged.
 */
export async function watchData(
  client: Client,
  path: string,
  listener: (data: Buffer | null, stat: Stat | null) => unknown,
  options?: StateWatchOptions,
): Promise<StateWatch> {
  argument.callback("listener", listener);
  return watchState(client, "cache_watch_data", path, options, (value) => {
    const node = record.cached(value);
    return node ? listener(node.data, node.stat) : listener(null, null);
  });
}

/**
 * Calls `listener` with the sorted names of a znode's children, and again after each change. The
 * array is empty while the znode does not exist. See `watchData` for the guarantees.
 */
export async function watchChildren(
  client: Client,
  path: string,
  listener: (names: string[]) => unknown,
  options?: StateWatchOptions,
): Promise<StateWatch> {
  argument.callback("listener", listener);
  return watchState(client, "cache_watch_children", path, options, (value) =>
    listener(record.paths(value)),
  );
}

/** @internal Starts a watch with `operation`, and passes each of its states to `listener`. */
export async function watchState(
  client: Client,
  operation: string,
  path: string,
  options: StateWatchOptions | undefined,
  listener: (value: NativeValue) => unknown,
): Promise<StateWatch> {
  const inbox = Inbox.of(client);
  const args = [argument.text("path", path)];
  const source = (_: NativeValue, recipe: number): Source<NativeValue> => ({
    next: () => pull(inbox, recipe, "cache_next_state"),
    close: () => end(inbox, recipe, "cache_unwatch"),
  });
  const start = () =>
    inbox.recipe(operation, () => args, source, options, { onError: 1, signal: 1, wait: 1 });
  const wait = argument.bool("wait", options?.wait ?? false);
  const subject = `the watch of ${path}`;
  const watch = await listenTo(inbox, subject, start, listener, { onError: options?.onError });
  if (wait) await watch.nextCall();
  return watch;
}
