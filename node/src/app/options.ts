// The options of an App's tasks, and their translation into the options of a `TaskQueue`.

import { types } from "node:util";
import * as argument from "../argument";
import { PinfoldError } from "../error";
import { native } from "../native";
import { submitOptions } from "../recipes/tasks/queue";
import { SUBMIT_OPTIONS, type SubmitOptions } from "../vocabulary";
import type { Job } from "./job";
import type { JobFailure } from "./job-failure";
import { sourceOf } from "./output";
import { toKeepResultMs } from "./retention";

/** A key, or a function that computes it from the arguments of the task. */
export type TaskKey<Args extends unknown[]> = string | ((...args: Args) => string);

/** The options of a job. A task defines their defaults, and `Task.options` overrides them. */
export interface JobOptions<Args extends unknown[] = unknown[]>
  extends Omit<
    SubmitOptions,
    "name" | "startToCloseMs" | "key" | "limitKey" | "keepResultMs" | "after" | "onFailure"
  > {
  /** The number of attempts before the job fails, or `Infinity` for no limit. Default: 3. */
  readonly maxAttempts?: number | undefined;
  /**
   * How long `submit` waits for the servers, in milliseconds. It then rejects with TIMEOUT, and the
   * job may exist or not. Default: the App's `submitTimeoutMs`.
   */
  readonly submitTimeoutMs?: number | undefined;
  /**
   * The time limit for one attempt, in milliseconds. When it passes, the attempt fails and the
   * task's signal aborts. `pinfold work` also kills the process. Default: no limit.
   */
  readonly timeLimitMs?: number | undefined;
  /**
   * An idempotency key. While a job of this task with the same key is unfinished, or its result or
   * dead letter is kept, `submit` returns that job. Default: none.
   */
  readonly key?: TaskKey<Args> | undefined;
  /** Jobs, or their IDs, that must be done before the job starts. */
  readonly after?: readonly (Job | string)[] | undefined;
  /**
   * A task, or its name, that is submitted with its own options when the job fails permanently or
   * is cancelled. Its `key` and `limitKey` must not be functions.
   */
  readonly onFailure?:
    | { readonly name: string; readonly submit: (failure: JobFailure) => unknown }
    | string
    | undefined;
  /** The key that `maxRunning` and `maxStarts` apply to. Default: the name of the task. */
  readonly limitKey?: TaskKey<Args> | undefined;
  /**
   * How long the job's result is kept, in milliseconds. With `false`, it is deleted within a
   * second, and `Infinity` keeps it forever. Default: the App's `keepResultsMs`.
   */
  readonly keepResultMs?: SubmitOptions["keepResultMs"] | false;
}

/** The options of `Task.options`. */
export interface CallOptions<Args extends unknown[] = unknown[]> extends JobOptions<Args> {
  /** Aborts `submit`, which then rejects with CANCELLED. The job may still have been created. */
  readonly signal?: AbortSignal | undefined;
}

/** {@link CallOptions} whose earliest start can also be a `Date`. */
export interface DatedCallOptions<Args extends unknown[] = unknown[]>
  extends Omit<CallOptions<Args>, "notBeforeMs"> {
  /** The earliest start, as a `Date` or in milliseconds since the Unix epoch. Default: none. */
  readonly notBeforeMs?: SubmitOptions["notBeforeMs"] | Date;
}

const { name: _name, startToCloseMs: TIME_LIMIT, ...SHARED_OPTIONS } = SUBMIT_OPTIONS;
const JOB_OPTIONS = { ...SHARED_OPTIONS, timeLimitMs: TIME_LIMIT, submitTimeoutMs: TIME_LIMIT };

/** @internal The limit that the core stores for `maxAttempts: Infinity`. */
export const UNLIMITED_ATTEMPTS = 2 ** 32 - 1;

function toMaxAttempts({ maxAttempts }: Pick<JobOptions, "maxAttempts">): number | undefined {
  return maxAttempts === Infinity ? UNLIMITED_ATTEMPTS : maxAttempts;
}

/** The options whose values are checked where they are given. `submit` checks the others. */
const CHECKED_EARLY = ["keyUntil", "backoffJitter"] as const;

/** @internal Returns why the core accepts no job with these options, if that is the case. */
export function findProblem(options: SubmitOptions, isScheduled: boolean): string | undefined {
  const args = ["/", Buffer.alloc(0), ...submitOptions(options)];
  const error = native.checkTaskDefinition(isScheduled, args);
  return error ? PinfoldError.fromNative(error).message : undefined;
}

/** @internal Rounds milliseconds up to an integer. The caller checks invalid values. */
export function roundUp(value: unknown): unknown {
  return typeof value === "number" && value > 0 ? Math.ceil(value) : value;
}

/** @internal Validates a `submitTimeoutMs`. */
export function checkSubmitTimeout(subject: string, value: unknown): number | undefined {
  if (value === undefined) return undefined;
  const ms = argument.int64(subject, roundUp(value));
  if (ms > 0n) return Number(ms);
  throw argument.invalid(`${subject} must be positive, not ${ms}`);
}

/** Converts a time or a duration to whole milliseconds, and returns other options unchanged. */
function toWhole([name, value]: [string, unknown]): [string, unknown] {
  if (name === "notBeforeMs" && types.isDate(value)) return [name, value.getTime()];
  return [name, name.endsWith("Ms") ? roundUp(value) : value];
}

/**
 * @internal Checks the names and types of job options, and returns those that are defined.
 * `otherNames` lists further options that the caller checks.
 */
export function checkJobOptions<Options extends object>(
  subject: string,
  options: Options | undefined,
  otherNames: Readonly<Record<string, unknown>> = {},
): Partial<Options> {
  const names = { ...JOB_OPTIONS, ...otherNames };
  if (!("retryOn" in names) && Object(options).retryOn !== undefined) {
    throw argument.invalid(
      `${subject}.retryOn is not stored with a job; set it where the task is defined`,
    );
  }
  const given = Object.entries(argument.options<object>(subject, options, names));
  const defined = given.filter(([, value]) => value !== undefined).map(toWhole);
  const isComputedKey = ([name, value]: [string, unknown]): boolean =>
    (name === "key" || name === "limitKey") && typeof value === "function";
  const plain: JobOptions = Object.fromEntries(defined.filter((entry) => !isComputedKey(entry)));
  const keepResultMs = toKeepResultMs(`${subject}.keepResultMs`, plain.keepResultMs);
  argument.inOrder(
    `${subject}.`,
    { ...plain, keepResultMs, maxAttempts: toMaxAttempts(plain), ...toLinks(`${subject}.`, plain) },
    JOB_OPTIONS,
  );
  for (const name of CHECKED_EARLY) {
    const problem = plain[name] !== undefined && findProblem({ [name]: plain[name] }, false);
    // The core's message starts with its own name for the option.
    if (problem) throw argument.invalid(problem.replace(/^\w+/, () => `${subject}.${name}`));
  }
  if ((plain.timeLimitMs ?? 0) < 0) {
    throw argument.invalid(`${subject}.timeLimitMs must not be negative`);
  }
  checkSubmitTimeout(`${subject}.submitTimeoutMs`, plain.submitTimeoutMs);
  return Object.fromEntries(defined) as Partial<Options>;
}

/** Replaces the jobs and the task in the options that name others with their IDs and its name. */
function toLinks(
  prefix: string,
  { after, onFailure }: Pick<JobOptions, "after" | "onFailure">,
): Pick<SubmitOptions, "after" | "onFailure"> {
  const toId = (job: unknown, index: number): string => {
    const id = typeof job === "string" || sourceOf(job) ? job : (job as Job | null)?.id;
    if (typeof id === "string") return id;
    throw argument.invalid(`${prefix}after[${index}] must be a job or its ID`);
  };
  const isTask = typeof onFailure !== "string" && typeof onFailure?.submit === "function";
  if (onFailure !== undefined && !isTask && typeof onFailure !== "string") {
    throw argument.invalid(`${prefix}onFailure must be a task or its name`);
  }
  return {
    after: after === undefined ? after : argument.list(`${prefix}after`, after).map(toId),
    onFailure: typeof onFailure === "string" ? onFailure : onFailure?.name,
  };
}

/** @internal Returns the submit options for one call of the task `name`. */
export function toSubmitOptions<Args extends unknown[]>(
  name: string,
  {
    timeLimitMs,
    key,
    limitKey,
    keepResultMs: keep,
    submitTimeoutMs: _forCaller,
    ...shared
  }: CallOptions<Args>,
  args: Args,
): SubmitOptions {
  const compute = (option: string, given: TaskKey<Args> | undefined): string | undefined => {
    if (typeof given !== "function") return given;
    const subject = `the result of the ${option} function of task ${JSON.stringify(name)}`;
    const computed = argument.text(subject, given(...args));
    // The queue would take an empty key for none, and silently drop the guarantee.
    if (computed === "") throw argument.invalid(`${subject} must not be empty`);
    return computed;
  };
  const ownKey = compute("key", key);
  const keys = {
    key: ownKey && native.jobKey(name, ownKey),
    limitKey: compute("limitKey", limitKey),
  };
  const keepResultMs = toKeepResultMs("keepResultMs", keep);
  const own = { ...keys, ...toLinks("", shared), keepResultMs, name, startToCloseMs: timeLimitMs };
  return { ...shared, ...own, maxAttempts: toMaxAttempts(shared) } as SubmitOptions;
}

/** @internal Converts options to JSON values under the snake_case names of the API table. */
export function toTableNames(options: object): Record<string, unknown> {
  const entries = Object.entries(options).map(([name, value]) => [
    name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
    typeof value === "bigint" ? Number(value) : value,
  ]);
  return Object.fromEntries(entries);
}
