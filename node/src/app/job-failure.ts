// The description of a failed job that another job receives.

import type { DeadLetter } from "../vocabulary";

/** @internal The name under which a value stores a `JobFailure`. */
export const FAILURE_TYPE = "pinfold.JobFailure";

/**
 * Describes a job that has failed or was cancelled. `Job.outcome` arrives as an instance of this
 * class, and the task of `onFailure` receives a plain object with the same fields.
 */
export class JobFailure {
  /** The ID of the job that has failed. */
  readonly id: string;
  /** The name of its task. */
  readonly name: string;
  readonly cause: DeadLetter["cause"];
  /** The reason for the failure, such as `TypeError: x is not a function`. */
  readonly reason: string;
  /** The number of attempts. */
  readonly attempts: number;
  /** The name of the exception's class, or an empty string if there was no exception. */
  readonly errorType?: string;

  /** Creates a failure, for example to call a task directly in a test. */
  constructor({ id, name, cause, reason, attempts, errorType = "" }: JobFailure) {
    this.id = id;
    this.name = name;
    this.cause = cause;
    this.reason = reason;
    this.attempts = attempts;
    this.errorType = errorType;
  }
}

/** @internal Returns the stored form of a failure, which all languages share. */
export function encodeFailure({ errorType, ...others }: JobFailure): object {
  return { ...others, error_type: errorType };
}

/** @internal */
export function decodeFailure(data: unknown): JobFailure {
  const fields = Object(data) as JobFailure & { error_type?: string };
  return new JobFailure({ ...fields, errorType: fields.error_type ?? "" });
}
