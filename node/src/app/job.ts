import * as argument from "../argument";
import type { Client } from "../client";
import { PinfoldError } from "../error";
import { SIGNAL } from "../inbox";
import type { WaitOptions } from "../recipes/hold";
import { TaskQueue } from "../recipes/tasks/queue";
import * as record from "../record";
import type { DeadLetter, RecipeEvent, TaskStatus } from "../vocabulary";
import type { Connection } from "./connection";
import { refuseWhileLoading } from "./loading";
import { roundUp } from "./options";
import type { Conversions } from "./serializer";
import { within } from "./timeout";
import { decodeValue } from "./values";

/** Options for `Job.result`. */
export interface ResultOptions extends WaitOptions {
  /** How long to wait, in milliseconds. The job continues after a timeout. Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

/** How long a call that has timed out may take to find out why, in milliseconds. */
const DIAGNOSIS_MS = 500;

/** The error for a job that failed permanently. Its `stack` ends with the handler's stack. */
export class TaskFailedError extends PinfoldError {
  declare readonly cause: DeadLetter["cause"];
  /** The reason why the last attempt failed, such as `TypeError: x is not a function`. */
  readonly reason: string;
  /** The stack trace of the handler's last exception. Empty if there is none. */
  readonly trace: string;

  /** @internal */
  constructor(letter: DeadLetter, path: string | null) {
    const { task, name, attempt, cause, reason, trace } = letter;
    const what = cause === "cancelled" ? "was cancelled" : `failed in attempt ${attempt}`;
    const message = `job ${task}${name && ` (${name})`} ${what}${reason && `: ${reason}`}`;
    super("TASK_FAILED", message, { path }, { cause });
    this.reason = reason;
    // Not enumerable, because `console.log` would print the trace a second time.
    this.trace = trace;
    Object.defineProperty(this, "trace", { enumerable: false });
    if (trace) this.stack += `\nin the worker: ${trace}`;
  }
}

/** A submitted call of a task. Any process can find it again with `app.job(id)`. */
export class Job<Result = unknown> {
  /**
   * The ID of the job, such as `t-0000000042`. IDs are consecutive, so an ID does not prove that a
   * user may see or cancel the job.
   */
  readonly id: string;
  readonly #connection: Connection;
  readonly #conversions: Conversions;
  /** The name and aliases of the task that the job must belong to, until that is verified. */
  #uncheckedNames: readonly string[];

  /** @internal */
  constructor(
    connection: Connection,
    id: string,
    conversions: Conversions,
    names: readonly string[] = [],
  ) {
    if (!/^t-\d+$/.test(argument.text("the job ID", id))) {
      throw argument.invalid(`invalid job ID ${JSON.stringify(id)}: it must be "t-" and digits`);
    }
    this.id = id;
    this.#connection = connection;
    this.#conversions = conversions;
    this.#uncheckedNames = names;
  }

  /**
   * Waits until the job has finished and resolves to its result.
   *
   * Rejects with a `TaskFailedError` if the job has run out of attempts or was cancelled, with
   * NO_NODE if it does not exist or has expired, and with TIMEOUT after `timeoutMs`.
   */
  async result(options?: ResultOptions): Promise<Result> {
    refuseWhileLoading("job.result()");
    const given = argument.options("options", options, { timeoutMs: 1, signal: 1 });
    const signal = argument.signal("options.signal", given.signal);
    if (given.timeoutMs === undefined) return this.#read(signal);
    const timeoutMs = argument.uint32("options.timeoutMs", roundUp(given.timeoutMs));
    const finished = await within(timeoutMs, signal, (limited) => this.#read(limited));
    if (finished) return finished.value;
    let state = "the servers do not respond";
    const late = await within(DIAGNOSIS_MS, signal, async (limited) => {
      const status = await this.status({ signal: limited });
      state = describe(status);
      const isFinished = status.state === "done" || status.state === "dead";
      return isFinished ? { value: await this.#read(limited) } : undefined;
    });
    if (late?.value) return late.value.value;
    throw argument.late(`job ${this.id} did not finish within ${timeoutMs} ms: ${state}`);
  }

  /**
   * Resolves to the state of the job, its last failure and the reason why it is waiting. Rejects
   * with NO_NODE if the job does not exist or has expired.
   */
  async status(options?: WaitOptions): Promise<TaskStatus> {
    await this.#checkTask(options);
    const status = await this.#call((queue) => queue.status(this.id, options));
    if (status) return status;
    throw this.#missing();
  }

  /**
   * Resolves to the handler's latest report, or null if it has made none or the job has finished.
   * Rejects with NO_NODE if the job does not exist or has expired.
   */
  async progress<Progress = unknown>(options?: WaitOptions): Promise<Progress | null> {
    await this.#checkTask(options);
    const args = (): unknown[] => [this.#connection.root, this.id];
    const decode = (value: unknown[]): RecipeEvent | null =>
      value[1] === null ? null : record.recipeEvent(value);
    const report = await this.#call((_, { inbox }) =>
      inbox.recipe("task_queue_last_progress", args, decode, options, SIGNAL),
    );
    const subject = `the progress of job ${this.id}`;
    if (report) return decodeValue(subject, report.payload.toString()) as Progress;
    await this.status(options);
    return null;
  }

  /**
   * Cancels the job. If it is running, its `signal` aborts and its result is discarded. Resolves to
   * `false` if the job had already finished, and rejects with NO_NODE if it does not exist.
   */
  async cancel(reason = "", options?: WaitOptions): Promise<boolean> {
    await this.#checkTask(options);
    if (await this.#call((queue) => queue.cancel(this.id, reason, options))) return true;
    await this.status(options);
    return false;
  }

  /** Rejects with NO_NODE if the job belongs to another task than the caller named. */
  async #checkTask(options: WaitOptions | undefined): Promise<void> {
    const [names, { root }] = [this.#uncheckedNames, this.#connection];
    if (names.length === 0) return;
    const decode = (value: unknown[]): string | null => value[1] as string | null;
    const name = await this.#call((_, { inbox }) =>
      inbox.recipe("task_queue_name_of", () => [root, this.id], decode, options, SIGNAL),
    );
    if (name === null) throw this.#missing();
    if (!names.includes(name)) {
      // The message does not name the other task, because a web application may pass it on.
      const task = JSON.stringify(names[0]);
      throw new PinfoldError("NO_NODE", `job ${this.id} in ${root} is not a job of task ${task}`);
    }
    this.#uncheckedNames = [];
  }

  async #read(signal: AbortSignal | undefined): Promise<Result> {
    await this.#checkTask({ signal });
    try {
      const { result } = await this.#call((queue) => queue.result(this.id, { signal }));
      return decodeValue(
        `the result of job ${this.id}`,
        result.toString(),
        this.#conversions,
      ) as Result;
    } catch (error) {
      if (hasCode(error, "NO_NODE")) throw this.#missing();
      if (!hasCode(error, "TASK_FAILED")) throw error;
      const args = (): unknown[] => [this.#connection.root, [this.id]];
      const [letter] = await this.#call((_, { inbox }) =>
        inbox.recipe("task_queue_dead_letters_of", args, record.deadLetters, { signal }, SIGNAL),
      );
      // The dead letter may have been replayed or deleted in the meantime.
      throw letter ? new TaskFailedError(letter, error.path) : error;
    }
  }

  /** Runs an operation that is safe to repeat, and repeats it once if the session has expired. */
  #call<Value>(operation: (queue: TaskQueue, client: Client) => Promise<Value>): Promise<Value> {
    return this.#connection.use(async (client) => {
      const queue = new TaskQueue(client, this.#connection.root);
      try {
        return await operation(queue, client);
      } catch (error) {
        if (!hasCode(error, "SESSION_EXPIRED")) throw error;
        return await operation(queue, client);
      }
    });
  }

  #missing(): PinfoldError {
    const { root } = this.#connection;
    const message = `job ${this.id} does not exist in ${root}, or its result has expired`;
    return new PinfoldError("NO_NODE", message);
  }
}

function hasCode(error: unknown, codeName: PinfoldError["codeName"]): error is PinfoldError {
  return error instanceof PinfoldError && error.codeName === codeName;
}

/** Describes why a job has no result yet. */
function describe({ state, attempt, worker, reason, waitsFor }: TaskStatus): string {
  const previous = reason && `; the previous attempt failed: ${reason}`;
  if (waitsFor) return `it is waiting because ${waitsFor}${previous}`;
  if (state === "waiting") return `it is waiting for a free worker${previous}`;
  return `attempt ${attempt} is running on worker ${worker}${previous}`;
}
