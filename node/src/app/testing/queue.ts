// A queue in memory, which replaces the servers of an App during a test.

import * as argument from "../../argument";
import { lost, PinfoldError } from "../../error";
import { cancelled } from "../../inbox";
import { native } from "../../native";
import { submitOptions } from "../../recipes/tasks/queue";
import type { App } from "../app";
import { runAttempt } from "../attempt";
import { JOB_STATES, type JobCounts, type JobInfo, type JobState, type Page } from "../info";
import type { Job } from "../job";
import type { CallOptions, JobOptions } from "../options";
import type { Conversions } from "../serializer";
import type { Call } from "../task";
import { decodeValue, MAX_PAYLOAD_BYTES, revive } from "../values";
import { MemoryJob, StoredJob } from "./job";

/** One job that an App has submitted during a test. */
export interface SubmittedJob {
  /** The ID of the job, which `App.job` accepts during the test. */
  readonly id: string;
  /** The name of the task. */
  readonly name: string;
  /** The arguments, as the handler would receive them. An unfinished output stays as it is. */
  readonly args: readonly unknown[];
  /** The metadata, including what the `onSubmit` hooks have added. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The options of the task's definition and of `Task.options`, such as `delayMs`. */
  readonly options: Readonly<JobOptions<never>>;
}

const DEFAULT_ATTEMPTS = 3;
/** The attempt after which a job stays waiting, so that endless retries cannot hang a test. */
const MAX_ATTEMPTS = 100;

/** @internal Keeps the jobs of an App. An eager queue also runs each job inside `submit`. */
export class TestQueue {
  readonly submitted: SubmittedJob[] = [];
  readonly #app: App;
  readonly #isEager: boolean;
  readonly #jobs = new Map<string, StoredJob>();
  readonly #byKey = new Map<string, string>();
  #count = 0;
  #isPaused = false;

  constructor(app: App, isEager: boolean) {
    this.#app = app;
    this.#isEager = isEager;
  }

  /** Stores each job unless its key is in use. `given` holds the user's own options. */
  async submit<Result>(
    calls: readonly Call[],
    given: Pick<CallOptions, "signal">,
    conversions: Conversions,
  ): Promise<Job<Result>[]> {
    if (given.signal?.aborted) throw cancelled(given.signal, "aborted before it was submitted");
    // The servers accept or refuse a batch as a whole.
    for (const call of calls) this.#inputsOf(call);
    const jobs: Job<Result>[] = [];
    // Eager jobs may share the caller's transaction, so they must not overlap.
    for (const call of calls) {
      const { job, isNew } = this.#store(call, given, conversions);
      if (isNew) await this.#advance([job]);
      jobs.push(new MemoryJob(this.#app.connection, this, job.id, conversions));
    }
    return jobs;
  }

  /** Returns the state of a job of this test. */
  find(id: string): StoredJob {
    const stored = this.#jobs.get(id);
    if (stored) return stored;
    throw new PinfoldError("NO_NODE", `job ${id} was not submitted during this test`);
  }

  /** Returns a job of this test, which must have one of `names` if they are given. */
  job<Result>(id: string, conversions: Conversions, names?: readonly string[]): Job<Result> {
    const { name } = this.find(id);
    if (names && !names.includes(name)) {
      const task = JSON.stringify(names[0]);
      throw new PinfoldError("NO_NODE", `job ${id} is not a job of task ${task}`);
    }
    return new MemoryJob(this.#app.connection, this, id, conversions);
  }

  jobs([state, names, after, limit, newestFirst]: Page, conversions: Conversions): JobInfo[] {
    const page = [...this.#jobs.values()].filter(
      (job) =>
        (!after || (newestFirst ? job.id < after : job.id > after)) &&
        (names.length === 0 || names.includes(job.name)) &&
        (!state || state === job.publicState),
    );
    return (newestFirst ? page.reverse() : page)
      .slice(0, limit)
      .map((job) => job.info(conversions));
  }

  counts(): JobCounts {
    const states = Object.fromEntries(JOB_STATES.map((state) => [state, 0]));
    const counts = states as Record<JobState, number>;
    for (const job of this.#jobs.values()) counts[job.publicState] += 1;
    return { ...counts, workers: 0, isPaused: this.#isPaused, isEstimate: false };
  }

  async setPaused(isPaused: boolean): Promise<void> {
    const isResumed = this.#isPaused && !isPaused;
    this.#isPaused = isPaused;
    if (isResumed) await this.#advance([...this.#jobs.values()]);
  }

  async cancel(job: StoredJob, reason: string): Promise<boolean> {
    if (job.isFinished) return false;
    job.state = "dead";
    job.failure = { cause: "cancelled", reason, trace: "" };
    job.abort.abort(lost(reason));
    await this.#advance(this.#finish(job));
    return true;
  }

  /** Revives a failed job, and the jobs that failed because of it. */
  async retry(job: StoredJob): Promise<boolean> {
    if (job.state !== "dead") return false;
    job.forward = undefined;
    const revived = [job];
    for (const each of revived) {
      const fresh = { attempt: 1, finishedMs: 0, abort: new AbortController() };
      Object.assign(each, { ...fresh, state: "waiting", failedInput: undefined });
      if (!each.forward) each.attempts = 0;
      revived.push(...[...each.dependents].filter(({ failedInput }) => failedInput === each));
    }
    await this.#advance(revived);
    return true;
  }

  forget(job: StoredJob): boolean {
    return job.isFinished && this.#jobs.delete(job.id);
  }

  /** Returns the job that a submission gets, and whether it is new or has been replaced. */
  #store(call: Call, given: object, conversions: Conversions): { job: StoredJob; isNew: boolean } {
    const { payload, options, inputs: places } = call;
    const { name = "", key, metadata = {}, replace } = options;
    const inputs = this.#inputsOf(call);
    const holder = this.#jobs.get(this.#byKey.get(key ?? "") ?? "");
    const isUnstarted = holder?.state === "waiting" && holder.attempts === 0;
    const until = options.keyUntil || (replace ? "started" : "deleted");
    const isKept = until === "started" ? isUnstarted : until === "deleted" || !holder?.isFinished;
    const replaced = replace && isUnstarted ? holder : undefined;
    if (holder && isKept && !replaced) return { job: holder, isNew: false };
    const job = replaced ?? new StoredJob(`t-${String(this.#count++).padStart(10, "0")}`);
    Object.assign(job, { payload, options, places, inputs, submittedMs: Date.now() });
    const { id } = job;
    const data =
      places.length > 0
        ? revive(job.fillIn(), conversions)
        : decodeValue(`the payload of job ${id}`, payload, conversions);
    const { args } = data as { args: unknown[] };
    this.#jobs.set(id, job);
    if (key) this.#byKey.set(key, id);
    for (const input of inputs) input.dependents.add(job);
    if (replaced) {
      const at = this.submitted.findIndex((one) => one.id === id);
      if (at >= 0) this.submitted.splice(at, 1);
    }
    this.submitted.push({ id, name, args, metadata: { ...metadata }, options: { ...given } });
    return { job, isNew: true };
  }

  /** Returns the jobs that a submission depends on, and rejects what the servers reject. */
  #inputsOf({ payload, options, inputs }: Call): StoredJob[] {
    const ids = [...new Set([...inputs.map(({ job }) => job.id), ...(options.after ?? [])])];
    // The core applies the same rules to `inputs` and `after`.
    const values = submitOptions({ ...options, after: ids });
    const error = native.checkTaskOptions([this.#app.root, Buffer.alloc(0), ...values]);
    const [bytes, missing] = [Buffer.byteLength(payload), ids.find((id) => !this.#jobs.has(id))];
    const problem =
      (error && PinfoldError.fromNative(error).message) ||
      (bytes > MAX_PAYLOAD_BYTES &&
        `the payload has ${bytes} bytes, the limit is ${MAX_PAYLOAD_BYTES}`) ||
      (missing && `input ${missing} does not exist or has expired`);
    if (problem) {
      throw argument.invalid(`cannot submit task ${JSON.stringify(options.name)}: ${problem}`);
    }
    return ids.sort().map((id) => this.find(id));
  }

  /** Takes waiting jobs as far as they can go, followed by the jobs that depend on them. */
  async #advance(todo: StoredJob[]): Promise<void> {
    for (const job of todo) {
      if (job.state !== "waiting") continue;
      const isReady = !job.forward && job.inputs.every(({ state }) => state === "done");
      if (isReady && this.#isEager && !this.#isPaused) await this.#run(job);
      if (job.state === "waiting") follow(job);
      if (job.isFinished && !job.finishedMs) todo.push(...this.#finish(job));
    }
  }

  /** Records the end of a job, and returns the jobs that can now continue. */
  #finish(job: StoredJob): StoredJob[] {
    job.finishedMs = Date.now();
    const { id, name, attempts, failure, options } = job;
    if (job.state !== "dead" || !options.onFailure) return [...job.dependents];
    const report = { id, name, cause: failure?.cause, reason: failure?.reason, attempts };
    const call = {
      payload: JSON.stringify({ args: [report] }),
      options: { name: options.onFailure, metadata: options.metadata },
      inputs: [],
    };
    return [...job.dependents, this.#store(call, {}, new Map()).job];
  }

  async #run(job: StoredJob): Promise<void> {
    const { id, name, options, abort } = job;
    const { definitions, hooks } = this.#app.manifest({ mayBeEmpty: true });
    const definition = definitions.find((one) => one.name === name);
    job.waitsFor = `the App has no task named ${JSON.stringify(name)}`;
    if (!definition) return;
    const payload = job.places.length > 0 ? JSON.stringify(job.fillIn()) : job.payload;
    const maxAttempts = options.maxAttempts || DEFAULT_ATTEMPTS;
    const details = { id, name, source: abort, maxAttempts, submittedAtMs: job.submittedMs };
    const publish = (progress: Buffer): void => {
      job.progress = progress.toString();
    };
    for (; job.attempt <= MAX_ATTEMPTS; job.attempt++) {
      const { attempt } = job;
      const started = { attempts: attempt, startedMs: Date.now() };
      Object.assign(job, { ...started, state: "assigned", waitsFor: "it is still running" });
      const metadata = { ...options.metadata };
      const context = { ...details, attempt, token: BigInt(attempt), metadata };
      const outcome = await runAttempt(definition, hooks, payload, context, publish);
      if (abort.signal.aborted) return;
      if (outcome.type === "done") {
        Object.assign(job, { state: "done", result: outcome.result });
        return;
      }
      if (outcome.type === "forward") return this.#forward(job, outcome.task ?? "");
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

  /** Makes a job wait for the job whose output its handler has returned. */
  #forward(job: StoredJob, id: string): void {
    const target = this.#jobs.get(id);
    const awaited = new Set(target && [target]);
    for (const each of awaited) {
      if (each.state !== "done") for (const input of each.awaited) awaited.add(input);
    }
    if (target && !awaited.has(job)) {
      Object.assign(job, { state: "waiting", forward: target });
      target.dependents.add(job);
      return;
    }
    const reason = target
      ? `the returned output of ${id} would close a cycle`
      : `input ${id} does not exist or has expired`;
    Object.assign(job, { state: "dead", failure: { cause: "failed", reason, trace: "" } });
  }
}

/** Ends a waiting job if an input has failed, or if its returned output has ended. */
function follow(job: StoredJob): void {
  if (job.forward?.state === "done") {
    Object.assign(job, { state: "done", result: job.forward.result });
    return;
  }
  const failed = job.awaited.find(({ state }) => state === "dead");
  if (!failed) return;
  let first = failed;
  while (first.failedInput) first = first.failedInput;
  const { cause, reason, trace } = first.failure ?? {};
  const outcome = cause === "cancelled" ? "was cancelled" : "failed";
  const prefix = first === failed ? "" : `input ${failed.id} failed because `;
  const blame = `${prefix}input ${first.id} ${outcome}${reason && `: ${reason}`}`;
  const isCopy = job.forward && first === failed;
  const failure = isCopy ? failed.failure : { cause: "failed", reason: blame, trace };
  Object.assign(job, { state: "dead", failedInput: failed, failure });
}
