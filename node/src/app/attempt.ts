// Runs one attempt of a task. The in-process worker and the child of `pinfold work` share this
// code, so that a task has the same outcome in both.

import { inspect } from "node:util";
import * as argument from "../argument";
import { type Ending, endingOf, errorType, failed, isError } from "../recipes/tasks/failure";
import { type Attempt, hasSeenAbort, runAs, type TaskAttempt } from "./current";
import type { Definition } from "./definition";
import type { Hooks } from "./hooks";
import { checkOrigin } from "./job";
import { withReceipts } from "./once";
import { sourceOf } from "./output";
import { findUnlisted } from "./retry-on";
import { decodeCall, encodeValue, MAX_PAYLOAD_BYTES } from "./values";

/** How an attempt ended, with the fields of the frame that reports it to `pinfold work`. */
export type AttemptOutcome = { readonly type: "done"; readonly result: string } | Ending;

/** Decodes the payload, calls the handler and encodes its result. Never rejects. */
export async function runAttempt(
  definition: Definition,
  hooks: Hooks,
  payload: string,
  attempt: Attempt,
  publish: (progress: Buffer) => void,
): Promise<AttemptOutcome> {
  let args: unknown[];
  try {
    args = decodeCall(definition.subject, payload, definition.conversions);
    if (typeof attempt.failureType === "string") {
      args = definition.failureArguments({ ...Object(args[0]), errorType: attempt.failureType });
    }
    definition.checkCount(args);
  } catch (error) {
    // Another worker may run a version of the task that fits, unless the payload is not JSON.
    const isJson = !(error instanceof Error && error.cause instanceof SyntaxError);
    return isJson ? { ...fatal(error), declined: true } : fatal(error);
  }
  const { handler, retryOn } = definition;
  let outcome: AttemptOutcome = { type: "give_back" };
  let invalid: { readonly error: unknown } | undefined;
  const hasMiddleware = hooks.middleware.length > 0;
  const call = async (): Promise<unknown> => {
    // A middleware may have waited, for example for a connection, until the attempt was over.
    if (hasMiddleware) attempt.source.signal.throwIfAborted();
    // A thenable, such as a query builder, starts its work in `then`, which needs the context too.
    const result = await handler(...args);
    // Middleware must see an invalid result as a failure, for example to roll a transaction back.
    try {
      outcome = outcomeOf(definition, result);
    } catch (error) {
      invalid = { error };
      throw error;
    }
    if (outcome.type === "forward") await sourceOf(result)?.job.checkTask(undefined);
    return result;
  };
  const run = hasMiddleware ? (task: TaskAttempt) => hooks.around(task, call) : call;
  const runOnce = (task: TaskAttempt): Promise<unknown> =>
    withReceipts(task, definition.connection, () => run(task));
  try {
    let current: TaskAttempt | undefined;
    await runAs(attempt, args, publish, (task) => {
      current = task;
      return definition.submitsOnce || attempt.submitOnce ? runOnce(task) : run(task);
    });
    // A handler that has seen the abort may have left work undone.
    return current && hasSeenAbort(current) ? { type: "give_back" } : outcome;
  } catch (error) {
    if (invalid) return fatal(invalid.error);
    // The reason for an abort decides, not the error with which the handler stops.
    if (!retryOn || attempt.source.signal.aborted) return endingOf(error, describeThrown);
    return endingOf(error, describeThrown, (thrown) => findUnlisted(retryOn, thrown));
  }
}

/** Returns the outcome of a handler that has returned `result`. Throws if that is invalid. */
function outcomeOf(definition: Definition, result: unknown): AttemptOutcome {
  const { conversions, connection } = definition;
  const subject = `the result of ${definition.subject}`;
  const { job, kind } = sourceOf(result) ?? {};
  if (job && kind === "output") {
    checkOrigin(subject, job, connection);
    return { type: "forward", task: job.id, reason: job.id };
  }
  const encoded = encodeValue(subject, result, conversions);
  const bytes = Buffer.byteLength(encoded);
  if (bytes <= MAX_PAYLOAD_BYTES) return { type: "done", result: encoded };
  throw argument.invalid(`${subject} has ${bytes} bytes, the limit is ${MAX_PAYLOAD_BYTES}`);
}

/** Describes a thrown value as Node does in the first line of a stack trace. */
export function describeThrown(thrown: unknown): string {
  if (typeof thrown === "string") return thrown.toWellFormed();
  if (isError(thrown)) {
    return String(thrown)
      .replace(/^Error\b/, () => errorType(thrown))
      .toWellFormed();
  }
  // Other properties are left out, because they may contain secrets.
  const { message } = Object(thrown) as { message?: unknown };
  if (typeof message === "string") return message.toWellFormed();
  const shown = typeof thrown === "object" && thrown !== null ? "an object" : inspect(thrown);
  return `the handler threw ${shown} instead of an Error`;
}

/** Returns the failure for invalid JSON, which another attempt would only repeat. */
function fatal(error: unknown): Ending {
  return failed(argument.reason(error), false);
}
