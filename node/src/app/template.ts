// The settings that a task gives to each of its jobs, including the jobs that `onFailure` submits.

import * as argument from "../argument";
import type { Connection } from "./connection";
import { type CallOptions, toSubmitOptions, toTableNames } from "./options";

/** A task with the options of its jobs. */
export interface Template {
  readonly name: string;
  readonly connection: Connection;
  readonly options: CallOptions<never>;
  readonly submitsOnce: boolean;
  /** Returns the task that the App defines under a name, or else one with its `taskDefaults`. */
  readonly lookUp: (name: string) => Template | undefined;
}

/** The template of each task, by its `submit` method, which every copy of the task shares. */
export const templates = new WeakMap<object, Template>();

/** The options that the job of `onFailure` cannot have, with those that depend on each. */
const UNUSABLE = {
  key: { loss: "its key", dependents: ["keyUntil", "replace"], remedy: '"..."' },
  limitKey: {
    loss: "its limits",
    dependents: ["maxRunning", "maxStarts", "periodMs"],
    remedy: '"..."',
  },
  after: { loss: "its option after", dependents: [], remedy: "[]" },
} as const;

type Unusable = keyof typeof UNUSABLE;

/** The warnings that each App has emitted. */
const warnings = new WeakMap<Connection, Set<string>>();

function findUnusable({ options }: Template): Unusable[] {
  const functions = (["key", "limitKey"] as const).filter(
    (it) => typeof options[it] === "function",
  );
  return options.after?.length ? [...functions, "after"] : functions;
}

/** Warns once. An error would break the programs of releases that ignored these options. */
function warnOfOmission({ name, connection }: Template, handler: Template): void {
  const unusable = findUnusable(handler);
  if (unusable.length === 0) return;
  const lost = unusable.map((it) => UNUSABLE[it].loss).join(" and ");
  const remedy = unusable.map((it) => `${it}: ${UNUSABLE[it].remedy}`).join(", ");
  const message =
    `task ${JSON.stringify(name)}: the onFailure task ${JSON.stringify(handler.name)} is ` +
    `submitted without ${lost}, because a failure can neither call a function nor wait for ` +
    `jobs; pass ${handler.name}.options({ ${remedy} }) as onFailure`;
  const emitted = warnings.get(connection) ?? new Set();
  if (!emitted.has(message)) process.emitWarning(message, "PinfoldWarning");
  warnings.set(connection, emitted.add(message));
}

/** Returns the task of `onFailure` if it is known. Warns if some of its options cannot apply. */
export function failureHandler(template: Template): Template | undefined {
  const { onFailure } = template.options;
  if (onFailure === undefined) return undefined;
  const handler =
    typeof onFailure === "string" ? template.lookUp(onFailure) : templates.get(onFailure.submit);
  if (handler) warnOfOmission(template, handler);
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
  const omitted = findUnusable(handler).flatMap((it) => [it, ...UNUSABLE[it].dependents]);
  const stored = { ...handler.options } as CallOptions<[]> & Record<string, unknown>;
  for (const option of ["signal", ...omitted] as string[]) delete stored[option];
  const own = toTableNames(toSubmitOptions(handler.name, stored, []));
  const nested = appOptions(handler, [...callers, handler]);
  return { submit_once: submitsOnce, on_failure_options: { ...own, ...nested } };
}
