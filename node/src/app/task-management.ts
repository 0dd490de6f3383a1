// The methods of a task that pause, limit, count, find, retry and delete its jobs.

import * as argument from "../argument";
import type { NativeValue } from "../native";
import type { WaitOptions } from "../recipes/hold";
import * as record from "../record";
import { JOB_STATES, type JobCounts, type JobState, toJobCounts } from "./info";
import type { Job } from "./job";
import { roundUp } from "./options";
import type { Route } from "./task";

/** Options for `Task.setLimit`. A term that is null or absent sets no limit. */
export interface TaskLimitOptions extends WaitOptions {
  /** The maximum number of jobs that run at the same time. */
  readonly maxRunning?: number | null | undefined;
  /** The maximum number of attempts that start within any `periodMs`. */
  readonly maxStarts?: number | null | undefined;
  /** The period of `maxStarts`, in milliseconds. */
  readonly periodMs?: number | null | undefined;
}

/** Options for the methods of a task that change many jobs. */
export interface BulkOptions extends WaitOptions {
  /** Selects only the jobs with this `JobInfo.errorType`. Default: any error, or none. */
  readonly errorType?: string | undefined;
}

/**
 * The part of a task that manages its jobs, including those that have one of its aliases. A call
 * that has changed only some of the jobs can be repeated.
 *
 * A call that changes many jobs can miss one that enters the selected state meanwhile. It skips the
 * jobs whose ACL does not let the caller read them, although `purge` then fails with `NO_AUTH`
 * after deleting the others.
 */
export interface TaskManagement<Result = unknown> {
  /** Stops giving the task's jobs to workers. Running jobs continue, and new ones wait. */
  pause(options?: WaitOptions): Promise<void>;
  /** Gives the task's jobs to workers again after `pause`. */
  resume(options?: WaitOptions): Promise<void>;
  /**
   * Limits the task across all workers, including the jobs that are already waiting. The limit
   * replaces that of an earlier call, and `setLimit(null)` removes it. The limits in the options of
   * each job apply as well.
   *
   * The jobs of the task's aliases share the limit. A limit of 0 is rejected.
   */
  setLimit(limit: TaskLimitOptions | null): Promise<void>;
  /**
   * Resolves to the number of the task's jobs in each state. This reads all jobs of the App.
   *
   * The counts are never estimates, and `workers` counts all workers.
   */
  counts(options?: WaitOptions): Promise<JobCounts>;
  /** Resolves to the latest job that was submitted with `key`, or to null if none is kept. */
  find(key: string, options?: WaitOptions): Promise<Job<Result> | null>;
  /**
   * Deletes the task's jobs in `state`, frees their keys, and resolves to their number. The jobs
   * are deleted permanently, and `onFailure` is not submitted for them. A job that still needs one
   * of them fails.
   *
   * A call that waits for a purged job fails with `NO_NODE`, and the jobs that have failed because
   * of it stay failed. A running handler is notified as after a cancellation, and its outcome is
   * discarded. Its job keeps its limits until the handler has ended.
   */
  purge(state: JobState, options?: BulkOptions): Promise<number>;
  /**
   * Retries the task's failed jobs like `Job.retry`, and resolves to how many it has retried.
   *
   * Cancelled jobs are left out. The jobs are retried together, so a job that needs several of them
   * does not fail again in between.
   */
  retryFailed(options?: BulkOptions): Promise<number>;
  /** Calls `Job.runNow` for the task's delayed jobs, and resolves to their number. */
  runDelayed(options?: BulkOptions): Promise<number>;
}

const LIMIT_NAMES = { maxRunning: 1, maxStarts: 1, periodMs: 1, signal: 1 };
const BULK_NAMES = { errorType: 1, signal: 1 };

/** @internal Returns the methods of the task at `route`. They do not depend on `this`. */
export function management<Result>(
  { connection, names }: Route,
  job: (id: string) => Job<Result>,
): TaskManagement<Result> {
  const request = async <Value>(
    verb: string,
    args: readonly unknown[],
    decode: (value: NativeValue) => Value,
    options: WaitOptions | undefined,
  ): Promise<Value> =>
    connection.endpoint.request(`task_${verb}`, [names, ...args], decode, options);
  const change = async (
    verb: string,
    args: readonly unknown[],
    options: BulkOptions | undefined,
  ): Promise<number> => {
    const { errorType, signal } = argument.options("options", options, BULK_NAMES);
    const types = errorType === undefined ? [] : [argument.text("options.errorType", errorType)];
    return request(verb, [...args, types], record.length, { signal });
  };
  return {
    pause: (options) => request("pause", [], record.done, options),
    resume: (options) => request("resume", [], record.done, options),
    async setLimit(limit) {
      const given = argument.options("limit", limit ?? undefined, LIMIT_NAMES);
      const terms = [
        term("limit.maxRunning", given.maxRunning, argument.uint32),
        term("limit.maxStarts", given.maxStarts, argument.uint32),
        BigInt(term("limit.periodMs", roundUp(given.periodMs), argument.int64)),
      ];
      return request("limit", terms, record.done, { signal: given.signal });
    },
    counts: (options) => request("counts", [], toJobCounts, options),
    async find(key, options) {
      if (argument.text("key", key) === "") throw argument.invalid("key must not be empty");
      const id = await request("find", [key], (value) => value[1] as string | null, options);
      return id === null ? null : job(id);
    },
    async purge(state, options) {
      if (JOB_STATES.includes(state)) return change("purge", [state], options);
      throw argument.invalid(`state must be one of ${JOB_STATES.join(", ")}, not ${String(state)}`);
    },
    retryFailed: (options) => change("retry", [], options),
    runDelayed: (options) => change("run_delayed", [], options),
  };
}

/** Converts a term of a limit. The core takes 0 for none, and checks that the terms fit. */
function term(
  name: string,
  value: unknown,
  convert: (name: string, value: unknown) => number | bigint,
): number | bigint {
  if (value === undefined || value === null) return 0;
  const converted = convert(name, value);
  if (converted > 0) return converted;
  throw argument.invalid(`${name} must be at least 1, or null for no limit, not ${converted}`);
}
