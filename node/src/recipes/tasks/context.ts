import { AsyncLocalStorage } from "node:async_hooks";
import { PinfoldError } from "../../error";
import type { Inbox } from "../../inbox";

/** @internal A task whose handler runs. */
export interface TaskContext {
  readonly inbox: Inbox;
  readonly root: string;
  /** Name of the worker that has it. */
  readonly worker: string;
  /** Whether the worker still has it. */
  readonly isAssigned: () => boolean;
}

/** @internal The task whose handler runs here, or has begun what runs here. */
export const currentTask = new AsyncLocalStorage<TaskContext>();

/** As the core takes it. */
const trimmed = (root: string): string => root.replace(/\/+$/, "");

/**
 * Refuses to a handler to wait for its own end: until its worker, or every one, has nothing in
 * hand.
 */
export function refuseOwnEnd(inbox: Inbox, root: string, worker?: string): void {
  const own = currentTask.getStore();
  if (!own?.isAssigned() || own.inbox !== inbox || trimmed(own.root) !== trimmed(root)) return;
  if (worker !== undefined && worker !== own.worker) return;
  throw new PinfoldError("WOULD_DEADLOCK", "a handler would wait for its own end");
}
