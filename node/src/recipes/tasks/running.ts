// The state of an attempt, and the assignment that shows it to a handler.

import type { AdmittedTask } from "../../task-starter";
import type { Assignment } from "./worker";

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

/** @internal Returns the payload of a task as bytes. */
export function payloadOf({ payload }: AdmittedTask): Buffer {
  return typeof payload === "string" ? Buffer.from(payload, "ascii") : payload;
}

/** @internal An attempt whose handler has been called. */
export class Running {
  readonly task: AdmittedTask;
  readonly progress: Assignment["progress"];
  readonly #holds: () => boolean;
  /** Created on first use, because most handlers never look at their signal. */
  #controller: AbortController | undefined;

  constructor(task: AdmittedTask, progress: Assignment["progress"], holds: () => boolean) {
    this.task = task;
    this.progress = progress;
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

  /** Returns an assignment whose members are own properties, so that spreading copies them. */
  toAssignment(): Assignment {
    const { id: task, attempt, token, name } = this.task;
    const payload = payloadOf(this.task);
    const json = <Value>(): Value => JSON.parse(payload.toString()) as Value;
    const target = { task, payload, attempt, token, name, json, progress: this.progress };
    Object.defineProperty(target, RUNNING, { value: this });
    Object.defineProperty(target, "signal", SIGNAL);
    Object.defineProperty(target, "isHeld", IS_HELD);
    return target as Assignment;
  }
}
