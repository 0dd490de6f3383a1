import type { DataLike } from "../../argument";
import * as argument from "../../argument";
import type { Client } from "../../client";
import { Inbox, SIGNAL } from "../../inbox";
import type { NativeValue } from "../../native";
import * as record from "../../record";
import type { EventStream } from "../../stream";
import {
  type DeadLetter,
  type QueueCounts,
  type QueueMetrics,
  type RecipeEvent,
  SUBMIT_OPTIONS,
  type SubmitOptions,
  type TaskResult,
  type TaskStatus,
} from "../../vocabulary";
import type { WaitOptions } from "../hold";
import { Claim } from "./claim";
import { refuseOwnEnd } from "./context";
import { watchTasks } from "./results";

/** Options of `TaskQueue.claim`. */
export interface ClaimOptions {
  /** What the claimant can do. Default: nothing in particular. */
  readonly abilities?: readonly string[] | undefined;
  /** Ends the wait when it aborts: the promise rejects with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of `TaskQueue.submitMany`. */
export interface SubmitManyOptions extends SubmitOptions, WaitOptions {
  /** One idempotency key per payload, so that the call can be repeated without duplicates. */
  readonly keys?: readonly string[] | undefined;
}

/** Options of `TaskQueue.replayDead`. */
export interface ReplayOptions extends WaitOptions {
  /** The causes of the dead letters to replay. Default: all causes, including `cancelled`. */
  readonly causes?: readonly DeadLetter["cause"][] | undefined;
}

/** Options of `TaskQueue.deadLetters`. */
export interface DeadLetterOptions extends WaitOptions {
  /** Only those of younger tasks than this one. Default: all. */
  readonly after?: string | undefined;
  /** So many at most. Default: 100. */
  readonly limit?: number | undefined;
}

/**
 * Tasks under one root znode, each committed exactly once: by workers of a `Master`, or by
 * `claim` without one.
 *
 * Every method takes a `signal` in its options. Pass `AbortSignal.timeout(ms)` to limit the call,
 * which then rejects with CANCELLED. A write may still take effect, which `outcome` reports.
 */
export class TaskQueue {
  readonly #inbox: Inbox;
  readonly #root: string;
  readonly #maxWaiting: number | undefined;

  /** `root` is created if it is missing. `maxWaiting` is the default for each submission. */
  constructor(client: Client, root: string, options?: Pick<SubmitOptions, "maxWaiting">) {
    this.#maxWaiting = argument.options("options", options, { maxWaiting: 1 }).maxWaiting;
    this.#inbox = Inbox.of(client);
    this.#root = root;
  }

  /** Submits a task, once whatever reply is lost; resolves to its id. */
  submit(payload: DataLike, options?: SubmitOptions & WaitOptions): Promise<string> {
    return this.#submit(() => argument.bytes("payload", payload), options);
  }

  /** Submits a task whose payload is `value` as JSON. */
  submitJson(value: unknown, options?: SubmitOptions & WaitOptions): Promise<string> {
    return this.#submit(() => argument.json("value", value), options);
  }

  /** Submits many tasks, pipelined, with the same options; resolves to their ids in order. */
  submitMany(payloads: readonly DataLike[], options?: SubmitManyOptions): Promise<string[]> {
    const isKeyed = options?.keys !== undefined;
    const args = (given: SubmitManyOptions): unknown[] => [
      this.#rootText(),
      argument.payloads("payloads", payloads),
      ...(isKeyed ? [argument.texts("options.keys", given.keys)] : []),
      ...submitOptions(given, this.#maxWaiting),
    ];
    const name = isKeyed ? "task_queue_submit_many_keyed" : "task_queue_submit_many";
    return this.#inbox.recipe(name, args, record.paths, options, SUBMIT_MANY_NAMES);
  }

  /**
   * Resolves when the task has a committed result. Rejects with TASK_FAILED, the reason in the
   * message, when it was given up. The error's `cause` is the cause of the dead letter. Rejects
   * with NO_NODE if the task does not exist or is deleted.
   */
  result(task: string, options?: WaitOptions): Promise<TaskResult> {
    const args = (): unknown[] => this.#ofTask(task);
    return this.#inbox.recipe("task_queue_result", args, record.taskResult, options, SIGNAL);
  }

  /** The same, and resolves to the result alone, decoded from JSON. */
  async resultJson<Value = unknown>(task: string, options?: WaitOptions): Promise<Value> {
    return JSON.parse((await this.result(task, options)).result.toString()) as Value;
  }

  /**
   * Follows what becomes of the tasks, those that there are first: events of the kinds
   * `task_completed`, with the result as `payload`, and `task_dead`, with the `reason`. The stream
   * reads a limited number of results ahead, and misses a result that is deleted before then.
   */
  results(options?: WaitOptions): Promise<EventStream<RecipeEvent>> {
    const args = (): unknown[] => [this.#rootText()];
    return watchTasks(this.#inbox, "task_queue_results", args, options);
  }

  /**
   * Follows how far the work on a task is, until its end: events of the kind `task_progress`,
   * with what its worker wrote as `payload`. What is written over fast may be skipped, the latest
   * counts. The stream rejects with NO_NODE if the task does not exist or is deleted.
   */
  progress(task: string, options?: WaitOptions): Promise<EventStream<RecipeEvent>> {
    const args = (): unknown[] => this.#ofTask(task);
    return watchTasks(this.#inbox, "task_queue_progress", args, options);
  }

  /**
   * Where a task is, and how its last attempt went; null when there is no such task, or it is
   * forgotten.
   */
  status(task: string, options?: WaitOptions): Promise<TaskStatus | null> {
    const args = (): unknown[] => this.#ofTask(task);
    return this.#inbox.recipe("task_queue_status", args, record.taskStatus, options, SIGNAL);
  }

  /**
   * Cancels a task, wherever it is: it becomes a dead letter, and a worker that has it is told.
   * Resolves to whether it was in time.
   */
  cancel(task: string, reason = "", options?: WaitOptions): Promise<boolean> {
    const args = (): unknown[] => [...this.#ofTask(task), argument.text("reason", reason)];
    return this.#inbox.recipe("task_queue_cancel", args, record.truth, options, SIGNAL);
  }

  /** Dead letters, those of the oldest tasks first. */
  deadLetters(options?: DeadLetterOptions): Promise<DeadLetter[]> {
    const args = ({ after = "", limit = 100 }: DeadLetterOptions): unknown[] => [
      this.#rootText(),
      argument.text("after", after),
      argument.uint32("limit", limit),
    ];
    const names = { after: 1, limit: 1, signal: 1 };
    return this.#inbox.recipe("task_queue_dead_letters", args, record.deadLetters, options, names);
  }

  /**
   * Submits a dead letter's task once more, as a new task in the letter's place; resolves to its
   * id. NO_NODE when there is no such letter.
   */
  replay(task: string, options?: WaitOptions): Promise<string> {
    const args = (): unknown[] => this.#ofTask(task);
    return this.#inbox.recipe("task_queue_replay", args, record.task, options, SIGNAL);
  }

  /** Resubmits the dead letters that have one of the `causes`. Resolves to the new task IDs. */
  replayDead(options?: ReplayOptions): Promise<string[]> {
    const args = ({ causes }: ReplayOptions): unknown[] => [
      this.#rootText(),
      argument.texts("options.causes", causes),
    ];
    const names = { causes: 1, signal: 1 };
    return this.#inbox.recipe("task_queue_replay_dead", args, record.paths, options, names);
  }

  /** Removes a result or a dead letter; resolves to whether there was one. */
  forget(task: string, options?: WaitOptions): Promise<boolean> {
    const args = (): unknown[] => this.#ofTask(task);
    return this.#inbox.recipe("task_queue_forget", args, record.truth, options, SIGNAL);
  }

  /** Removes results that are older, milliseconds; resolves to how many. */
  forgetResults(ageMs: number, options?: WaitOptions): Promise<bigint> {
    const args = (): unknown[] => [this.#rootText(), argument.int64("ageMs", ageMs)];
    return this.#inbox.recipe("task_queue_forget_results", args, record.number, options, SIGNAL);
  }

  /** Removes dead letters that are older, milliseconds; resolves to how many. */
  forgetDead(ageMs: number, options?: WaitOptions): Promise<bigint> {
    const args = (): unknown[] => [this.#rootText(), argument.int64("ageMs", ageMs)];
    return this.#inbox.recipe("task_queue_forget_dead", args, record.number, options, SIGNAL);
  }

  /** Pauses the queue: nothing is given out or claimed until it is resumed. */
  pause(options?: WaitOptions): Promise<void> {
    const args = (): unknown[] => [this.#rootText()];
    return this.#inbox.recipe("task_queue_pause", args, record.done, options, SIGNAL);
  }

  /** Resumes the queue. */
  resume(options?: WaitOptions): Promise<void> {
    const args = (): unknown[] => [this.#rootText()];
    return this.#inbox.recipe("task_queue_resume", args, record.done, options, SIGNAL);
  }

  /** Whether the queue is paused. */
  isPaused(options?: WaitOptions): Promise<boolean> {
    const args = (): unknown[] => [this.#rootText()];
    return this.#inbox.recipe("task_queue_is_paused", args, record.truth, options, SIGNAL);
  }

  /**
   * Gives one worker no new tasks until it is resumed, whoever has its id; it goes on with those
   * in hand.
   */
  pauseWorker(worker: string, options?: WaitOptions): Promise<void> {
    const args = (): unknown[] => this.#ofWorker(worker);
    return this.#inbox.recipe("task_queue_pause_worker", args, record.done, options, SIGNAL);
  }

  /** Lets a worker have new tasks again. */
  resumeWorker(worker: string, options?: WaitOptions): Promise<void> {
    const args = (): unknown[] => this.#ofWorker(worker);
    return this.#inbox.recipe("task_queue_resume_worker", args, record.done, options, SIGNAL);
  }

  /**
   * Pauses one worker; resolves when it has nothing in hand, or is not there. WOULD_DEADLOCK in a
   * handler of that worker, which would wait for itself.
   */
  drainWorker(worker: string, options?: WaitOptions): Promise<void> {
    const args = (): unknown[] => {
      refuseOwnEnd(this.#inbox, this.#root, worker);
      return this.#ofWorker(worker);
    };
    return this.#inbox.recipe("task_queue_drain_worker", args, record.done, options, SIGNAL);
  }

  /**
   * Resolves when no task waits and none is with a worker. WOULD_DEADLOCK in the handler of one of
   * the tasks, which would wait for itself.
   */
  drain(options?: WaitOptions): Promise<QueueCounts> {
    const args = (): unknown[] => {
      refuseOwnEnd(this.#inbox, this.#root);
      return [this.#rootText()];
    };
    return this.#inbox.recipe("task_queue_drain", args, record.counts, options, SIGNAL);
  }

  /** Depth, age and latencies. */
  metrics(options?: WaitOptions): Promise<QueueMetrics> {
    const args = (): unknown[] => [this.#rootText()];
    return this.#inbox.recipe("task_queue_metrics", args, record.metrics, options, SIGNAL);
  }

  /** How many tasks are where, and who is there. */
  counts(options?: WaitOptions): Promise<QueueCounts> {
    const args = (): unknown[] => [this.#rootText()];
    return this.#inbox.recipe("task_queue_counts", args, record.counts, options, SIGNAL);
  }

  /**
   * Claims the next waiting task without a master; resolves when there is one. Aborting the
   * signal of the options ends the wait. `worker` is the claimant's name, unique among the living
   * ones: a second client that claims under it waits until the first is gone. Without one the
   * client has a name that nobody else has.
   */
  claim(worker?: string, options?: ClaimOptions): Promise<Claim> {
    const args = ({ abilities }: ClaimOptions): unknown[] => [
      this.#rootText(),
      argument.text("worker", worker ?? ""),
      argument.texts("abilities", abilities),
    ];
    const decode = (value: NativeValue): Claim => new Claim(this.#inbox, value);
    const names = { abilities: 1, signal: 1 };
    return this.#inbox.recipe("task_queue_claim", args, decode, options, names);
  }

  #submit(payload: () => Buffer, options?: SubmitOptions & WaitOptions): Promise<string> {
    const args = (given: SubmitOptions): unknown[] => [
      this.#rootText(),
      payload(),
      ...submitOptions(given, this.#maxWaiting),
    ];
    return this.#inbox.recipe("task_queue_submit", args, record.task, options, SUBMIT_NAMES);
  }

  #ofWorker(worker: string): unknown[] {
    return [this.#rootText(), argument.text("worker", worker)];
  }

  #ofTask(task: string): unknown[] {
    return [this.#rootText(), argument.text("task", task)];
  }

  #rootText(): string {
    return argument.text("root", this.#root);
  }
}

/** Submits one task under `root`; the same as `new TaskQueue(client, root).submit(payload)`. */
export function submit(
  client: Client,
  root: string,
  payload: DataLike,
  options?: SubmitOptions & WaitOptions,
): Promise<string> {
  return new TaskQueue(client, root).submit(payload, options);
}

/** @internal The options in the order of the table; undefined stands for a default. */
export function submitOptions(options: SubmitOptions, maxWaiting?: number): unknown[] {
  const isOwn = maxWaiting === undefined || options.maxWaiting !== undefined;
  return argument.inOrder("options.", isOwn ? options : { ...options, maxWaiting }, SUBMIT_OPTIONS);
}

const SUBMIT_NAMES = { ...SUBMIT_OPTIONS, ...SIGNAL };
const SUBMIT_MANY_NAMES = { ...SUBMIT_NAMES, keys: 1 };
