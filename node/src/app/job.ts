import * as argument from "../argument";
import { PinfoldError } from "../error";
import { within } from "../host/timeout";
import type { NativeValue } from "../native";
import type { WaitOptions } from "../recipes/hold";
import * as record from "../record";
import type { DeadLetter, RecipeEvent, TaskStatus } from "../vocabulary";
import { Connection, type Endpoint } from "./connection";
import { type JobInfo, toJobInfo, type WorkflowCounts } from "./info";
import type { JobFailure } from "./job-failure";
import { refuseWhileLoading } from "./loading";
import { roundUp } from "./options";
import { createOutput } from "./output";
import type { Conversions } from "./serializer";
import { decodeValue } from "./values";

/** Options for `Job.result`. */
export interface ResultOptions extends WaitOptions {
  /** How long to wait, in milliseconds. The job continues after a timeout. Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

/** Options for `Job.cancel`. */
export interface CancelOptions extends WaitOptions {
  /** Whether to also cancel every unfinished job that only this one needs. Default: `false`. */
  readonly workflow?: boolean | undefined;
}

/** How long a call that has timed out may take to find out why, in milliseconds. */
const DIAGNOSIS_MS = 500;

const CANCEL_NAMES = { workflow: 1, signal: 1 };

const fields = (value: NativeValue): unknown[] => value;

/** The fields of the core's description of a job that say why it has failed. */
type FailedJob = Pick<DeadLetter, "name" | "cause" | "reason" | "trace"> & {
  readonly id: string;
  readonly attempts: number;
  readonly error_type: string;
};

/** The error for a job that failed permanently. Its `stack` ends with the handler's stack. */
export class JobFailedError extends PinfoldError {
  declare readonly cause: DeadLetter["cause"];
  /** The reason why the last attempt failed, such as `TypeError: x is not a function`. */
  readonly reason: string;
  /** The name of the exception's class, such as `TypeError`. Empty if there was no exception. */
  readonly errorType: string;
  /** The stack trace of the handler's last exception. Empty if there is none. */
  readonly trace: string;

  /** @internal */
  constructor(job: FailedJob, path: string | null) {
    const { id: task, name, attempts, cause, reason, error_type: errorType, trace } = job;
    const attempt = Math.max(attempts, 1);
    const what = cause === "cancelled" ? "was cancelled" : `failed in attempt ${attempt}`;
    const message = `job ${task}${name && ` (${name})`} ${what}${reason && `: ${reason}`}`;
    super("TASK_FAILED", message, { path }, { cause });
    this.reason = reason;
    this.errorType = errorType;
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
  readonly #connection: Endpoint;
  readonly #conversions: Conversions;
  readonly #existed: boolean;
  /** The name and aliases of the task that the job must belong to, until that is verified. */
  #uncheckedNames: readonly string[];
  #output: unknown;
  #outcome: unknown;

  /** @internal */
  constructor(
    connection: Endpoint,
    id: string,
    conversions: Conversions,
    names: readonly string[] = [],
    existed = false,
  ) {
    this.id = checkId(id);
    this.#connection = connection;
    this.#conversions = conversions;
    this.#uncheckedNames = names;
    this.#existed = existed;
  }

  /**
   * Whether `submit` has found or replaced the job, by its `key` or through `submitOnce`, instead
   * of creating it. It is `false` if no submit returned this object.
   */
  get existed(): boolean {
    return this.#existed;
  }

  /**
   * A placeholder for the job's result, which has the type of the result.
   *
   * Pass it to `submit`, also inside arrays and objects: the new job waits for this one, and
   * receives the value. If a handler returns it, the handler's job ends as this one ends. Using it
   * as a value throws a `TypeError`, except in a test for truth or strict equality.
   */
  get output(): Result {
    this.#output ??= createOutput({ job: this, kind: "output" });
    return this.#output as Result;
  }

  /**
   * A placeholder for the job's result or its failure. Pass it to `submit` like `output`: the new
   * job waits until this one has finished, and receives a `JobFailure` if it has failed or was
   * cancelled. A handler cannot return it.
   *
   * The new job waits again if this one is retried before it starts, and fails if this one is
   * deleted.
   */
  get outcome(): Result | JobFailure {
    this.#outcome ??= createOutput({ job: this, kind: "outcome" });
    return this.#outcome as Result | JobFailure;
  }

  /**
   * Waits until the job has finished and resolves to its result.
   *
   * Rejects with a `JobFailedError` if the job has run out of attempts or was cancelled, with
   * NO_NODE if it does not exist or has expired, and with TIMEOUT after `timeoutMs`.
   *
   * After a timeout, the call takes up to 0.5 seconds more to find out why the job is unfinished.
   */
  async result(options?: ResultOptions): Promise<Result> {
    if (this.#connection instanceof Connection) refuseWhileLoading("job.result()");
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
    await this.checkTask(options);
    const status = await this.#request("task_queue_status", record.taskStatus, options);
    if (status) return status;
    throw this.#missing();
  }

  /**
   * Resolves to the handler's latest report, or null if it has made none or the job has finished.
   * Rejects with NO_NODE if the job does not exist or has expired.
   */
  async progress<Progress = unknown>(options?: WaitOptions): Promise<Progress | null> {
    await this.checkTask(options);
    const decode = (value: unknown[]): RecipeEvent | null =>
      value[1] === null ? null : record.recipeEvent(value);
    const report = await this.#request("task_queue_last_progress", decode, options);
    const subject = `the progress of job ${this.id}`;
    if (report) return decodeValue(subject, report.payload.toString()) as Progress;
    await this.status(options);
    return null;
  }

  /**
   * Yields the latest progress report and then each new one, until the job has finished. A report
   * that is replaced before it is read is skipped.
   */
  async *watchProgress<Progress = unknown>(
    options?: WaitOptions,
  ): AsyncGenerator<Progress, void, undefined> {
    await this.checkTask(options);
    for (let after: unknown = ""; ; ) {
      const [, position, data] = await this.#request(
        "task_queue_next_progress",
        fields,
        options,
        after,
      ).catch((error: unknown) =>
        Promise.reject(hasCode(error, "NO_NODE") ? this.#missing() : error),
      );
      if (position === null) return;
      after = position;
      yield decodeValue(`the progress of job ${this.id}`, String(data)) as Progress;
    }
  }

  /**
   * Resolves to the job's task, arguments, state, times, attempts and last failure. Rejects with
   * NO_NODE if the job does not exist or has expired.
   */
  async info(options?: WaitOptions): Promise<JobInfo> {
    await this.checkTask(options);
    const [, description, payload] = await this.#request("task_queue_job", fields, options);
    if (description === null) throw this.#missing();
    return toJobInfo(description as string, payload, this.#conversions);
  }

  /**
   * Resolves to the number of jobs in each state, over this job and everything that it depends on.
   * Rejects with NO_NODE if the job does not exist or has expired.
   *
   * This reads each job of the workflow, and does not count those that have been deleted.
   */
  async workflow(options?: WaitOptions): Promise<WorkflowCounts> {
    await this.checkTask(options);
    const [, description] = await this.#request("task_queue_workflow", fields, options);
    if (description === null) throw this.#missing();
    return JSON.parse(description as string);
  }

  /**
   * Cancels the job. If it is running, its `signal` aborts and its result is discarded. Resolves to
   * `false` if there was nothing to cancel, and rejects with NO_NODE if the job does not exist.
   *
   * Cancelling a workflow reads all waiting jobs of the App. It works on a job that has already
   * failed, so an interrupted call can be repeated. It does not consider failed jobs, so it also
   * cancels a part that a failed job would need after a retry. Retry that part too.
   */
  cancel(options: CancelOptions): Promise<boolean>;
  /** Cancels the job like `cancel(options)`, and stores `reason` with it. */
  cancel(reason?: string, options?: CancelOptions): Promise<boolean>;
  async cancel(first: string | CancelOptions = "", second?: CancelOptions): Promise<boolean> {
    const hasReason = typeof first !== "object" || first === null || second !== undefined;
    const reason = hasReason ? argument.text("reason", first) : "";
    const given = hasReason ? second : first;
    const { workflow = false, signal } = argument.options("options", given, CANCEL_NAMES);
    const isWorkflow = argument.bool("options.workflow", workflow);
    const operation = isWorkflow ? "task_queue_cancel_workflow" : "task_queue_cancel";
    return this.#change(operation, [reason], { signal });
  }

  /**
   * Runs a failed or cancelled job again, with the same ID and all of its attempts.
   *
   * Finished work is not repeated. If the job failed because of other jobs, those are retried,
   * unless they were cancelled. The jobs that failed because of a retried one wait for it again.
   *
   * Resolves to `false` if the job is unfinished or done. It also does so, with a warning, if the
   * job needs a cancelled job, or if an unfinished job has its key or blocks its schedule.
   *
   * A handler that has returned an output does not run again, unless the output can never arrive
   * because a job was deleted or would close a cycle.
   */
  retry(options?: WaitOptions): Promise<boolean> {
    return this.#change("task_queue_retry", [], options);
  }

  /**
   * Ends the job's delay or backoff. Resolves to `false` if it has none. The job still waits for
   * its inputs, its limits and the end of a pause.
   */
  runNow(options?: WaitOptions): Promise<boolean> {
    return this.#change("task_queue_run_now", [], options);
  }

  /** Deletes a finished job and frees its key. Resolves to `false` if the job is unfinished. */
  forget(options?: WaitOptions): Promise<boolean> {
    return this.#change("task_queue_forget", [], options);
  }

  /** @internal Returns whether the job's ID is valid in the queue of `connection`. */
  isIn({ endpoint }: Connection): boolean {
    return endpoint === this.#connection || endpoint.identify() === this.#connection.identify();
  }

  /** @internal Whether `checkTask` has yet to verify the job's task. */
  get isUnchecked(): boolean {
    return this.#uncheckedNames.length > 0;
  }

  /** @internal Rejects with NO_NODE if the job belongs to another task than the caller named. */
  async checkTask(options: WaitOptions | undefined): Promise<void> {
    const [names, { root }] = [this.#uncheckedNames, this.#connection];
    if (names.length === 0) return;
    const decode = (value: unknown[]): string | null => value[1] as string | null;
    const name = await this.#request("task_queue_name_of", decode, options);
    if (name === null) throw this.#missing();
    if (!names.includes(name)) {
      // The message does not name the other task, because a web application may pass it on.
      const task = JSON.stringify(names[0]);
      throw new PinfoldError("NO_NODE", `job ${this.id} in ${root} is not a job of task ${task}`);
    }
    this.#uncheckedNames = [];
  }

  async #read(signal: AbortSignal | undefined): Promise<Result> {
    await this.checkTask({ signal });
    try {
      const { result } = await this.#request("task_queue_result", record.taskResult, { signal });
      return decodeValue(
        `the result of job ${this.id}`,
        result.toString(),
        this.#conversions,
      ) as Result;
    } catch (error) {
      if (hasCode(error, "NO_NODE")) throw this.#missing();
      if (!hasCode(error, "TASK_FAILED")) throw error;
      // A cancelled job has no dead letter until its handler has ended.
      const [, description] = await this.#request("task_queue_job", fields, { signal });
      const job = JSON.parse((description as string | null) ?? "{}");
      // The job may have been retried or deleted in the meantime.
      if (job.state !== "failed" && job.state !== "cancelled") throw error;
      throw new JobFailedError(job, error.path);
    }
  }

  /** Runs an operation that only applies to jobs in some states. Resolves to whether it did. */
  async #change(
    operation: string,
    args: unknown[],
    options: WaitOptions | undefined,
  ): Promise<boolean> {
    await this.checkTask(options);
    if (await this.#request(operation, record.truth, options, ...args)) return true;
    await this.status(options);
    return false;
  }

  #request<Value>(
    operation: string,
    decode: (value: NativeValue) => Value,
    options: WaitOptions | undefined,
    ...args: unknown[]
  ): Promise<Value> {
    return this.#connection.request(operation, [this.id, ...args], decode, options);
  }

  #missing(): PinfoldError {
    const { root } = this.#connection;
    const message = `job ${this.id} does not exist in ${root}, or its result has expired`;
    return new PinfoldError("NO_NODE", message);
  }
}

/** @internal Returns `id` if it has the form of a job ID. */
export function checkId(id: string): string {
  if (/^t-\d+$/.test(argument.text("the job ID", id))) return id;
  throw argument.invalid(`invalid job ID ${JSON.stringify(id)}: it must be "t-" and digits`);
}

/** @internal Rejects a job of another queue, whose ID would name an unrelated job in this one. */
export function checkOrigin(subject: string, job: Job, connection: Connection): void {
  if (job.isIn(connection)) return;
  throw argument.invalid(
    `${subject}: job ${job.id} belongs to another App's queue; a job can only depend on jobs in ` +
      `${connection.root} on the same servers`,
  );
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
