// The hooks of an App: lifespans, middleware and functions that see each submission.

import { types } from "node:util";
import * as argument from "../argument";
import { PinfoldError } from "../error";
import { native } from "../native";
import type { TaskAttempt } from "./current";

/**
 * Prepares a worker process. If it returns a function, or a promise of one, that function runs
 * when the worker stops.
 */
export type Lifespan = () => unknown;

/**
 * Runs around one attempt. It must call `next` once, which resolves to the handler's result or
 * rejects with its error. `task.args` has the handler's arguments.
 */
export type Middleware = (task: TaskAttempt, next: () => Promise<unknown>) => unknown;

/**
 * Runs in the caller before a job of the task `name` is stored, and may change `metadata`. An entry
 * that it sets to `undefined` is left out.
 *
 * If it returns a function, that function is called when the submit has ended: with the error if
 * it has failed, and otherwise without an argument.
 */
export type SubmitHook = (name: string, metadata: Record<string, string | undefined>) => void;

/** @internal The function that a `SubmitHook` has returned. */
export type SubmitListener = (...error: [unknown?]) => unknown;

/** @internal Ends the start of the lifespans, because the worker has to stop. */
export class StoppedError extends Error {}

/** @internal Returns the argument for `Hooks.enterLifespans`, and a function that rejects it. */
export function stopper(): [stopped: Promise<never>, stop: () => void] {
  let stop = (): void => {};
  const stopped = new Promise<never>((_, reject) => {
    stop = () => reject(new StoppedError("the worker is stopping"));
  });
  return [handled(stopped), stop];
}

/** @internal The hooks of one App, each kind in the order of registration. */
export class Hooks {
  readonly lifespans: Lifespan[] = [];
  readonly middleware: Middleware[] = [];
  readonly onSubmit: SubmitHook[] = [];

  addLifespan(lifespan: Lifespan): void {
    this.lifespans.push(checked("a lifespan", lifespan));
  }

  addMiddleware(middleware: Middleware): void {
    this.middleware.push(checked("a middleware", middleware));
  }

  addOnSubmit(hook: SubmitHook): void {
    this.onSubmit.push(checked("an onSubmit hook", hook));
  }

  /** Runs `submit`, and reports its end to the listeners that it has collected. */
  reportSubmit<Result>(submit: (listeners: SubmitListener[]) => Promise<Result>): Promise<Result> {
    const listeners: SubmitListener[] = [];
    const report = (...error: [unknown?]): void => {
      for (const listener of listeners) {
        // The job may exist, so a listener must not make the submit fail.
        (async () => listener(...error))().catch((thrown: unknown) =>
          console.error("pinfold: the function that an onSubmit hook returned has failed:", thrown),
        );
      }
    };
    const reported = async (): Promise<Result> => {
      try {
        const result = await submit(listeners);
        report();
        return result;
      } catch (error) {
        report(error);
        throw error;
      }
    };
    return this.onSubmit.length === 0 ? submit(listeners) : reported();
  }

  /**
   * Returns the metadata of a new job, as the `onSubmit` hooks have changed it. Adds the functions
   * that they return to `listeners`.
   */
  metadataOf(
    task: string,
    given: Readonly<Record<string, string>> | undefined,
    listeners: SubmitListener[],
  ): Record<string, string> {
    const metadata: Record<string, string> = { ...given };
    for (const hook of this.onSubmit) {
      const returned: unknown = hook(task, metadata);
      if (returned instanceof Promise) {
        returned.catch(() => {});
        throw argument.invalid(`${describe("onSubmit hook", hook)} must not be asynchronous`);
      }
      if (typeof returned === "function") listeners.push(returned as SubmitListener);
      for (const name in metadata) if (metadata[name] === undefined) delete metadata[name];
    }
    // Invalid metadata in one call of `submitMany` must keep the other calls from being sent.
    checkMetadata(metadata);
    return metadata;
  }

  /**
   * Runs the lifespans, and resolves to a function that cleans up in reverse order and never
   * rejects. If a lifespan fails, or `stopped` rejects before it has started, the earlier ones are
   * cleaned up.
   */
  async enterLifespans(stopped = new Promise<never>(() => {})): Promise<() => Promise<void>> {
    const steps: [Lifespan, () => unknown][] = [];
    const leave = async (): Promise<void> => {
      for (const [lifespan, cleanUp] of steps.splice(0).reverse()) {
        try {
          await cleanUp();
        } catch (error) {
          console.error(
            `pinfold: the clean-up of ${describe("lifespan", lifespan)} failed:`,
            error,
          );
        }
      }
    };
    try {
      for (const lifespan of this.lifespans) {
        const cleanUp = await Promise.race([stopped, lifespan()]);
        if (typeof cleanUp === "function") steps.push([lifespan, () => cleanUp()]);
      }
    } catch (error) {
      await leave();
      throw error;
    }
    return leave;
  }

  /**
   * Runs `handler` inside the middleware from `index` on. A middleware can fail the attempt, but it
   * can neither replace the result nor suppress an error.
   */
  async around<Result>(
    task: TaskAttempt,
    handler: () => Promise<Result>,
    index = 0,
  ): Promise<Result> {
    const middleware = this.middleware[index];
    if (!middleware) return handler();
    const miscounted = (problem: string): PinfoldError => {
      const subject = describe("middleware", middleware);
      return new PinfoldError("INVALID_STATE", `${subject} ${problem}, but must call it once`);
    };
    let inner: Promise<Result> | undefined;
    let misuse: PinfoldError | undefined;
    let hasReturned = false;
    const next = (): Promise<Result> => {
      if (inner || hasReturned) {
        misuse ??= miscounted(`called next() ${hasReturned ? "after it returned" : "twice"}`);
        return handled(Promise.reject(misuse));
      }
      inner = handled(this.around(task, handler, index + 1));
      return inner;
    };
    try {
      await middleware(task, next);
    } finally {
      hasReturned = true;
      // The attempt must not end while its handler runs, even if the middleware has not waited.
      await inner?.catch(() => {});
    }
    if (misuse) throw misuse;
    if (!inner) throw miscounted("returned without calling next()");
    return inner;
  }
}

/** Checks the metadata of a job as a submission does. */
function checkMetadata(metadata: Readonly<Record<string, string>> | undefined): void {
  const error = native.checkMetadata(argument.properties("metadata", metadata));
  if (error) throw PinfoldError.fromNative(error);
}

function checked<Hook extends (...args: never[]) => unknown>(kind: string, hook: Hook): Hook {
  argument.listener(kind, hook ?? null);
  // Calling a generator function would silently run none of its code.
  if (types.isGeneratorFunction(hook)) throw argument.invalid(`${kind} must not be a generator`);
  return hook;
}

/** Keeps a rejection from counting as unhandled, because `Hooks.around` reports it. */
function handled<Value>(promise: Promise<Value>): Promise<Value> {
  promise.catch(() => {});
  return promise;
}

function describe(kind: string, { name }: { readonly name: string }): string {
  return name ? `${kind} ${name}` : `an unnamed ${kind}`;
}
