// The definition of a schedule, and the record that describes a stored one.

import * as argument from "../argument";
import type { WaitOptions } from "../recipes/hold";
import { MISSED_TIMES_VALUES, type MissedTimes } from "../vocabulary";
import { toArguments } from "./info";
import { roundUp } from "./options";
import type { Conversions } from "./serializer";
import { computeKeys, type Template } from "./template";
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

/** @internal The options of a schedule, apart from its name. */
export const SCHEDULE_NAMES = { cron: 1, zone: 1, everyMs: 1, missed: 1, skipOverlap: 1, args: 1 };
const NAMES = { name: 1, ...SCHEDULE_NAMES };

/** @internal Checks the types of a schedule of a task, and returns its form for the core. */
export function toSchedule(
  template: Template,
  schedule: ScheduleTiming & { readonly args?: readonly unknown[] | undefined },
  conversions: Conversions,
): object {
  const subject = `task ${JSON.stringify(template.name)}: schedule`;
  const given = argument.options(subject, schedule, NAMES);
  const { name = template.name, cron, zone = "", missed = "once", skipOverlap = false } = given;
  const everyMs = roundUp(given.everyMs);
  argument.member(`${subject}.missed`, missed, MISSED_TIMES_VALUES);
  const args = argument.list(`${subject}.args`, given.args ?? []);
  return {
    name: argument.text(`${subject}.name`, name),
    cron: cron === undefined ? cron : argument.text(`${subject}.cron`, cron),
    zone: argument.text(`${subject}.zone`, zone),
    every_ms:
      everyMs === undefined ? everyMs : Number(argument.int64(`${subject}.everyMs`, everyMs)),
    missed,
    skip_overlap: argument.bool(`${subject}.skipOverlap`, skipOverlap),
    payload: encodeCall(template.name, args, conversions),
    keys: computeKeys(template, template.native.scheduledFunctions(), args),
  };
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
