// Runs the tasks that `pinfold work` starts, and reports exactly one outcome for each.

import { AsyncLocalStorage } from "node:async_hooks";
import { lost } from "../../error";
import { setImmediate } from "../../host/timers";
import { endingOf, failed } from "../../recipes/tasks/failure";
import { ProgressReports } from "../../recipes/tasks/progress";
import { type AttemptOutcome, describeThrown, runAttempt } from "../attempt";
import type { Definition } from "../definition";
import type { CancelFrame, Channel, StartFrame } from "./channel";

interface Run {
  readonly start: StartFrame;
  readonly abort: AbortController;
}

export class Runner {
  readonly #channel: Channel;
  readonly #definitions: ReadonlyMap<string, Definition>;
  /** The run that started the calling code. */
  readonly #origin = new AsyncLocalStorage<Run>();
  /** The runs whose outcome has not been sent, by number. */
  readonly #open = new Map<number, Run>();
  readonly #waiting: Run[] = [];
  readonly #finished: [Run, AttemptOutcome][] = [];
  #hasTurn = false;

  constructor(channel: Channel, definitions: readonly Definition[]) {
    this.#channel = channel;
    this.#definitions = new Map(definitions.map((definition) => [definition.name, definition]));
  }

  receive(frame: StartFrame | CancelFrame): void {
    if (frame.type === "start") {
      const run = { start: frame, abort: new AbortController() };
      this.#open.set(frame.run, run);
      this.#waiting.push(run);
      this.#scheduleTurn();
    } else if (frame.type === "cancel") {
      const run = this.#open.get(frame.run);
      if (run) this.#abort(run, frame.reason);
    }
  }

  /** Whether the calling code was started by a task. */
  get isInTask(): boolean {
    return this.#origin.getStore() !== undefined;
  }

  /**
   * Fails the task that started the calling code, because `error` has escaped from it. The error is
   * printed if that task has already finished.
   *
   * The task may have left work behind, so we ask `pinfold work` to replace this process once the
   * other tasks have finished.
   */
  charge(error: unknown): void {
    const run = this.#origin.getStore();
    if (!run) return;
    // Code that stops because its signal has aborted behaves as intended.
    const { signal } = run.abort;
    const isAbort = signal.aborted && [error, Object(error).cause].includes(signal.reason);
    if (!isAbort) void this.#channel.send({ type: "retire" });
    if (this.#report(run, endingOf(error, describeThrown))) {
      this.#abort(run, describeThrown(error));
    } else if (!isAbort) {
      const { name, id } = run.start;
      console.error(`pinfold: uncaught error from the finished task ${name} (${id}):`, error);
    }
  }

  /**
   * Sends the outcomes of the previous turn, then starts one task. A handler that blocks the event
   * loop therefore does not hold back the result of an earlier one. Node reports unhandled
   * rejections between turns, so they are charged before the handler's result is sent.
   */
  #scheduleTurn(): void {
    if (this.#hasTurn) return;
    this.#hasTurn = true;
    // Leave the context of the calling task, which would otherwise be charged for this code.
    this.#origin.exit(setImmediate, () => {
      this.#hasTurn = false;
      for (const [run, outcome] of this.#finished.splice(0)) this.#report(run, outcome);
      const run = this.#waiting.shift();
      if (this.#waiting.length > 0) this.#scheduleTurn();
      if (run) void this.#origin.run(run, () => this.#run(run));
    });
  }

  async #run(run: Run): Promise<void> {
    const { run: number, id, name, payload, attempt, token } = run.start;
    const { signal } = run.abort;
    const reports = new ProgressReports(async (data) => {
      if (!this.#open.has(number)) return;
      await this.#channel.send({ type: "progress", run: number, progress: data.toString() });
    });
    const definition = this.#definitions.get(name);
    let outcome: AttemptOutcome = { type: "give_back" };
    if (!definition) {
      outcome = failed(`the App has no task named ${JSON.stringify(name)}`, true);
    } else if (!signal.aborted) {
      const context = { id, name, attempt, token, signal };
      outcome = await runAttempt(definition, payload, context, (data) => void reports.add(data));
    }
    this.#finished.push([run, outcome]);
    this.#scheduleTurn();
  }

  /** Sends the outcome of a run. Returns `false` if one has already been sent. */
  #report({ start: { run } }: Run, outcome: AttemptOutcome): boolean {
    const isOpen = this.#open.delete(run);
    if (isOpen) void this.#channel.send({ ...outcome, run });
    return isOpen;
  }

  /** Aborts the signal in the context of its task, which is charged if a listener throws. */
  #abort(run: Run, reason: string): void {
    this.#origin.run(run, () => run.abort.abort(lost(reason)));
  }
}
