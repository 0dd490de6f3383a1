// A queue in memory, which replaces the servers of an App during a test.

import * as argument from "../argument";
import { lost, PinfoldError } from "../error";
import type { DeadLetter, SubmitOptions, TaskStatus } from "../vocabulary";
import type { App } from "./app";
import { runAttempt } from "./attempt";
import type { Connection } from "./connection";
import { checkMetadata } from "./hooks";
import { Job, TaskFailedError } from "./job";
import type { JobOptions } from "./options";
import type { Conversions } from "./serializer";
import { decodeCall, decodeValue } from "./values";

/** One job that an App has submitted during a test. */
export interface SubmittedJob {
  /** The ID of the job, which `App.job` accepts during the test. */
  readonly id: string;
  /** The name of the task. */
  readonly name: string;
  /** The arguments, as the handler would receive them. */
  readonly args: readonly unknown[];
  /** The metadata, including what the `onSubmit` hooks have added. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The options of the task's definition and of `Task.options`, such as `delayMs`. */
  readonly options: Readonly<JobOptions<never>>;
}

/** The state of a job, which the servers would otherwise store. */
interface Stored {
  readonly id: string;
  readonly name: string;
  readonly payload: string;
  readonly abort: AbortController;
  state: TaskStatus["place"];
  attempt: number;
  waitsFor: string;
  failure?: Pick<DeadLetter, "cause" | "reason" | "trace">;
  result?: string;
  progress?: string;
}

const DEFAULT_ATTEMPTS = 3;
/** The attempt after which a job stays waiting, so that endless retries cannot hang a test. */
const MAX_ATTEMPTS = 100;
const MAX_PAYLOAD_BYTES = 1_000_000;

/** @internal Keeps the jobs of an App. An eager queue also runs each job inside `submit`. */
export class TestQueue {
  readonly submitted: SubmittedJob[] = [];
  readonly #app: App;
  readonly #isEager: boolean;
  readonly #jobs = new Map<string, Stored>();
  readonly #byKey = new Map<string, string>();

  constructor(app: App, isEager: boolean) {
    this.#app = app;
    this.#isEager = isEager;
  }

  /** Stores a job unless its key is in use. `given` holds the options as the user passed them. */
  async submit<Result>(
    payload: string,
    options: SubmitOptions,
    given: object,
    conversions: Conversions,
  ): Promise<Job<Result>> {
    const { name = "", key, metadata = {} } = options;
    checkMetadata(metadata);
    const bytes = Buffer.byteLength(payload);
    if (bytes > MAX_PAYLOAD_BYTES) {
      throw argument.invalid(`the payload has ${bytes} bytes, the limit is ${MAX_PAYLOAD_BYTES}`);
    }
    const existing = key && this.#byKey.get(key);
    if (existing) return this.job(existing, conversions);
    const id = `t-${String(this.#jobs.size).padStart(10, "0")}`;
    const waiting = { attempt: 1, waitsFor: "recording mode runs no jobs" };
    const abort = new AbortController();
    const job: Stored = { id, name, payload, abort, state: "waiting", ...waiting };
    this.#jobs.set(id, job);
    if (key) this.#byKey.set(key, id);
    const args = decodeCall(name, payload, conversions);
    this.submitted.push({ id, name, args, metadata: { ...metadata }, options: { ...given } });
    if (this.#isEager) await this.#run(job, options);
    return this.job(id, conversions);
  }

  /** Returns a job of this test, which must have one of `names` if they are given. */
  job<Result>(id: string, conversions: Conversions, names?: readonly string[]): Job<Result> {
    const stored = this.#jobs.get(id);
    if (!stored) throw new PinfoldError("NO_NODE", `job ${id} was not submitted during this test`);
    if (names && !names.includes(stored.name)) {
      const task = JSON.stringify(names[0]);
      throw new PinfoldError("NO_NODE", `job ${id} is not a job of task ${task}`);
    }
    return new MemoryJob(this.#app.connection, stored, conversions);
  }

  async #run(job: Stored, options: SubmitOptions): Promise<void> {
    const { id, name, payload, abort } = job;
    const { definitions, hooks } = this.#app.manifest();
    const definition = definitions.find((one) => one.name === name);
    job.waitsFor = `the App has no task named ${JSON.stringify(name)}`;
    if (!definition) return;
    const maxAttempts = options.maxAttempts ?? DEFAULT_ATTEMPTS;
    const details = { id, name, signal: abort.signal, maxAttempts, submittedAtMs: Date.now() };
    const publish = (progress: Buffer): void => {
      job.progress = progress.toString();
    };
    for (; job.attempt <= MAX_ATTEMPTS; job.attempt++) {
      const { attempt } = job;
      Object.assign(job, { state: "assigned", waitsFor: "it is still running" });
      const metadata = { ...options.metadata };
      const context = { ...details, attempt, token: BigInt(attempt), metadata };
      const outcome = await runAttempt(definition, hooks, payload, context, publish);
      if (abort.signal.aborted) return;
      if (outcome.type === "done") {
        Object.assign(job, { state: "done", result: outcome.result });
        return;
      }
      if (outcome.type !== "failed") {
        Object.assign(job, { state: "waiting", waitsFor: "its handler gave it back" });
        return;
      }
      const { reason = "", trace = "", retryable } = outcome;
      job.failure = { cause: "failed", reason, trace };
      if (!retryable || attempt >= maxAttempts) {
        job.state = "dead";
        // A test that never reads the result would otherwise not show why nothing has happened.
        console.error(`pinfold: job ${id} (${name}) failed in eager mode: ${trace || reason}`);
        return;
      }
    }
    job.state = "waiting";
    job.waitsFor = `eager mode makes at most ${MAX_ATTEMPTS} attempts`;
  }
}

/** A job whose methods never wait, because no worker can change its state later. */
class MemoryJob<Result> extends Job<Result> {
  readonly #stored: Stored;
  readonly #conversions: Conversions;

  constructor(connection: Connection, stored: Stored, conversions: Conversions) {
    super(connection, stored.id, conversions);
    this.#stored = stored;
    this.#conversions = conversions;
  }

  override async result(): Promise<Result> {
    const { id, name, state, attempt, result, failure, waitsFor } = this.#stored;
    if (result !== undefined) {
      return decodeValue(`the result of job ${id}`, result, this.#conversions) as Result;
    }
    if (state !== "dead" || !failure)
      throw argument.late(`job ${id} has not finished: ${waitsFor}`);
    throw new TaskFailedError({ task: id, name, attempt, ...failure } as DeadLetter, null);
  }

  override async status(): Promise<TaskStatus> {
    const { id: task, state, attempt, failure } = this.#stored;
    const { cause, reason } = failure ?? { cause: "" as const, reason: "" };
    const waitsFor = state === "waiting" ? this.#stored.waitsFor : "";
    return { task, place: state, state, attempt, worker: "", cause, reason, waitsFor };
  }

  override async progress<Progress>(): Promise<Progress | null> {
    const { id, state, progress = "null" } = this.#stored;
    if (state !== "assigned") return null;
    return decodeValue(`the progress of job ${id}`, progress) as Progress;
  }

  override async cancel(reason = ""): Promise<boolean> {
    const job = this.#stored;
    if (job.state === "done" || job.state === "dead") return false;
    job.state = "dead";
    job.failure = { cause: "cancelled", reason, trace: "" };
    job.abort.abort(lost(reason));
    return true;
  }
}
