// The definition of a schedule, and the record that describes a stored one.

import * as argument from "../argument";
import type { WaitOptions } from "../recipes/hold";
import { MISSED_TIMES_VALUES, type MissedTimes } from "../vocabulary";
import { toArguments } from "./info";
import { findProblem, type JobOptions, roundUp, toSubmitOptions, toTableNames } from "./options";
import type { Conversions } from "./serializer";
import { appOptions, type Template } from "./template";
import { encodeCall } from "./values";

/** When a schedule is due. Set either `cron` or `everyMs`. */
export interface ScheduleTiming {
  /** The name of the schedule, which is unique within the queue. Default: the name of the task. */
  readonly name?: string | undefined;
  /** A cron expression with five fields, or a shortcut such as `@daily`. */
  readonly cron?: string | undefined;
  /** The time zone for `cron`, such as `Europe/Berlin`. Default: UTC. */
  readonly zone?: string | undefined;
  /** The interval between jobs, in milliseconds. Must be at least 100. */
  readonly everyMs?: number | undefined;
  /** The policy for runs that were missed because no worker was running. Default: `once`. */
  readonly missed?: MissedTimes | undefined;
  /** Whether to skip a run while the previous job is unfinished. Default: `false`. */
  readonly skipOverlap?: boolean | undefined;
}

/** A schedule of a task. `args` is required unless the task can be called without arguments. */
export type TaskSchedule<Args extends unknown[] = unknown[]> = ScheduleTiming &
  ([] extends Args ? { readonly args?: Args | undefined } : { readonly args: Args });

/** Options for `App.addSchedule`. */
export type AddScheduleOptions<Args extends unknown[] = unknown[]> = TaskSchedule<Args> &
  WaitOptions & { readonly name?: undefined };

/** A stored schedule. Times are on the servers' clock. */
export interface ScheduleInfo {
  readonly name: string;
  /** The name of the task that the schedule submits. */
  readonly task: string;
  /** The cron expression, or null if the schedule has an interval. */
  readonly cron: string | null;
  /** The time zone of `cron`. */
  readonly zone: string | null;
  /** The interval in milliseconds, or null if the schedule has a cron expression. */
  readonly everyMs: number | null;
  /** The arguments of each job, or null if a Node task could not receive them. */
  readonly args: readonly unknown[] | null;
  readonly missed: MissedTimes;
  readonly skipOverlap: boolean;
  /** Whether the schedule is declared beside its task, so that the workers manage it. */
  readonly isDeclared: boolean;
  readonly isPaused: boolean;
  /** The last due time for which a job was submitted. */
  readonly lastAt: Date | null;
  /** The next due time, or null while the schedule is paused. */
  readonly nextAt: Date | null;
}

/** @internal A schedule in the JSON form that the core and `pinfold work` accept. */
export interface Declaration {
  readonly name: string;
  readonly [field: string]: unknown;
}

/** @internal The options of a schedule, apart from its name. */
export const SCHEDULE_NAMES = { cron: 1, zone: 1, everyMs: 1, missed: 1, skipOverlap: 1, args: 1 };
const NAMES = { name: 1, ...SCHEDULE_NAMES };

/** The options that describe a single submission, and so do not apply to scheduled jobs. */
const SINGLE_USE = ["key", "keyUntil", "replace", "delayMs", "notBeforeMs"] as const;

/** @internal Validates a schedule of `task`. The core checks its timing when it is stored. */
export function declare<Args extends unknown[]>(
  [task, ...aliases]: readonly [string, ...string[]],
  schedule: ScheduleTiming & { readonly args?: Args | undefined },
  options: JobOptions<Args>,
  template: Template,
  conversions: Conversions,
): Declaration {
  const subject = `task ${JSON.stringify(task)}: schedule`;
  const given = argument.options(subject, schedule, NAMES);
  const { name = task, cron, zone, missed = "once", skipOverlap = false } = given;
  const everyMs = roundUp(given.everyMs);
  const isCron = cron !== undefined;
  if (isCron === (everyMs !== undefined) || (!isCron && zone !== undefined)) {
    throw argument.invalid(`${subject} needs either cron (with an optional zone) or everyMs`);
  }
  if (isCron && argument.text(`${subject}.cron`, cron) === "") {
    throw argument.invalid(`${subject}.cron must not be empty`);
  }
  if (!isCron && argument.int64(`${subject}.everyMs`, everyMs) <= 0n) {
    throw argument.invalid(`${subject}.everyMs must be positive, not ${everyMs}`);
  }
  argument.member(`${subject}.missed`, missed, MISSED_TIMES_VALUES);
  const args = argument.list(`${subject}.args`, given.args ?? []) as Args;
  const recurring: JobOptions<Args> & Record<string, unknown> = { ...options };
  for (const option of ["signal", ...SINGLE_USE] as string[]) delete recurring[option];
  const submitted = toSubmitOptions(task, recurring, args);
  const problem = findProblem({ after: submitted.after }, true);
  if (problem) throw argument.invalid(`${subject}: ${problem}`);
  return {
    ...toTableNames({ cron, everyMs, missed }),
    name: argument.text(`${subject}.name`, name),
    zone: argument.text(`${subject}.zone`, zone ?? ""),
    skip_overlap: argument.bool(`${subject}.skipOverlap`, skipOverlap),
    task,
    former_names: name === task ? aliases : [],
    payload: encodeCall(task, args, conversions),
    // The task that `onFailure` names may be defined later.
    get options() {
      return { ...toTableNames(submitted), ...appOptions(template) };
    },
  };
}

/**
 * @internal Rejects the options of `Task.options` that a schedule cannot honour. Those of the
 * definition also serve its other jobs, so `declare` only leaves them out.
 */
export function checkRecurring(subject: string, { name, options, lookUp }: Template): void {
  const defined = lookUp(name)?.options;
  const option = SINGLE_USE.find((it) => options[it] && options[it] !== defined?.[it]);
  if (option) throw argument.invalid(`${subject}: the jobs of a schedule cannot have ${option}`);
}

/** @internal Converts the description and the payload that the core returns for a schedule. */
export function toScheduleInfo(
  description: string,
  payload: unknown,
  conversions: Conversions,
): ScheduleInfo {
  const stored = JSON.parse(description);
  const time = (ms: number | null): Date | null => (ms ? new Date(ms) : null);
  return {
    name: stored.name,
    task: stored.task,
    cron: stored.cron ?? null,
    zone: stored.zone ?? null,
    everyMs: stored.every_ms ?? null,
    args: toArguments(payload, conversions),
    missed: stored.missed,
    skipOverlap: stored.skip_overlap,
    isDeclared: stored.is_declared,
    isPaused: stored.is_paused,
    lastAt: time(stored.last_ms),
    nextAt: time(stored.next_ms),
  };
}
