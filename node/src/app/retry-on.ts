// The task option `retryOn`, which selects the errors that lead to another attempt.

import { types } from "node:util";
import * as argument from "../argument";
import { FatalError, GiveBackError, MAX_CAUSE_DEPTH, RetryError } from "../recipes/tasks/failure";

type ErrorClass = abstract new (...args: never[]) => unknown;

/** Error classes, or a function that receives a thrown value and returns whether to retry. */
// biome-ignore lint/suspicious/noExplicitAny: a function may read `error.code` without a cast
export type RetryOn = ErrorClass | readonly ErrorClass[] | ((error: any) => unknown);

/** @internal */
export type Predicate = (error: unknown) => unknown;

/** @internal Checks the value of the option. `subject` identifies it in errors. */
export function toPredicate(subject: string, value: unknown): Predicate | undefined {
  if (value === undefined) return undefined;
  // `instanceof Error` would not recognize the error classes of another realm.
  if (typeof value === "function" && !("message" in Object(value.prototype))) {
    if (!types.isAsyncFunction(value)) return value as Predicate;
    throw argument.invalid(`${subject} must not be asynchronous`);
  }
  const classes: unknown[] = [value].flat();
  if (!classes.every((it): it is ErrorClass => typeof it === "function" && !!it.prototype)) {
    throw argument.invalid(`${subject} must be an array of error classes, or a function`);
  }
  return (error) => classes.some((it) => error instanceof it);
}

/**
 * @internal Returns the thrown values that `retryOn` does not accept. An `AggregateError` is
 * retried if all of its errors are, or if `retryOn` accepts the `AggregateError` itself.
 */
export function findUnlisted(
  retryOn: Predicate,
  thrown: unknown,
  depth = MAX_CAUSE_DEPTH,
): unknown[] {
  if ([FatalError, GiveBackError, RetryError].some((it) => thrown instanceof it)) return [];
  const members = thrown instanceof AggregateError && depth > 0 ? thrown.errors : [];
  const unlisted =
    members.length > 0 ? members.flatMap((it) => findUnlisted(retryOn, it, depth - 1)) : [thrown];
  try {
    return unlisted.length === 0 || retryOn(thrown) ? [] : unlisted;
  } catch (error) {
    // The attempt must still be settled, with the handler's own error.
    console.error("pinfold: the retryOn function failed, so the job is not retried:", error);
    return unlisted;
  }
}
