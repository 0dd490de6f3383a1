// What a task contributes to each of its jobs, including the jobs that `onFailure` submits.

import * as argument from "../argument";
import type { Connection } from "./connection";
import { type CallOptions, toSubmitOptions, toTableNames } from "./options";

/** A task with the options of its jobs. */
export interface Template {
  readonly name: string;
  readonly connection: Connection;
  readonly options: CallOptions<never>;
  readonly submitsOnce: boolean;
  /** Returns the task that the App defines under a name. */
  readonly lookUp: (name: string) => Template | undefined;
}

/** The template of each task, by its `submit` method, which every copy of the task shares. */
export const templates = new WeakMap<object, Template>();

/** Returns the task of `onFailure` if it is known. Throws if its options cannot be stored. */
export function failureHandler({ name, options, lookUp }: Template): Template | undefined {
  const { onFailure } = options;
  if (onFailure === undefined) return undefined;
  const handler =
    typeof onFailure === "string" ? lookUp(onFailure) : templates.get(onFailure.submit);
  for (const option of ["key", "limitKey"] as const) {
    if (typeof handler?.options[option] !== "function") continue;
    throw argument.invalid(
      `task ${JSON.stringify(name)}: onFailure has a ${option} function, which cannot be called ` +
        `when the job fails; pass ${handler.name}.options({ ${option}: "..." }) instead`,
    );
  }
  return handler;
}

/**
 * Returns the options that only an App's jobs have, under the names that the core accepts. Returns
 * undefined if the jobs have none. Throws if the task of `onFailure` cannot be submitted.
 */
export function appOptions(template: Template, callers: Template[] = []): object | undefined {
  const [{ connection, submitsOnce }, handler] = [template, failureHandler(template)];
  // A task may be its own handler, or that of its handler.
  if (!handler || callers.includes(handler)) return submitsOnce ? { submit_once: true } : undefined;
  if (!handler.connection.hasSameQueue(connection)) {
    throw argument.invalid(
      `task ${JSON.stringify(template.name)}: onFailure is a task of another App`,
    );
  }
  const { signal: _forCaller, ...stored } = handler.options as CallOptions<[]>;
  const own = toTableNames(toSubmitOptions(handler.name, stored, []));
  const nested = appOptions(handler, [...callers, handler]);
  return { submit_once: submitsOnce, on_failure_options: { ...own, ...nested } };
}
