// How long an App keeps its finished jobs, and how many.

import * as argument from "../argument";

/** The options of an App that limit its finished jobs. */
export interface RetentionOptions {
  /** How long results are kept, in milliseconds. 0 keeps them forever. Default: one day. */
  readonly keepResultsMs?: number | undefined;
  /** How long failed and cancelled jobs are kept, in milliseconds. Default: 0, or forever. */
  readonly keepFailedMs?: number | undefined;
  /** The number of results above which the oldest are deleted. Default: 0, or no limit. */
  readonly maxResults?: number | undefined;
}

/** @internal The limits that an App's masters enforce. 0 means no limit. */
export interface Retention {
  readonly keepResultsMs: number;
  readonly keepFailedMs: number;
  readonly maxResults: number;
}

const DAY_MS = 86_400_000;

/** @internal Checks the options of an App, and applies the defaults. */
export function checkRetention(options: RetentionOptions): Retention {
  const { keepResultsMs = DAY_MS, keepFailedMs = 0, maxResults = 0 } = options;
  return {
    keepResultsMs: period("options.keepResultsMs", keepResultsMs),
    keepFailedMs: period("options.keepFailedMs", keepFailedMs),
    maxResults: argument.uint32("options.maxResults", maxResults),
  };
}

/** @internal Returns the periods that the workers must keep jobs for, if the App has set any. */
export function expectedPeriods(options: RetentionOptions): readonly bigint[] | undefined {
  const periods = [options.keepResultsMs, options.keepFailedMs];
  // No master keeps a job for less than 1 ms.
  return periods.some((ms) => ms !== undefined) ? periods.map((ms) => BigInt(ms ?? 1)) : undefined;
}

function period(name: string, value: unknown): number {
  if (argument.int64(name, value) < 0n) throw argument.invalid(`${name} must not be negative`);
  return Number(value);
}

/** @internal Checks the job option `keepResultMs`, and converts it to that of a `TaskQueue`. */
export function toKeepResultMs(name: string, value: unknown): number | undefined {
  if (value === undefined) return undefined;
  if (value === false) return 1;
  if (value === Number.POSITIVE_INFINITY) return Number.MAX_SAFE_INTEGER;
  // The App's `keepResultsMs: 0` means forever, so 0 could be meant either way.
  if (period(name, value) > 0) return Number(value);
  throw argument.invalid(`${name} must not be 0; use false for no result, or Infinity to keep it`);
}
