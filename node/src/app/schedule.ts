// The schedules that are declared beside a task.

import * as argument from "../argument";
import { MISSED_TIMES_VALUES, type MissedTimes } from "../vocabulary";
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

/** @internal A schedule in the JSON form that the core and `pinfold work` accept. */
export interface Declaration {
  readonly name: string;
  readonly [field: string]: unknown;
}

const NAMES = { name: 1, cron: 1, zone: 1, everyMs: 1, missed: 1, skipOverlap: 1, args: 1 };

/** @internal Validates a schedule of `task`. The core checks its timing when a worker starts. */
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
  if (isCron) argument.text(`${subject}.cron`, cron);
  else if (argument.int64(`${subject}.everyMs`, everyMs) <= 0n) {
    throw argument.invalid(`${subject}.everyMs must be positive, not ${everyMs}`);
  }
  argument.member(`${subject}.missed`, missed, MISSED_TIMES_VALUES);
  const args = argument.list(`${subject}.args`, given.args ?? []) as Args;
  // These options describe a single submission, so they do not apply to scheduled jobs.
  const { key: _key, keyUntil: _until, replace: _replace, ...timed } = options;
  const { delayMs: _delay, notBeforeMs: _notBefore, ...recurring } = timed;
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
