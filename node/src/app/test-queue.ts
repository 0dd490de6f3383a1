// Connects an App to the core's queue in memory, which replaces the servers during a test.

import { randomUUID } from "node:crypto";
import { lost, PinfoldError } from "../error";
import { cancelled } from "../inbox";
import { type NativeError, type NativeMemoryQueue, type NativeValue, native } from "../native";
import { readValue } from "../reader";
import { reportOf } from "../recipes/tasks/failure";
import type { Start } from "../start";
import type { App } from "./app";
import { type AttemptOutcome, runAttempt } from "./attempt";
import type { Endpoint } from "./connection";
import { handleOf, Job } from "./job";
import type { CallOptions, JobOptions } from "./options";
import { putAt } from "./output";
import type { Conversions } from "./serializer";
import { type Batch, SUBMIT, type Submitted, submitArguments } from "./task";
import { revive } from "./values";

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

/** The calls of one submission, and the user's own options. */
interface Submission extends Batch {
  readonly given: Pick<CallOptions, "signal">;
  readonly conversions: Conversions;
}

/** An instruction or a notification from the core. `Step` in the core describes the fields. */
type Step =
  | Stored
  | Dead
  | { step: "ready"; job: string; name: string }
  | { step: "submitted"; jobs: string[]; existed: boolean[] };

interface Stored {
  step: "stored";
  job: string;
  name: string;
  call: number | null;
  metadata: Record<string, string>;
  pending: string[];
}

interface Dead {
  step: "dead";
  job: string;
  name: string;
  cause: string;
  reason: string;
  trace: string;
  input: string | null;
}

/** @internal Keeps the jobs of an App. An eager queue also runs each job inside `submit`. */
export class TestQueue implements Endpoint {
  readonly root: string;
  readonly submitted: SubmittedJob[] = [];
  readonly #app: App;
  readonly #native: NativeMemoryQueue;
  readonly #identity = randomUUID();
  readonly #records = new Map<string, SubmittedJob>();
  readonly #running = new Map<string, AbortController>();
  /** The calls that are still running jobs. */
  readonly #calls = new Set<Promise<unknown>>();

  constructor(app: App, isEager: boolean) {
    this.root = app.root;
    this.#app = app;
    this.#native = new native.NativeMemoryQueue(app.root, isEager);
  }

  identify(): string {
    return this.#identity;
  }

  /** Runs an operation, and the jobs that it makes ready. */
  async request<Value>(
    operation: string,
    args: readonly unknown[],
    decode: (value: NativeValue) => Value,
  ): Promise<Value> {
    const caller = this.#native.forCaller();
    const reply = call(caller, operation, [this.root, ...args]);
    await this.#takeSteps(caller);
    return decode(reply);
  }

  /** Submits a batch, and runs the jobs that it makes ready. */
  async submit<Result>(batch: Submission): Promise<Job<Result>[]> {
    const { given, conversions } = batch;
    if (given.signal?.aborted) throw cancelled(given.signal, "aborted before it was submitted");
    const caller = this.#native.forCaller();
    call(caller, SUBMIT, submitArguments(batch));
    const jobs = await this.#takeSteps(caller, batch);
    return jobs.map(([id, existed]) => new Job(this, id, conversions, existed));
  }

  /** Returns a job of this test, which must have one of `names` if they are given. */
  job<Result>(id: string, conversions: Conversions, names: readonly string[] = []): Job<Result> {
    call(this.#native, "job_confirm", [this.root, handleOf(id, names)]);
    return new Job(this, id, conversions);
  }

  /** Resolves once no job is running, including those of submits that nothing awaits. */
  async settled(): Promise<void> {
    while (this.#calls.size > 0) await Promise.allSettled(this.#calls);
  }

  /** Takes the steps that follow from a call, and resolves to the jobs that it has submitted. */
  #takeSteps(caller: NativeMemoryQueue, batch?: Submission): Promise<Submitted[]> {
    const steps = this.#follow(caller, batch);
    this.#calls.add(steps);
    return steps.finally(() => this.#calls.delete(steps));
  }

  async #follow(caller: NativeMemoryQueue, batch?: Submission): Promise<Submitted[]> {
    for (let jobs: Submitted[] = []; ; ) {
      const [, description, payload] = unwrap(caller.nextStep(nowMs()));
      if (description === null) return jobs;
      const step: Step = JSON.parse(description as string);
      if (step.step === "stored") this.#record(step, String(payload), batch);
      else if (step.step === "dead") this.#onDead(step);
      // Eager jobs may share the caller's transaction, so they must not overlap.
      else if (step.step === "ready") await this.#run(caller, step.job, step.name);
      else jobs = step.jobs.map((id, call) => [id, step.existed[call] === true]);
    }
  }

  /** Lists a job that has been stored, in place of the one that it has replaced. */
  #record(step: Stored, payload: string, batch: Submission | undefined): void {
    const { job: id, name, metadata } = step;
    const own = step.call === null ? undefined : batch;
    const pending = new Set(step.pending);
    let data: unknown = JSON.parse(payload);
    for (const { pointer, job, kind } of own?.calls[step.call ?? 0]?.inputs ?? []) {
      if (pending.has(job.id)) putAt(data, pointer, job[kind]);
    }
    try {
      if (own) data = revive(data, own.conversions);
    } catch {
      // An argument cannot be decoded. That fails the job, not its submission.
    }
    const { args } = data as { args: unknown[] };
    const record = { id, name, args, metadata, options: { ...(own?.given as object) } };
    const replaced = this.#records.get(id);
    const at = replaced ? this.submitted.indexOf(replaced) : -1;
    if (at >= 0) this.submitted.splice(at, 1);
    this.#records.set(id, record);
    this.submitted.push(record);
  }

  #onDead({ job: id, name, cause, reason, trace, input }: Dead): void {
    this.#running.get(id)?.abort(lost(reason));
    if (cause === "cancelled" || input !== null) return;
    // A test that never reads the result would otherwise not show why nothing has happened.
    console.error(`pinfold: job ${id} (${name}) failed in eager mode: ${trace || reason}`);
  }

  /** Runs one attempt of a job. */
  async #run(caller: NativeMemoryQueue, id: string, name: string): Promise<void> {
    const { definitions, hooks } = this.#app.manifest({ mayBeEmpty: true });
    const definition = definitions.find((one) => one.name === name);
    if (!definition) {
      unwrap(caller.skip(id, `the App has no task named ${JSON.stringify(name)}`));
      return;
    }
    const [, description, payload] = unwrap(caller.start(nowMs(), id));
    if (description === null) return;
    const described = JSON.parse(description as string);
    const [token, source] = [BigInt(described.token), new AbortController()];
    const start: Start = { ...described, token, payload: String(payload) };
    const report = (operation: string, ...args: unknown[]): void =>
      void call(caller, operation, [0, id, ...args]);
    const publish = (progress: Buffer): void => report("worker_progress", progress, token);
    this.#running.set(id, source);
    const outcome = await new Promise<AttemptOutcome>((resolve) =>
      runAttempt(definition, hooks, start, source, publish, resolve),
    );
    if (this.#running.get(id) === source) this.#running.delete(id);
    report(...reportOf(outcome, token));
  }
}

/** Applies an operation at the time that the test sees, which may have replaced the clock. */
function call(queue: NativeMemoryQueue, operation: string, args: unknown[]): NativeValue {
  return unwrap(queue.call(nowMs(), operation, args));
}

function unwrap(reply: Buffer | NativeError): NativeValue {
  if (Array.isArray(reply)) throw PinfoldError.fromNative(reply);
  return readValue(reply);
}

/** Returns the time as the test sees it, which may have replaced the clock with anything. */
function nowMs(): number {
  return Math.trunc(Number(Date.now())) || 0;
}
