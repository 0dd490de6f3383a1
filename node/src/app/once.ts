// Lets an attempt of a task with `submitOnce` find the jobs that an earlier attempt has submitted.

import { type NativeReceipts, native } from "../native";
import type { Connection } from "./connection";
import { type CurrentTask, currentTaskOrNull } from "./current";
import { encodeInputs } from "./output";
import type { Call } from "./task";

/** The submits of one attempt. */
interface Scope {
  readonly connection: Connection;
  readonly receipts: NativeReceipts;
  readonly pending: Set<Promise<unknown>>;
}

const scopes = new WeakMap<CurrentTask, Scope>();

/** Runs `attempt`, during which the submits of `task` to the queue of `connection` get receipts. */
export async function withReceipts<Result>(
  task: CurrentTask,
  connection: Connection,
  attempt: () => Promise<Result>,
): Promise<Result> {
  const pending = new Set<Promise<unknown>>();
  scopes.set(task, { connection, receipts: new native.NativeReceipts(task.id), pending });
  try {
    return await attempt();
  } finally {
    // The receipts are deleted once the job is done, so a submit must not outlast the attempt.
    while (pending.size > 0) await Promise.allSettled(pending);
    scopes.delete(task);
  }
}

/** Calls `store` with the receipt of each call, or with none if the calling code needs none. */
export function storeOnce<Result>(
  connection: Connection,
  calls: readonly Call[],
  store: (receipts: string[]) => Promise<Result>,
): Promise<Result> {
  const task = currentTaskOrNull();
  const scope = task && scopes.get(task);
  if (!scope?.connection.hasSameQueue(connection)) return store([]);
  const { receipts, pending } = scope;
  const names = calls.map(({ payload, inputs, options: { name = "", key = "", after = [] } }) => {
    const places = [...inputs].sort((a, b) => compare(a.pointer, b.pointer));
    return receipts.take(name, key, sortKeys(payload), encodeInputs(places), [...after]);
  });
  const stored = store(names).catch((error: unknown) => {
    receipts.giveBack(names);
    throw error;
  });
  pending.add(stored);
  return stored.finally(() => pending.delete(stored));
}

/** Sorts the keys of JSON text, because their order can differ between attempts. */
function sortKeys(text: string): string {
  return JSON.stringify(JSON.parse(text), (_key, value: unknown) =>
    typeof value === "object" && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => compare(a, b)))
      : value,
  );
}

/** Orders distinct strings. Unlike `localeCompare`, it gives the same order on every worker. */
function compare(a: string, b: string): number {
  return a < b ? -1 : 1;
}
