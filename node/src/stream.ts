import type { Backlog } from "./host/backlog";

/**
 * Events as an async iterator: what arrived and was not yet taken waits here, in order.
 *
 * One consumer. `for await` closes it when the loop is left, and so does `await using`.
 */
export class EventStream<T> implements AsyncIterableIterator<T> {
  #arrived: T[] = [];
  /** Unread events that came before `#arrived`, last first. `shift` would copy a long array. */
  #earlier: T[] = [];
  #waiting: { resolve(r: IteratorResult<T>): void; reject(e: unknown): void }[] = [];
  #ended = false;
  #error: unknown;
  readonly #close: () => Promise<void>;
  #backlog: Backlog | undefined;
  #keepsLatest = false;

  /** @internal */
  constructor(close: () => Promise<void> = () => Promise.resolve()) {
    this.#close = close;
  }

  /** @internal Bounds the unread events. */
  bound(backlog: Backlog): void {
    this.#backlog = backlog;
  }

  /** @internal Makes each event replace the unread one. */
  keepLatest(): void {
    this.#keepsLatest = true;
  }

  /** @internal */
  push(event: T): void {
    if (this.#ended) return;
    const next = this.#waiting.shift();
    if (next) next.resolve({ done: false, value: event });
    else if (this.#keepsLatest) this.#replaceUnread([event]);
    else if (this.#backlog?.admit(event) ?? true) this.#arrived.push(event);
  }

  /** @internal Ends after what has arrived; with an error, when the end was not asked for. */
  end(error?: unknown): void {
    if (this.#ended) return;
    this.#ended = true;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const next of waiting) {
      if (error !== undefined) {
        next.reject(error);
        error = undefined;
      } else next.resolve({ done: true, value: undefined });
    }
    this.#error = error;
  }

  /** @internal Replaces all events with `error`. */
  protected discard(error: unknown): void {
    this.#replaceUnread([]);
    this.end(error);
  }

  #replaceUnread(events: T[]): void {
    this.#earlier = [];
    this.#arrived = events;
  }

  /** The next event; `done` after the end. Rejects once if the session ended instead. */
  next(): Promise<IteratorResult<T>> {
    if (this.#earlier.length === 0) {
      [this.#earlier, this.#arrived] = [this.#arrived.reverse(), this.#earlier];
    }
    const event = this.#earlier.pop();
    if (event !== undefined) {
      this.#backlog?.markRead(event);
      return Promise.resolve({ done: false, value: event });
    }
    if (this.#error !== undefined) {
      const error = this.#error;
      this.#error = undefined;
      return Promise.reject(error);
    }
    if (this.#ended) return Promise.resolve({ done: true, value: undefined });
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  /** Stops the events; what has arrived and was not taken is dropped. Idempotent. */
  close(): Promise<void> {
    this.#replaceUnread([]);
    this.end();
    this.#error = undefined;
    return this.#close();
  }

  /** What `for await` calls when the loop is left early. */
  return(): Promise<IteratorResult<T>> {
    return this.close().then(() => ({ done: true, value: undefined }));
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
