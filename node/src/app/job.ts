import * as argument from "../argument";
import { PinfoldError } from "../error";
import { type NativeJobHandle, type NativeValue, native } from "../native";
import type { WaitOptions } from "../recipes/hold";
import * as record from "../record";
import type { DeadLetter, TaskStatus } from "../vocabulary";
import { Connection, type Endpoint } from "./connection";
import { type JobInfo, toJobInfo, type WorkflowCounts } from "./info";
import type { JobFailure } from "./job-failure";
import { refuseWhileLoading } from "./loading";
import { roundUp } from "./options";
import { createOutput } from "./output";
import type { Conversions } from "./serializer";
import { checked } from "./template";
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

const CANCEL_NAMES = { workflow: 1, signal: 1 };

const fields = (value: NativeValue): unknown[] => value;

/** The core's description of a job that has failed or was cancelled. */
type FailedJob = Pick<DeadLetter, "cause" | "reason" | "trace"> & {
  readonly message: string;
  readonly path: string;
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
  constructor({ message, path, cause, reason, error_type: errorType, trace }: FailedJob) {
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
  /** The handle that checks the job's task, if the caller has named one. */
  readonly #handle: NativeJobHandle | undefined;
  #output: unknown;
  #outcome: unknown;

  /** @internal */
  constructor(
    connection: Endpoint,
    id: string,
    conversions: Conversions,
    existed = false,
    handle?: NativeJobHandle,
  ) {
    this.id = id;
    this.#connection = connection;
    this.#conversions = conversions;
    this.#handle = handle;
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
    const limit = roundUp(given.timeoutMs);
    const timeoutMs = limit === undefined ? -1 : argument.uint32("options.timeoutMs", limit);
    const [, result, failure] = await this.#request("result", fields, { signal }, timeoutMs);
    if (failure !== null) throw new JobFailedError(JSON.parse(failure as string));
    return decodeValue(`the result of job ${this.id}`, String(result), this.#conversions) as Result;
  }

  /**
   * Resolves to the state of the job, its last failure and the reason why it is waiting. Rejects
   * with NO_NODE if the job does not exist or has expired.
   */
  async status(options?: WaitOptions): Promise<TaskStatus> {
    return (await this.#request("status", record.taskStatus, options)) as TaskStatus;
  }

  /**
   * Resolves to the handler's latest report, or null if it has made none or the job has finished.
   * Rejects with NO_NODE if the job does not exist or has expired.
   */
  async progress<Progress = unknown>(options?: WaitOptions): Promise<Progress | null> {
    const [, data] = await this.#request("progress", fields, options);
    if (data === null) return null;
    return decodeValue(`the progress of job ${this.id}`, String(data)) as Progress;
  }

  /**
   * Yields the latest progress report and then each new one, until the job has finished. A report
   * that is replaced before it is read is skipped.
   */
  async *watchProgress<Progress = unknown>(
    options?: WaitOptions,
  ): AsyncGenerator<Progress, void, undefined> {
    for (let after: unknown = ""; ; ) {
      const [, position, data] = await this.#request("next_progress", fields, options, after);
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
    const [, description, payload] = await this.#request("info", fields, options);
    return toJobInfo(description as string, payload, this.#conversions);
  }

  /**
   * Resolves to the number of jobs in each state, over this job and everything that it depends on.
   * Rejects with NO_NODE if the job does not exist or has expired.
   *
   * With `submitOnce`, that includes the jobs that a handler has submitted, until it returns. This
   * reads each job of the workflow, and does not count those that have been deleted.
   */
  async workflow(options?: WaitOptions): Promise<WorkflowCounts> {
    const [, description] = await this.#request("workflow", fields, options);
    return JSON.parse(description as string);
  }

  /**
   * Yields the counts of `workflow` at once, and then whenever they differ, at most five times a
   * second. Ends after the first value in which this job has finished. A job that is done stays
   * counted after its result is deleted.
   *
   * The loop keeps a watch on each job that is not done, and reads only those that change.
   */
  async *watchWorkflow(options?: WaitOptions): AsyncGenerator<WorkflowCounts, void, undefined> {
    const handle = (this.#handle ?? handleOf(this.id, [])).follow();
    try {
      for (;;) {
        const next = this.#connection.request("job_next_counts", [handle], fields, options);
        const [, description] = await next;
        if (description === null) return;
        yield JSON.parse(description as string);
      }
    } finally {
      handle.stopFollowing();
    }
  }

  /**
   * Cancels the job. If it is running, its `signal` aborts and its result is discarded. Resolves to
   * `false` if there was nothing to cancel, and rejects with NO_NODE if the job does not exist.
   *
   * Cancelling a workflow reads all waiting jobs of the App. It works on a job that has already
   * failed, so an interrupted call can be repeated. It does not consider failed jobs, so it also
   * cancels a part that a failed job would need after a retry. Retry that part too.
   *
   * With `submitOnce`, it also cancels the jobs of a handler that still runs or has failed, whose
   * further submits then reject with CLAIM_LOST. That spares a job that is `detached` or debounced,
   * or that the handler has only found by its key. Without `submitOnce`, a handler's jobs are only
   * cancelled once it returns their output.
   *
   * The other jobs give up their keys, so that a later submit runs them again. A job keeps its key
   * if its last attempt had started, or if it is an input of this job and this job keeps one.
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
    const verb = isWorkflow ? "cancel_workflow" : "cancel";
    return this.#request(verb, record.truth, { signal }, reason);
  }

  /**
   * Runs a failed or cancelled job again, with the same ID and all of its attempts.
   *
   * Finished work is not repeated. If the job failed because of other jobs, those are retried,
   * unless they were cancelled. The jobs that failed because of a retried one wait for it again. A
   * job that has never started keeps its due time.
   *
   * Resolves to `false` if the job is unfinished or done. It also does so, with a warning, if the
   * job needs a cancelled job, or if an unfinished job has its key or blocks its schedule.
   *
   * A handler that has returned an output does not run again, unless the output can never arrive
   * because a job was deleted or would close a cycle.
   */
  retry(options?: WaitOptions): Promise<boolean> {
    return this.#request("retry", record.truth, options);
  }

  /**
   * Ends the job's delay or backoff. Resolves to `false` if it has none. The job still waits for
   * its inputs, its limits and the end of a pause.
   */
  runNow(options?: WaitOptions): Promise<boolean> {
    return this.#request("run_now", record.truth, options);
  }

  /** Deletes a finished job and frees its key. Resolves to `false` if the job is unfinished. */
  forget(options?: WaitOptions): Promise<boolean> {
    return this.#request("forget", record.truth, options);
  }

  /** @internal Throws unless the job's ID is valid in the queue of `connection`. */
  checkOrigin(subject: string, { endpoint, root }: Connection): void {
    const own = this.#connection;
    if (endpoint === own || endpoint.identify() === own.identify()) return;
    throw argument.invalid(`${subject}: ${native.describeForeignJob(this.id, own.root, root)}`);
  }

  /** @internal Whether `checkTask` has yet to verify the job's task. */
  get isUnchecked(): boolean {
    return this.#handle?.isUnchecked() ?? false;
  }

  /** @internal Rejects with NO_NODE if the job belongs to another task than the caller named. */
  async checkTask(options: WaitOptions | undefined): Promise<void> {
    if (this.isUnchecked) await this.#request("confirm", record.done, options);
  }

  #request<Value>(
    verb: string,
    decode: (value: NativeValue) => Value,
    options: WaitOptions | undefined,
    ...args: unknown[]
  ): Promise<Value> {
    const job = this.#handle ?? this.id;
    return this.#connection.request(`job_${verb}`, [job, ...args], decode, options);
  }
}

/** @internal Returns `id` if it has the form of a job ID. */
export function checkId(id: string): string {
  checked("", () => native.checkJobId(argument.text("the job ID", id)));
  return id;
}

/** @internal Returns the handle of a job that must belong to the task with these names. */
export function handleOf(id: string, names: readonly string[]): NativeJobHandle {
  return new native.NativeJobHandle(checkId(id), names);
}
