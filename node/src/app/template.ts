// Passes the options of an App's tasks to the core, which owns their rules.

import * as argument from "../argument";
import { type NativeTemplate, type NativeTemplates, native } from "../native";
import type { Connection } from "./connection";
import { type CallOptions, type JobOptions, toTable } from "./options";

/** A task with the options of its jobs. */
export interface Template {
  readonly name: string;
  readonly connection: Connection;
  readonly app: NativeTemplates;
  readonly native: NativeTemplate;
  /** The options as they were given, with their functions and jobs. */
  readonly options: CallOptions<never>;
}

/** The template of each task, by its `submit` method, which every copy of the task shares. */
export const templates = new WeakMap<object, Template>();

/** Calls a method of the core that checks a definition. `prefix` precedes its error. */
export function checked<Result>(prefix: string, call: () => Result): Result {
  try {
    return call();
  } catch (error) {
    throw argument.invalid(prefix + argument.reason(error));
  }
}

/** Calls `receive` with the JSON form of `options`, and the task of their `onFailure`. */
export function passOptions<Result>(
  subject: string,
  options: Pick<JobOptions, "onFailure">,
  receive: (options: string, handler?: NativeTemplate) => Result,
): Result {
  const table = toTable(subject, options);
  return checked(`${subject}.`, () => receive(table, handlerOf(options)?.native));
}

/** Returns the templates of an App whose tasks have these defaults. */
export function newTemplates(subject: string, defaults: JobOptions): NativeTemplates {
  return passOptions(subject, defaults, (...args) => new native.NativeTemplates(...args));
}

/** Rejects a task of `onFailure` that belongs to another queue, which a test can still change. */
export function checkHandler({ name, connection, options }: Template): void {
  if (handlerOf(options)?.connection.hasSameQueue(connection) !== false) return;
  throw argument.invalid(`task ${JSON.stringify(name)}: onFailure is a task of another App`);
}

/** Calls the options that `functions` names with the arguments of a call. */
export function computeKeys(
  { name, options }: Template,
  functions: readonly string[],
  args: readonly unknown[],
): string[] {
  return functions.map((option) => {
    const key = (options as Record<string, (...args: unknown[]) => unknown>)[option]?.(...args);
    const subject = `the result of the ${option} function of task ${JSON.stringify(name)}`;
    if (option !== "needs") return argument.text(subject, key);
    // A function that returns nothing must not let every worker take the job.
    return JSON.stringify(argument.texts(subject, key ?? null));
  });
}

function handlerOf({ onFailure }: Pick<JobOptions, "onFailure">): Template | undefined {
  return onFailure && typeof onFailure !== "string" ? templates.get(onFailure.submit) : undefined;
}
