// The context that a running task can read with `currentTask()`.

import { AsyncLocalStorage } from "node:async_hooks";
import * as argument from "../argument";
import { PinfoldError } from "../error";
import { setImmediate } from "../host/timers";
import { MAX_PROGRESS_BYTES } from "../recipes/tasks/progress";
import type { Start } from "../start";
import { UNLIMITED_ATTEMPTS } from "./options";
import { encodeValue } from "./values";

/** One attempt of a job, as seen by its handler. */
export interface RunningTask {
  /** The ID of the job. Empty if the task was called directly instead of being submitted. */
  readonly id: string;
  /** The name of the task. */
  readonly name: string;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** The fencing token, which increases with each assignment. Other jobs can share it. */
  readonly token: bigint;
  /**
   * Aborts when the job is cancelled, exceeds its time limit or goes to another worker. The result
   * is then discarded if the handler or a middleware has read this property.
   */
  readonly signal: AbortSignal;
  /**
   * Publishes a JSON value of up to 16 KiB for `Job.progress`, and counts as a heartbeat. Throws if
   * the value is invalid.
   *
   * The promise never rejects and need not be awaited. Awaiting it lets the event loop run, so that
   * `signal` can abort during a long computation.
   */
  report(progress: unknown): Promise<void>;
}

/** An attempt with the details of its job. */
export interface CurrentTask extends RunningTask {
  /** The strings that the `metadata` option and the `onSubmit` hooks have set. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The number of attempts after which the job fails, or `Infinity` for no limit. */
  readonly maxAttempts: number;
  /** Whether the job has no attempt left after this one. */
  readonly isLastAttempt: boolean;
  /** The time of submission on the servers' clock, in milliseconds since the Unix epoch. */
  readonly submittedAtMs: number;
}

/** The attempt that `currentTask` returns and that middleware receives. */
export interface TaskAttempt extends CurrentTask {
  /** The arguments, as the handler receives them. Spreading or logging the task leaves them out. */
  readonly args: readonly unknown[];
}

/** @internal Provides an attempt's signal, which is slow to create and is only read on demand. */
export interface SignalSource {
  readonly signal: AbortSignal;
}

const storage = new AsyncLocalStorage<TaskScope>();

/** Returns the attempt that the calling code belongs to. Throws outside of a task. */
export function currentTask(): TaskAttempt {
  const task = currentTaskOrNull();
  if (task) return task;
  throw new PinfoldError("INVALID_STATE", "currentTask() was called outside of a task");
}

/** Returns the attempt that the calling code belongs to, or null outside of a task. */
export function currentTaskOrNull(): TaskAttempt | null {
  return storage.getStore()?.task ?? null;
}

/** @internal The context in which the application's code runs during an attempt. */
export class TaskScope {
  readonly start: Start;
  readonly args: readonly unknown[];
  readonly source: SignalSource;
  readonly #publish: (progress: Buffer) => void;
  #task: TaskAttempt | undefined;
  #signal: AbortSignal | undefined;

  /** `publish` receives the attempt's progress reports. */
  constructor(
    start: Start,
    args: readonly unknown[],
    source: SignalSource,
    publish: (progress: Buffer) => void,
  ) {
    this.start = start;
    this.args = args;
    this.source = source;
    this.#publish = publish;
  }

  /** The current task. It is created on first use, because many handlers never ask for it. */
  get task(): TaskAttempt {
    this.#task ??= new Running(this);
    return this.#task;
  }

  /** The signal that the application sees. */
  get signal(): AbortSignal {
    this.#signal ??= abortingIn(this, this.source.signal);
    return this.#signal;
  }

  /**
   * Whether the application may have reacted to an abort. Nothing shows what a signal was used for,
   * so having read it is enough.
   */
  get hasSeenAbort(): boolean {
    return this.#signal?.aborted === true;
  }

  /** Calls `callback` with this attempt as the current task. */
  run<Result>(callback: () => Result): Result {
    return storage.run(this, callback);
  }

  report(progress: unknown): Promise<void> {
    const subject = `the progress of task ${JSON.stringify(this.start.name)}`;
    const data = Buffer.from(encodeValue(subject, progress));
    if (data.length > MAX_PROGRESS_BYTES) {
      throw argument.invalid(
        `${subject} has ${data.length} bytes, the limit is ${MAX_PROGRESS_BYTES}`,
      );
    }
    this.#publish(data);
    return nextTurn();
  }
}

/** The current task. Its members are own properties, so that it can be spread, except `args`. */
class Running implements TaskAttempt {
  // All attempts share this getter. One in an object literal makes each object slow to create.
  static readonly #SIGNAL: PropertyDescriptor = {
    enumerable: true,
    get(this: Running): AbortSignal {
      return this.#scope.signal;
    },
  };

  readonly id: string;
  readonly name: string;
  readonly attempt: number;
  readonly token: bigint;
  readonly metadata: CurrentTask["metadata"];
  readonly maxAttempts: number;
  readonly isLastAttempt: boolean;
  readonly submittedAtMs: number;
  readonly report: CurrentTask["report"];
  declare readonly signal: AbortSignal;
  readonly #scope: TaskScope;

  constructor(scope: TaskScope) {
    const { start } = scope;
    const report = (progress: unknown): Promise<void> => scope.report(progress);
    this.id = start.id;
    this.name = start.name;
    this.attempt = start.attempt;
    this.token = start.token;
    this.metadata = { ...start.metadata };
    this.maxAttempts = start.max_attempts === UNLIMITED_ATTEMPTS ? Infinity : start.max_attempts;
    this.isLastAttempt = start.attempt >= this.maxAttempts;
    this.submittedAtMs = start.submitted_at_ms;
    this.report = report;
    this.#scope = scope;
    Object.defineProperty(this, "signal", Running.#SIGNAL);
  }

  get args(): readonly unknown[] {
    return Object.freeze(this.#scope.args);
  }

  static privateSignal(task: TaskAttempt): AbortSignal {
    return #scope in task ? task.#scope.source.signal : task.signal;
  }
}

/** @internal Returns the signal for code that does not pass an abort on to the handler. */
export const privateSignal = Running.privateSignal;

/**
 * Returns a signal that follows `source`, and whose listeners run in `scope`.
 * Node calls a listener in the context of the code that aborts the signal.
 */
function abortingIn(scope: TaskScope, source: AbortSignal): AbortSignal {
  if (source.aborted) return source;
  const follower = new AbortController();
  source.addEventListener("abort", () => scope.run(() => follower.abort(source.reason)));
  return follower.signal;
}

/**
 * @internal Calls the handler of a task without a job. Inside another task, it shares that task's
 * attempt. Elsewhere, it gets an attempt that is never aborted and whose reports are discarded.
 */
export function runDirectly<Result>(
  name: string,
  args: readonly unknown[],
  handler: () => Result,
): Result {
  if (storage.getStore()) return handler();
  const details = { max_attempts: 1, submitted_at_ms: Date.now() };
  const start = { id: "", name, attempt: 1, token: 0n, payload: "", ...details };
  return new TaskScope(start, args, new AbortController(), () => {}).run(handler);
}

let turn: Promise<void> | undefined;

/** Resolves in the next turn of the event loop. All calls in one turn share a promise. */
function nextTurn(): Promise<void> {
  turn ??= new Promise((resolve) => {
    setImmediate(() => {
      turn = undefined;
      resolve();
    });
  });
  return turn;
}
