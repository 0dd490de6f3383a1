// The checks that the core applies to the options of a job, for the test modes, which bypass it.

import * as argument from "../../argument";
import type { SubmitOptions } from "../../vocabulary";
import { checkMetadata } from "../hooks";

const MAX_KEY_BYTES = 255;
const MAX_NEEDS_BYTES = 2_048;
const MAX_PERIOD_MS = 366 * 24 * 60 * 60 * 1_000;

/** @internal Throws INVALID_ARGUMENT for options that a real submission rejects. */
export function checkSubmitOptions(options: SubmitOptions): void {
  checkMetadata(options.metadata);
  const problem = describeValues(options) ?? describeLimit(options);
  if (problem)
    throw argument.invalid(`cannot submit task ${JSON.stringify(options.name)}: ${problem}`);
}

function describeValues(options: SubmitOptions): string | undefined {
  const { backoffFactor = 1, needs = [] } = options;
  for (const [name, value] of Object.entries(options)) {
    if (name.endsWith("Ms") && Number(value) < 0)
      return `${name} is ${value}, but must not be negative`;
  }
  if (!(backoffFactor >= 1 && Number.isFinite(backoffFactor))) {
    return `backoffFactor is ${backoffFactor}, but must be finite and at least 1`;
  }
  for (const name of ["name", "key", "limitKey"] as const) {
    const bytes = Buffer.byteLength(options[name] ?? "");
    if (bytes > MAX_KEY_BYTES)
      return `${name} has ${bytes} bytes, but must have 1 to ${MAX_KEY_BYTES}`;
  }
  const bytes = Buffer.byteLength(needs.join(""));
  if (bytes <= MAX_NEEDS_BYTES && !needs.includes("")) return undefined;
  return `needs has ${bytes} bytes; the limit is ${MAX_NEEDS_BYTES}, and no entry may be empty`;
}

function describeLimit(options: SubmitOptions): string | undefined {
  const { limitKey, maxRunning, maxStarts, periodMs = 0 } = options;
  if (!maxStarts !== !periodMs) return "maxStarts and periodMs must be set together";
  if (limitKey && !maxRunning && !maxStarts) return "limitKey needs maxRunning or maxStarts";
  if (periodMs <= MAX_PERIOD_MS) return undefined;
  return `periodMs is ${periodMs}, but must be at most ${MAX_PERIOD_MS} (366 days)`;
}
