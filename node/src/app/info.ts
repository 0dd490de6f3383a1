// The records that describe an App's jobs.

import type { NativeValue } from "../native";
import type { WaitOptions } from "../recipes/hold";
import type { DeadLetter } from "../vocabulary";
import type { Job } from "./job";
import type { Conversions } from "./serializer";
import { decodeCall, decodePayload } from "./values";

/** @internal */
export const JOB_STATES = [
  "waiting",
  "delayed",
  "blocked",
  "running",
  "done",
  "failed",
  "cancelled",
] as const;

/** The state of a job. A blocked job waits for another job. */
export type JobState =
  "waiting" | "delayed" | "blocked" | "running" | "done" | "failed" | "cancelled";

/** A job at one moment. Times are on the servers' clock. */
export interface JobInfo {
  readonly id: string;
  /** The name of the job's task. */
  readonly name: string;
  readonly state: JobState;
  /**
   * The arguments, with null in place of each output. This is null if a Node task could not receive
   * them, or if the job is done and they take more than 256 bytes.
   */
  readonly args: readonly unknown[] | null;
  /** The IDs of the jobs that this job depends on. A job that is done does not keep them. */
  readonly inputs: readonly string[];
  /** The number of attempts that have started. */
  readonly attempts: number;
  /** The ID of the worker that has the job or has finished it, or an empty string. */
  readonly worker: string;
  readonly submittedAt: Date | null;
  /** When the delay or backoff of a job that is not running ends. */
  readonly dueAt: Date | null;
  /** When a worker received the latest attempt. */
  readonly startedAt: Date | null;
  /** When the job was done, failed or was cancelled. */
  readonly finishedAt: Date | null;
  /** The cause of the last failure. A job that is done has none. */
  readonly cause: DeadLetter["cause"] | null;
  /** The reason for the last failure, or an empty string. */
  readonly reason: string;
  /** The name of the last exception's class, or an empty string if there was none. */
  readonly errorType: string;
  /** The stack trace of the last exception, or an empty string. */
  readonly trace: string;
  /** Why the job has not started, if that is known. `App.jobs` leaves it empty. */
  readonly waitsFor: string;
  readonly metadata: Readonly<Record<string, string>>;
}

/** The number of jobs in each state. Finished jobs count for as long as they are kept. */
export interface JobCounts extends Readonly<Record<JobState, number>> {
  /** The number of registered workers. */
  readonly workers: number;
  /** Whether the App is paused or, in the counts of a task, whether that task is. */
  readonly isPaused: boolean;
  /** Whether the queue is so long that jobs were divided among states according to a sample. */
  readonly isEstimate: boolean;
}

/** The number of jobs in each state, over one job and everything that it depends on. */
export type WorkflowCounts = Readonly<Record<JobState, number>>;

/** Options for `App.jobs`. */
export interface JobQuery extends WaitOptions {
  /** Selects the jobs in this state. Default: all states. */
  readonly state?: JobState | undefined;
  /** Selects the jobs of this task, or of the task with this name. Default: all tasks. */
  readonly task?: string | { readonly name: string } | undefined;
  /**
   * Selects this job, or the job with this ID, and the others that `Job.workflow` counts. Each page
   * reads all of them. If the job does not exist, the call rejects with NO_NODE.
   */
  readonly workflow?: Job<unknown> | string | undefined;
  /** The ID of the last job on the previous page. */
  readonly after?: string | undefined;
  /** The size of the page, at most 1,000. Default: 100. */
  readonly limit?: number | undefined;
  /** Whether to list the newest job first. Default: `false`. */
  readonly newestFirst?: boolean | undefined;
}

/** @internal The arguments of `app_jobs` between the root and the workflow. */
export type Page = [state: string, names: string[], after: string, limit: number, newest: boolean];

/** @internal Converts the counts that the core returns. */
export function toJobCounts(value: NativeValue): JobCounts {
  const { is_paused, is_estimate, ...counts } = JSON.parse(value[1] as string);
  return { ...counts, isPaused: is_paused, isEstimate: is_estimate };
}

/** @internal Converts the description and the payload that the core returns for a job. */
export function toJobInfo(
  description: string,
  payload: unknown,
  conversions: Conversions,
): JobInfo {
  const { submitted_ms, due_ms, started_ms, finished_ms, error_type, waits_for, ...job } =
    JSON.parse(description);
  const time = (ms: number): Date | null => (ms ? new Date(ms) : null);
  return {
    ...job,
    args: toArguments(payload, conversions),
    submittedAt: time(submitted_ms),
    dueAt: time(due_ms),
    startedAt: time(started_ms),
    finishedAt: time(finished_ms),
    errorType: error_type,
    waitsFor: waits_for,
  };
}

/** @internal Returns the arguments in a payload, or null if a Node task could not receive them. */
export function toArguments(payload: unknown, conversions: Conversions): unknown[] | null {
  try {
    if (payload === null) return null;
    return decodeCall("the job", decodePayload("the job", payload as Buffer), conversions);
  } catch {
    // Python and the lower layer can submit other payloads.
    return null;
  }
}
