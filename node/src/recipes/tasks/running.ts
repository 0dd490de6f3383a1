// The state behind the `signal` and `isHeld` properties of an assignment.

const RUNNING = Symbol("running");

interface Exposed {
  readonly [RUNNING]: Running;
}

// All assignments share these getters. An object literal with getters of its own is stored as a
// dictionary, which takes longer to create and to collect than a short task takes to run.
const SIGNAL = {
  configurable: true,
  enumerable: true,
  get(this: Exposed): AbortSignal {
    return this[RUNNING].signal;
  },
};
const IS_HELD = {
  configurable: true,
  enumerable: true,
  get(this: Exposed): boolean {
    return this[RUNNING].isHeld;
  },
};

/** @internal An attempt whose handler has been called. */
export class Running {
  readonly token: bigint;
  readonly #holds: () => boolean;
  /** Created on first use, because most handlers never look at their signal. */
  #controller: AbortController | undefined;

  constructor(token: bigint, holds: () => boolean) {
    this.token = token;
    this.#holds = holds;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    return this.#controller.signal;
  }

  /** Whether anything has read or aborted the signal. */
  get hasSignal(): boolean {
    return this.#controller !== undefined;
  }

  get isHeld(): boolean {
    return !this.#controller?.signal.aborted && this.#holds();
  }

  abort(reason: unknown): void {
    this.#controller ??= new AbortController();
    this.#controller.abort(reason);
  }

  /** Adds `signal` and `isHeld` to `target` as own properties, so that spreading copies them. */
  expose<T extends object>(target: T): T & Pick<Running, "signal" | "isHeld"> {
    Object.defineProperty(target, RUNNING, { value: this });
    Object.defineProperty(target, "signal", SIGNAL);
    Object.defineProperty(target, "isHeld", IS_HELD);
    return target as T & Pick<Running, "signal" | "isHeld">;
  }
}
