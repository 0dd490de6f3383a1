// The options of an App's tasks, and the conversion of their types for the core.

import { types } from "node:util";
import * as argument from "../argument";
import { SUBMIT_OPTIONS, type SubmitOptions } from "../vocabulary";
import type { Job } from "./job";
import type { JobFailure } from "./job-failure";
import { sourceOf } from "./output";

/** A key, or a function that computes it from the arguments of the task. */
export type TaskKey<Args extends unknown[]> = string | ((...args: Args) => string);

/** The options besides `key` that can be functions. */
type OtherKey = Extract<keyof SubmitOptions, `${string}Key`>;
type OtherKeys<Args extends unknown[]> = {
  readonly [Name in OtherKey]?: TaskKey<Args> | undefined;
};

/** The options of a job. A task defines their defaults, and `Task.options` overrides them. */
export interface JobOptions<Args extends unknown[] = unknown[]>
  extends Omit<
      SubmitOptions,
      | "name"
      | "startToCloseMs"
      | "notBeforeMs"
      | "key"
      | OtherKey
      | "keepResultMs"
      | "needs"
      | "after"
      | "onFailure"
    >,
    OtherKeys<Args> {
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
  /** The earliest start, as a `Date` or in milliseconds since the Unix epoch. Default: none. */
  readonly notBeforeMs?: SubmitOptions["notBeforeMs"] | Date;
  /**
   * An idempotency key. While a job of this task with the same key is unfinished, or its result or
   * dead letter is kept, `submit` returns that job. Default: none.
   *
   * The task `a:b` with the key `c` is stored like `a` with the key `b:c`, so a submit of one fails
   * with `INVALID_ARGUMENT` while the other has the key.
   */
  readonly key?: TaskKey<Args> | undefined;
  /**
   * The abilities that the job requires, or a function that computes them from the arguments of the
   * task. Only a worker that has all of them receives the job. Default: none.
   */
  readonly needs?: readonly string[] | ((...args: Args) => readonly string[]) | undefined;
  /** Jobs, or their IDs, that must be done before the job starts. */
  readonly after?: readonly (Job | string)[] | undefined;
  /**
   * A task, or its name, that is submitted with its own options when the job fails permanently or
   * is cancelled. Its `key`, `limitKey` and `needs` must not be functions.
   */
  readonly onFailure?:
    | { readonly name: string; readonly submit: (failure: JobFailure) => unknown }
    | string
    | undefined;
  /**
   * Whether the job continues if a workflow that it belongs to is cancelled. A handler with
   * `submitOnce` can also submit it after such a cancellation. Use it for an audit record, a
   * cleanup or a refund. Default: `false`.
   */
  readonly detached?: boolean | undefined;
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

const { name: _name, startToCloseMs: TIME_LIMIT, ...QUEUE_OPTIONS } = SUBMIT_OPTIONS;
const SHARED_OPTIONS = { ...QUEUE_OPTIONS, detached: { kind: "Bool", isNullable: false } as const };
const JOB_OPTIONS = { ...SHARED_OPTIONS, timeLimitMs: TIME_LIMIT, submitTimeoutMs: TIME_LIMIT };

/** The name in the API table of each option that is stored with a job. */
const TABLE_NAMES = new Map([
  ...[...Object.keys(SHARED_OPTIONS), "submitOnce"].map(
    (name) => [name, name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)] as const,
  ),
  ["timeLimitMs", "start_to_close_ms"],
]);

/** @internal The limit that the core stores for `maxAttempts: Infinity`. */
export const UNLIMITED_ATTEMPTS = 2 ** 32 - 1;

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
 * @internal Checks the names of job options, and returns those that are defined.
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
  const defined = Object.fromEntries(given.filter(([, value]) => value !== undefined).map(toWhole));
  checkSubmitTimeout(`${subject}.submitTimeoutMs`, defined.submitTimeoutMs);
  return defined as Partial<Options>;
}

/** @internal Checks the types of the options that a job stores, and returns them as JSON. */
export function toTable(subject: string, options: object): string {
  const table: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(options)) {
    const tableName = TABLE_NAMES.get(name);
    if (tableName && value !== undefined) table[tableName] = toStored(`${subject}.`, name, value);
  }
  return JSON.stringify(table);
}

/** Converts an option to the value that the core's template takes. */
function toStored(prefix: string, name: string, value: unknown): unknown {
  if (typeof value === "function" && /^(key|needs)$|Key$/.test(name)) return true;
  if (value === Infinity && (name === "maxAttempts" || name === "keepResultMs")) return "inf";
  if (name === "submitOnce" || (value === false && name === "keepResultMs")) return value;
  if (name === "after") {
    return argument.list(`${prefix}after`, value).map((job, index) => {
      const id = typeof job === "string" || sourceOf(job) ? job : (job as Job | null)?.id;
      if (typeof id === "string") return argument.text(`${prefix}after[${index}]`, id);
      throw argument.invalid(`${prefix}after[${index}] must be a job or its ID`);
    });
  }
  if (name === "onFailure" && typeof value !== "string") {
    const task = value as Exclude<JobOptions["onFailure"], string> | null;
    if (typeof task?.submit === "function") return argument.text(`${prefix}${name}`, task.name);
    throw argument.invalid(`${prefix}onFailure must be a task or its name`);
  }
  const type = JOB_OPTIONS[name as keyof typeof JOB_OPTIONS];
  const [checked] = argument.inOrder(prefix, { [name]: value }, { [name]: type });
  if (type.kind === "Properties") return Object.fromEntries(checked as [string, string][]);
  return typeof checked === "bigint" ? Number(checked) : checked;
}
