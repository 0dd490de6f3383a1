// Runs one attempt of a job. The in-process worker, the child of `pinfold work` and the eager mode
// share this code, so that a job has the same outcome in all three.

import { inspect } from "node:util";
import * as argument from "../argument";
import { type Ending, endingOf, errorType, failed, isError } from "../recipes/tasks/failure";
import type { Start } from "../start";
import { type SignalSource, TaskScope } from "./current";
import type { Definition } from "./definition";
import type { Hooks } from "./hooks";
import { withReceipts } from "./once";
import { sourceOf } from "./output";
import { findUnlisted } from "./retry-on";
import { decodeCall, decodePayload, encodeValue, MAX_PAYLOAD_BYTES } from "./values";

/** How an attempt ended: with a result in JSON, or without one. */
export type AttemptOutcome = string | Ending;

/** The outcome that returns a job to the queue without using an attempt. */
export const GIVE_BACK: Ending = { type: "give_back", may_restart: true };

/** The outcome of a handler that has stopped on request. It fails a job with only one attempt. */
const STOPPED: Ending = { type: "give_back", may_restart: false };

/** The class that `await` uses. An application may have replaced the global `Promise`. */
const NativePromise = (async () => {})().constructor as PromiseConstructor;

/**
 * Decodes the payload, calls the handler and encodes its result. Calls `finish` once, outside the
 * task's context, and possibly before it returns.
 *
 * The outcome is not a promise, because with `AsyncLocalStorage`, each promise runs Node's hooks.
 */
export function runAttempt(
  definition: Definition,
  hooks: Hooks,
  start: Start,
  source: SignalSource,
  publish: (progress: Buffer) => void,
  finish: (outcome: AttemptOutcome) => void,
): void {
  let text: string | undefined;
  let args: unknown[];
  try {
    text = decodePayload(definition.subject, start.payload);
    args = decodeCall(definition.subject, text, definition.conversions);
    if (typeof start.failure_type === "string") {
      const { error_type: _, ...failure } = Object(args[0]);
      args = definition.failureArguments({ ...failure, errorType: start.failure_type });
    }
    definition.checkCount(args);
  } catch (error) {
    // Another worker may run a version of the task that fits, unless the payload is not JSON.
    const isJson =
      text !== undefined && !(error instanceof Error && error.cause instanceof SyntaxError);
    finish(isJson ? { ...fatal(error), declined: true } : fatal(error));
    return;
  }
  new Call(definition, new TaskScope(start, args, source, publish)).start(hooks, finish);
}

/** One call of a handler. Its private methods run in the task's context. */
class Call {
  readonly #definition: Definition;
  readonly #scope: TaskScope;
  #outcome: AttemptOutcome = GIVE_BACK;
  /** The failure of a handler whose result cannot be stored. */
  #invalid: Ending | undefined;

  constructor(definition: Definition, scope: TaskScope) {
    this.#definition = definition;
    this.#scope = scope;
  }

  /** This is not an async function, which would add two promises to each attempt. */
  start(hooks: Hooks, finish: (outcome: AttemptOutcome) => void): void {
    const scope = this.#scope;
    const { connection, retryOn, submitsOnce } = this.#definition;
    const fail = (error: unknown): void =>
      finish(this.#invalid ?? failureOf(error, retryOn, scope.source));
    // A handler that has seen the abort may have left work undone.
    const succeed = (): void => finish(scope.hasSeenAbort ? stopped(this.#outcome) : this.#outcome);
    const accept = (result: unknown): void => {
      let checked: Promise<unknown> | undefined;
      try {
        checked = scope.run(() => this.#accept(result));
      } catch (error) {
        fail(error);
        return;
      }
      if (checked === undefined) succeed();
      else checked.then(succeed, fail);
    };

    try {
      if (submitsOnce || scope.start.submit_once) {
        const call = (): Promise<unknown> => this.#callInside(hooks);
        scope.run(() => withReceipts(scope.task, connection, call)).then(succeed, fail);
      } else if (hooks.middleware.length > 0) {
        scope.run(() => this.#callInside(hooks)).then(succeed, fail);
      } else {
        scope.run(() => this.#callHandler()).then(accept, fail);
      }
    } catch (error) {
      fail(error);
    }
  }

  /** Calls the handler inside the App's middleware, if there is any. */
  #callInside(hooks: Hooks): Promise<unknown> {
    const { source, task } = this.#scope;
    return hooks.around(task, async () => {
      // A middleware may have waited, for example for a connection, until the attempt was over.
      if (hooks.middleware.length > 0) source.signal.throwIfAborted();
      const result = await this.#callHandler();
      // Middleware must see an invalid result as a failure, for example to roll a transaction back.
      const checked = this.#accept(result);
      if (checked !== undefined) await checked;
      return result;
    });
  }

  #callHandler(): Promise<unknown> {
    const { handler } = this.#definition;
    // A thenable, such as a query builder, starts its work in `then`, which needs the context too.
    return NativePromise.resolve(handler(...this.#scope.args));
  }

  /** Records a result, or throws if it is invalid. Returns the check of a forwarded job. */
  #accept(result: unknown): Promise<unknown> | undefined {
    try {
      this.#outcome = outcomeOf(this.#definition, result);
    } catch (error) {
      this.#invalid = fatal(error);
      throw error;
    }
    if (typeof this.#outcome === "string") return undefined;
    return sourceOf(result)?.job.checkTask(undefined);
  }
}

/** Returns the outcome of a stopped handler. The core may have to cancel a returned output. */
function stopped(outcome: AttemptOutcome): Ending {
  const task = typeof outcome === "string" ? undefined : outcome.task;
  return task === undefined ? STOPPED : { ...STOPPED, task };
}

/** Returns the outcome of a handler or a middleware that has thrown `error`. */
function failureOf(error: unknown, retryOn: Definition["retryOn"], source: SignalSource): Ending {
  // The reason for an abort decides, not the error with which the handler stops.
  if (!retryOn || source.signal.aborted) return endingOf(error, describeThrown);
  return endingOf(error, describeThrown, (thrown) => findUnlisted(retryOn, thrown));
}

/** Returns the outcome of a handler that has returned `result`. Throws if that is invalid. */
function outcomeOf(definition: Definition, result: unknown): AttemptOutcome {
  const { conversions, connection } = definition;
  const subject = `the result of ${definition.subject}`;
  const { job, kind } = sourceOf(result) ?? {};
  if (job && kind === "output") {
    job.checkOrigin(subject, connection);
    return { type: "forward", task: job.id };
  }
  const encoded = encodeValue(subject, result, conversions);
  const bytes = Buffer.byteLength(encoded);
  if (bytes <= MAX_PAYLOAD_BYTES) return encoded;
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
  return `the handler threw ${shown} instead of an Error`.toWellFormed();
}

/** Returns the failure for invalid JSON, which another attempt would only repeat. */
function fatal(error: unknown): Ending {
  return failed(argument.reason(error), false);
}
