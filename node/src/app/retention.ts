// How long an App keeps its finished jobs, and how many.

import * as argument from "../argument";
import { native } from "../native";
import { checked } from "./template";

/** The options of an App that limit its finished jobs. */
export interface RetentionOptions {
  /** How long results are kept, in milliseconds. 0 keeps them forever. Default: one day. */
  readonly keepResultsMs?: number | undefined;
  /** How long failed and cancelled jobs are kept, in milliseconds. Default: 0, or forever. */
  readonly keepFailedMs?: number | undefined;
  /** The number of results above which the oldest are deleted. Default: 0, or no limit. */
  readonly maxResults?: number | undefined;
  /** The number of outbox receipts above which the oldest are removed early. Default: 200,000. */
  readonly maxReceipts?: number | undefined;
}

/** @internal The limits that an App's masters enforce, by their names in the core. */
export interface Retention {
  readonly keep_results_ms: number;
  readonly keep_failed_ms: number;
  readonly max_results: number;
  readonly max_receipts: number;
}

/**
 * @internal Checks the options of an App. Returns its limits, and the periods that the workers must
 * keep jobs for if the App has set any.
 */
export function checkRetention(options: RetentionOptions): [Retention, number[] | undefined] {
  const convert = (
    name: keyof RetentionOptions,
    check: typeof argument.uint32 | typeof argument.int64,
  ) => (options[name] === undefined ? undefined : Number(check(`options.${name}`, options[name])));
  const given = JSON.stringify({
    keep_results_ms: convert("keepResultsMs", argument.int64),
    keep_failed_ms: convert("keepFailedMs", argument.int64),
    max_results: convert("maxResults", argument.uint32),
    max_receipts: convert("maxReceipts", argument.uint32),
  });
  const { expected, ...limits } = JSON.parse(
    checked("options.", () => native.NativeTemplates.retention(given)),
  );
  return [limits, expected ?? undefined];
}
