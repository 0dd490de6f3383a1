import type { DataLike } from "../../argument";
import * as argument from "../../argument";
import type { Client } from "../../client";
import { Inbox, SIGNAL } from "../../inbox";
import * as record from "../../record";
import {
  type MissedTimes,
  type Schedule,
  SUBMIT_OPTIONS,
  type SubmitOptions,
} from "../../vocabulary";
import type { WaitOptions } from "../hold";
import { submitOptions } from "./queue";

/**
 * Options for `Schedules.add`. Set either `cron` or `everyMs` to specify when tasks are due. The
 * inherited options apply to each task that the schedule submits.
 */
export interface ScheduleOptions
  extends Omit<SubmitOptions, "delayMs" | "notBeforeMs" | "key">,
    WaitOptions {
  /**
   * A cron expression with five fields (minute, hour, day of month, month and day of week), or one
   * of `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly`.
   */
  readonly cron?: string | undefined;
  /** The time zone for `cron`, such as `Europe/Berlin`. Default: UTC. */
  readonly zone?: string | undefined;
  /** The interval between tasks, in milliseconds. Must be at least 100. */
  readonly everyMs?: bigint | number | undefined;
  /** The policy for runs that were missed because no master was available. Default: `once`. */
  readonly missed?: MissedTimes | undefined;
  /**
   * Whether to skip a run while the task of the previous run is waiting, running or waiting for a
   * retry. Default: `false`.
   */
  readonly skipOverlap?: boolean | undefined;
}

const TIMING_NAMES = { cron: 1, zone: 1, everyMs: 1, missed: 1, skipOverlap: 1 };
const OPTION_NAMES = { ...TIMING_NAMES, ...SUBMIT_OPTIONS, ...SIGNAL };

/**
 * The recurring schedules of a task queue. The leading `Master` submits exactly one task each time
 * a schedule is due.
 */
export class Schedules {
  readonly #inbox: Inbox;
  readonly #root: string;

  /** Creates a handle for the schedules of the task queue at `root`. */
  constructor(client: Client, root: string) {
    this.#inbox = Inbox.of(client);
    this.#root = root;
  }

  /**
   * Adds a schedule whose tasks have the given `payload`, which can be up to 500,000 bytes.
   *
   * Adding an identical schedule again has no effect, so a program can call this method every time
   * it starts. If a schedule with the same name has a different definition, this method replaces
   * that schedule.
   */
  add(schedule: string, payload: DataLike, options: ScheduleOptions): Promise<void> {
    const args = (given: Partial<ScheduleOptions>): unknown[] => {
      const { cron = "", zone = "", everyMs = 0, missed, skipOverlap = false, ...rest } = given;
      argument.bool("options.skipOverlap", skipOverlap);
      return [
        ...this.#scheduleArgs(schedule),
        argument.bytes("payload", payload),
        argument.text("options.cron", cron),
        argument.text("options.zone", zone),
        argument.int64("options.everyMs", everyMs),
        missed,
        ...submitOptions(rest),
      ];
    };
    const name = options?.skipOverlap ? "schedule_add_skip_overlap" : "schedule_add";
    return this.#inbox.recipe(name, args, record.done, options, OPTION_NAMES);
  }

  /** Resolves to all schedules, sorted by name. */
  list(options?: WaitOptions): Promise<Schedule[]> {
    const args = (): unknown[] => [argument.text("root", this.#root)];
    return this.#inbox.recipe("schedule_list", args, record.schedules, options, SIGNAL);
  }

  /**
   * Removes a schedule and resolves to `true` if it existed. Tasks that were already submitted are
   * not affected.
   */
  remove(schedule: string, options?: WaitOptions): Promise<boolean> {
    const args = (): unknown[] => this.#scheduleArgs(schedule);
    return this.#inbox.recipe("schedule_remove", args, record.truth, options, SIGNAL);
  }

  /**
   * Pauses a schedule, so that it submits no tasks until it is resumed. Rejects with `NO_NODE` if
   * the schedule does not exist.
   */
  pause(schedule: string, options?: WaitOptions): Promise<void> {
    const args = (): unknown[] => this.#scheduleArgs(schedule);
    return this.#inbox.recipe("schedule_pause", args, record.done, options, SIGNAL);
  }

  /**
   * Resumes a paused schedule. Runs that were due during the pause are skipped. Rejects with
   * `NO_NODE` if the schedule does not exist.
   */
  resume(schedule: string, options?: WaitOptions): Promise<void> {
    const args = (): unknown[] => this.#scheduleArgs(schedule);
    return this.#inbox.recipe("schedule_resume", args, record.done, options, SIGNAL);
  }

  /**
   * Submits the schedule's task immediately, in addition to the regular runs, and resolves to the
   * task's ID. Rejects with `NO_NODE` if the schedule does not exist.
   */
  run(schedule: string, options?: WaitOptions): Promise<string> {
    const args = (): unknown[] => this.#scheduleArgs(schedule);
    return this.#inbox.recipe("schedule_run", args, record.task, options, SIGNAL);
  }

  #scheduleArgs(schedule: string): unknown[] {
    return [argument.text("root", this.#root), argument.text("schedule", schedule)];
  }
}
