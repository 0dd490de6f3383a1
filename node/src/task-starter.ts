// Calls the handlers of a client's workers, one after another, without starving the event loop.
//
// A handler can block the loop until the worker has lost the following tasks, so each task is
// admitted just before its call. The native module keeps the tasks in the same order, and so every
// task of every run must be admitted, in turn.

import { queueMicrotask, reportUncaught, setImmediate } from "./host/timers";
import { Admission, type NativeItem, type Shortcuts } from "./native";
import type { Details, Start } from "./start";

/** The time for which handlers start one after another before timers and I/O get a turn. */
const TURN_NS = 2_000_000n;

/** The number of fields that each task has in a run. */
const TASK_FIELDS = 5;

const now = process.hrtime.bigint;

/** @internal A task whose handler may be called. A short payload in ASCII is a string. */
export interface AdmittedTask extends Start {
  readonly worker: string;
}

/** @internal What a `TaskStarter` needs from its inbox. */
export interface TaskInbox {
  /** Passes a task to the worker with the handle `recipe`. */
  begin(recipe: number, task: AdmittedTask): void;
  reportLosses(): void;
  /** Continues with the inbox's items, or calls `TaskStarter.resume` if tasks are left. */
  drain(): void;
}

/** @internal Starts the tasks of one run, which is an item of the kind `Tasks`, at a time. */
export class TaskStarter {
  readonly #shortcuts: Shortcuts;
  readonly #inbox: TaskInbox;
  #recipe = 0;
  #worker = "";
  /** The fields of the run's tasks, and the index at which the next task begins. */
  #fields: readonly unknown[] = [];
  #next = 0;
  /** The name and the details of the previous task, which the native module does not repeat. */
  #name = "";
  #details: Details = { max_attempts: 0, submitted_at_ms: 0 };
  /** The time until which handlers may start without yielding to the event loop. */
  #until: bigint | undefined;
  /** Whether a start is queued, or the microtasks of a handler are still running. */
  #isStarting = false;
  /** The task that was started last, while its result may start the next one. */
  #latest: AdmittedTask | undefined;

  constructor(shortcuts: Shortcuts, inbox: TaskInbox) {
    this.#shortcuts = shortcuts;
    this.#inbox = inbox;
  }

  /** Whether the run has tasks left. The inbox's later items must wait for them. */
  get hasTasks(): boolean {
    return this.#next < this.#fields.length;
  }

  /** Takes the next run, and begins to start its tasks. */
  add(run: NativeItem): void {
    this.#recipe = run[1] as number;
    this.#worker = run[2] as string;
    this.#fields = run[3] as unknown[];
    this.#next = 0;
    // The callbacks of the items before this run must not be overtaken.
    this.#latest = undefined;
    this.resume();
  }

  /** Starts the next task after the queued microtasks, or in the next turn of the event loop. */
  resume(): void {
    if (this.#until === undefined) {
      this.#until = now() + TURN_NS;
      setImmediate(this.#endTurn);
    } else if (this.#isStarting || !this.#hasTime()) {
      return;
    }
    this.#isStarting = true;
    queueMicrotask(this.#start);
  }

  /**
   * Commits a result without a reply. If the handler has not waited for the event loop, the same
   * native call admits the next task, whose handler is called before this method returns.
   */
  complete(recipe: number, task: AdmittedTask, result: Buffer | string): void {
    if (task === this.#latest && this.hasTasks && this.#hasTime()) {
      this.#startNext(this.#shortcuts.admitNextTask(result));
    } else {
      this.#shortcuts.completeTask(recipe, task.id, task.token, result);
    }
  }

  #hasTime(): boolean {
    return this.#until !== undefined && now() < this.#until;
  }

  /** A turn of the event loop costs more than a short task, so the next start waits for a tick. */
  readonly #start = (): void => {
    process.nextTick(this.#continue);
    if (this.hasTasks) this.#startNext(this.#shortcuts.admitNextTask());
  };

  readonly #continue = (): void => {
    this.#isStarting = false;
    this.#latest = undefined;
    this.#inbox.drain();
  };

  /** Also continues if fake timers have replaced `process.nextTick`. */
  readonly #endTurn = (): void => {
    this.#until = undefined;
    this.#continue();
  };

  /** Calls the handler of the first task that is admitted. `first` is the next task's admission. */
  #startNext(first: Admission | string): void {
    this.#latest = undefined;
    for (let admission = first; ; admission = this.#shortcuts.admitNextTask()) {
      if (admission === Admission.LossesFirst) {
        this.#inbox.reportLosses();
        continue;
      }
      if (typeof admission === "string") this.#details = JSON.parse(admission);
      const task = this.#take();
      if (admission !== Admission.Refused) {
        this.#begin(task);
        return;
      }
      if (!this.hasTasks) return;
    }
  }

  /** Removes the next task from the run. */
  #take(): AdmittedTask {
    const fields = this.#fields;
    const at = this.#next;
    this.#next += TASK_FIELDS;
    // An idle worker must not keep the payloads of its last run.
    if (!this.hasTasks) this.#fields = [];

    this.#name = (fields[at + 3] as string | null) ?? this.#name;
    const details = this.#details;
    return {
      id: fields[at] as string,
      worker: this.#worker,
      name: this.#name,
      attempt: fields[at + 2] as number,
      token: fields[at + 1] as bigint,
      payload: fields[at + 4] as string | Buffer,
      // Spreading the details would take several times as long.
      metadata: details.metadata,
      max_attempts: details.max_attempts,
      submitted_at_ms: details.submitted_at_ms,
      submit_once: details.submit_once,
      failure_type: details.failure_type,
    };
  }

  /** The caller can be the end of another task's handler, which must not see an exception. */
  #begin(task: AdmittedTask): void {
    this.#latest = task;
    try {
      this.#inbox.begin(this.#recipe, task);
    } catch (error) {
      reportUncaught(error);
    }
  }
}
