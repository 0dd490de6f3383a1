// Lets an attempt of a task with `submitOnce` find the jobs that an earlier attempt has submitted.

import { type NativeCallReceipts, native } from "../native";
import type { Connection } from "./connection";
import { type CurrentTask, currentTaskOrNull } from "./current";

/** The submits of one attempt. */
interface Scope {
  readonly connection: Connection;
  readonly receipts: NativeCallReceipts;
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
  scopes.set(task, { connection, receipts: new native.NativeCallReceipts(task.id), pending });
  try {
    return await attempt();
  } finally {
    // The receipts are deleted once the job is done, so a submit must not outlast the attempt.
    while (pending.size > 0) await Promise.allSettled(pending);
    scopes.delete(task);
  }
}

/** Calls `store` with the receipts that `take` returns, or with none if the caller needs none. */
export function storeOnce<Result>(
  connection: Connection,
  take: (receipts: NativeCallReceipts) => string[],
  store: (receipts: string[]) => Promise<Result>,
): Promise<Result> {
  const task = currentTaskOrNull();
  const scope = task && scopes.get(task);
  if (!scope?.connection.hasSameQueue(connection)) return store([]);
  const { receipts, pending } = scope;
  const names = take(receipts);
  const stored = store(names).catch((error: unknown) => {
    receipts.giveBack(names);
    throw error;
  });
  pending.add(stored);
  return stored.finally(() => pending.delete(stored));
}
