import * as argument from "../../argument";
import type { Client } from "../../client";
import { LISTENER_ADDED } from "../../host/context";
import { runUntilSignal } from "../../host/signals";
import { Inbox } from "../../inbox";
import { native } from "../../native";
import * as record from "../../record";
import type { FreeWorker, RecipeEvent, WaitingTask } from "../../vocabulary";
import { AssignmentStrategy } from "../../vocabulary";
import { end } from "../followed";
import { Recipe } from "../recipe";

/**
 * Chooses who gets a task: answers the id of one of `workers`, or a promise of it. With null or
 * undefined the task waits until one of them changes or another comes. Meanwhile the tasks behind
 * it that need the same wait, and the others go on.
 */
export type Strategy = (
  task: WaitingTask,
  workers: readonly FreeWorker[],
) => Choice | Promise<Choice>;

type Choice = string | null | undefined;

/** What the payload of the event `worker_wanted` says. */
interface AssignmentRequest extends WaitingTask {
  readonly workers: readonly FreeWorker[];
}

/** Options of `Master.start`. */
export interface MasterOptions {
  /** Name of this candidate. Default: one that nobody else has. */
  readonly id?: string | undefined;
  /** Attempts before a task is given up. Default: 3. */
  readonly maxAttempts?: number | undefined;
  /**
   * Which worker gets a task; a function of your own may choose. When that throws, the task waits,
   * and the master emits `error`. Default: the one with the most room for its capacity.
   */
  readonly strategy?: AssignmentStrategy | Strategy | undefined;
  /** Results are removed when they are so old, milliseconds. Default: never. */
  readonly keepResultsMs?: number | undefined;
  /** Dead letters are removed when they are so old, milliseconds. Default: never. */
  readonly keepDeadMs?: number | undefined;
  /** The number of results above which the master deletes the oldest. Default: no limit. */
  readonly maxResults?: number | undefined;
}

const START: argument.Names<MasterOptions> = {
  id: 1,
  maxAttempts: 1,
  strategy: 1,
  keepResultsMs: 1,
  keepDeadMs: 1,
  maxResults: 1,
};

/**
 * The master of a master-worker application: elected, it gives waiting tasks to workers. Start
 * as many as you like; one leads, the others take over from the tree alone.
 */
export class Master extends Recipe {
  /** Name of this candidate. */
  readonly id: string;
  readonly #inbox: Inbox;
  readonly #recipe: number;
  readonly #strategy: Strategy | undefined;

  /** Use `Master.start`. */
  private constructor(inbox: Inbox, recipe: number, id: string, strategy: Strategy | undefined) {
    super(inbox);
    this.#inbox = inbox;
    this.#recipe = recipe;
    this.#strategy = strategy;
    this.id = id;
  }

  /** Stands as a candidate under `root`; resolves when it is registered, elected or not. */
  static start(client: Client, root: string, options?: MasterOptions): Promise<Master> {
    const inbox = Inbox.of(client);
    let id: string;
    let own: Strategy | undefined;
    return inbox.recipe(
      "master_start",
      () => {
        const given = argument.options("options", options, START);
        const { maxAttempts = 3, strategy, keepResultsMs = 0, keepDeadMs = 0 } = given;
        id = argument.text("id", given.id ?? native.defaultId());
        if (typeof strategy === "function") own = strategy;
        return [
          argument.text("root", root),
          id,
          argument.uint32("maxAttempts", maxAttempts),
          own ? AssignmentStrategy.OWN : strategy,
          argument.int64("keepResultsMs", keepResultsMs),
          argument.int64("keepDeadMs", keepDeadMs),
          argument.uint32("maxResults", given.maxResults ?? 0),
        ];
      },
      (value) => {
        const master = new Master(inbox, value[1] as number, id, own);
        inbox.attach(value[1] as number, master.sink);
        return master;
      },
    );
  }

  /**
   * Answers the event `worker_wanted`, which comes where the strategy is `"own"`: the worker gets
   * the task. Without one it waits until one of those that could have it changes, or another comes.
   */
  assign(task: string, worker: Choice = null): Promise<void> {
    return this.#inbox.recipe(
      "master_assign",
      () => [this.#recipe, argument.text("task", task), argument.text("worker", worker ?? "")],
      record.done,
    );
  }

  /** Waits until SIGTERM or SIGINT arrives, then stops the master. See `Worker.run`. */
  run(): Promise<void> {
    return runUntilSignal(this.ended, () => this.stop());
  }

  /** Resigns and ends. Succeeds if the master has already stopped. */
  stop(): Promise<void> {
    return end(this.#inbox, this.#recipe, "master_stop");
  }

  /** Stops it, unless it has ended by then. */
  [Symbol.asyncDispose](): Promise<void> {
    return end(this.#inbox, this.#recipe, "master_stop");
  }

  /** @internal */
  [LISTENER_ADDED](): void {
    this.#inbox.native.muteTaskEvents(this.#recipe, false);
  }

  /** @internal */
  protected override handle(event: RecipeEvent): void {
    // Muting in `start` would lose events before the caller has had a chance to add a listener.
    if (event.kind === "task_assigned" && this.listenerCount("event") === 0) {
      this.#inbox.native.muteTaskEvents(this.#recipe, true);
    }
    if (event.kind === "worker_wanted" && this.#strategy) {
      void this.#choose(this.#strategy, event.payload);
    }
  }

  async #choose(strategy: Strategy, payload: Buffer): Promise<void> {
    const { workers, ...task } = JSON.parse(payload.toString()) as AssignmentRequest;
    // One that is stopped meanwhile gives nothing to anybody.
    const assign = (worker?: Choice): Promise<void> =>
      this.assign(task.task, worker).catch(() => {});
    try {
      const chosen = await strategy(task, workers);
      if (chosen != null && !workers.some(({ worker }) => worker === chosen)) {
        throw argument.invalid(`${String(chosen)} is none of the workers that could have the task`);
      }
      await assign(chosen);
    } catch (error) {
      await assign();
      if (this.listenerCount("error") > 0) this.emit("error", error);
      else process.emitWarning(argument.reason(error), "PinfoldWarning");
    }
  }
}
