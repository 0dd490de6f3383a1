// A job that exists only in the memory of a test.

import * as argument from "../../argument";
import type { DeadLetter, SubmitOptions, TaskStatus } from "../../vocabulary";
import type { Connection } from "../connection";
import { type JobInfo, type JobState, toJobInfo } from "../info";
import { Job, JobFailedError } from "../job";
import { type Input, putAt } from "../output";
import type { Conversions } from "../serializer";
import { decodeValue } from "../values";
import type { TestQueue } from "./queue";

/** @internal The state of a job, which the servers would otherwise store. */
export class StoredJob {
  readonly id: string;
  payload = "";
  options: SubmitOptions = {};
  /** The places of the outputs in `payload`. */
  places: readonly Input[] = [];
  inputs: readonly StoredJob[] = [];
  readonly dependents = new Set<StoredJob>();
  /** The job whose output the handler has returned. */
  forward: StoredJob | undefined;
  failedInput: StoredJob | undefined;
  abort = new AbortController();
  state: TaskStatus["place"] = "waiting";
  attempt = 1;
  /** The number of attempts that have started. */
  attempts = 0;
  waitsFor = "recording mode runs no jobs";
  failure: Pick<DeadLetter, "cause" | "reason" | "trace"> | undefined;
  result = "null";
  progress = "null";
  submittedMs = Date.now();
  startedMs = 0;
  finishedMs = 0;

  constructor(id: string) {
    this.id = id;
  }

  get name(): string {
    return this.options.name ?? "";
  }

  get awaited(): readonly StoredJob[] {
    return this.forward ? [this.forward] : this.inputs;
  }

  get isFinished(): boolean {
    return this.state === "done" || this.state === "dead";
  }

  get publicState(): JobState {
    if (this.state === "dead") return this.failure?.cause === "cancelled" ? "cancelled" : "failed";
    if (this.state !== "waiting") return this.state === "done" ? "done" : "running";
    if (this.awaited.some(({ state }) => state !== "done")) return "blocked";
    return !this.startedMs && this.#dueMs > Date.now() ? "delayed" : "waiting";
  }

  get #dueMs(): number {
    const { delayMs = 0, notBeforeMs = 0 } = this.options;
    return Math.max(delayMs ? this.submittedMs + Number(delayMs) : 0, Number(notBeforeMs));
  }

  /** Returns the payload as data, with the result of each input that is done in its place. */
  fillIn(): unknown {
    const data: unknown = JSON.parse(this.payload);
    const byId = new Map(this.inputs.map((input) => [input.id, input]));
    for (const { pointer, job } of this.places) {
      const source = byId.get(job.id);
      putAt(data, pointer, source?.state === "done" ? JSON.parse(source.result) : job.output);
    }
    return data;
  }

  describeWait(): string {
    const blocker = this.awaited.find(({ state }) => state !== "done");
    return blocker ? `the task waits for input ${blocker.id}` : this.waitsFor;
  }

  info(conversions: Conversions): JobInfo {
    const { id, name, state, attempts } = this;
    const failure = state === "done" ? undefined : this.failure;
    const description = {
      ...{ id, name, state: this.publicState, attempts, worker: "" },
      ...(failure ?? { cause: null, reason: "", trace: "" }),
      inputs: state === "done" ? [] : this.awaited.map((input) => input.id),
      submitted_ms: this.submittedMs,
      due_ms: state === "waiting" ? this.#dueMs : 0,
      started_ms: this.startedMs,
      finished_ms: this.finishedMs,
      waits_for: state === "waiting" ? this.describeWait() : "",
      metadata: this.options.metadata ?? {},
    };
    return toJobInfo(JSON.stringify(description), this.payload, conversions);
  }
}

/** @internal A job whose methods never wait, because no worker can change its state later. */
export class MemoryJob<Result> extends Job<Result> {
  readonly #queue: TestQueue;
  readonly #conversions: Conversions;

  constructor(connection: Connection, queue: TestQueue, id: string, conversions: Conversions) {
    super(connection, id, conversions);
    this.#queue = queue;
    this.#conversions = conversions;
  }

  get #stored(): StoredJob {
    return this.#queue.find(this.id);
  }

  override isIn(connection: Connection): boolean {
    return connection.testQueue === this.#queue;
  }

  override async result(): Promise<Result> {
    const { id, name, state, attempt, result, failure } = this.#finished();
    if (state === "done") {
      return decodeValue(`the result of job ${id}`, result, this.#conversions) as Result;
    }
    throw new JobFailedError({ task: id, name, attempt, ...failure } as DeadLetter, null);
  }

  override async status(): Promise<TaskStatus> {
    const { id: task, state, attempt, failure } = this.#stored;
    const { cause, reason } = failure ?? { cause: "" as const, reason: "" };
    const waitsFor = state === "waiting" ? this.#stored.describeWait() : "";
    return { task, place: state, state, attempt, worker: "", cause, reason, waitsFor };
  }

  override async info(): Promise<JobInfo> {
    return this.#stored.info(this.#conversions);
  }

  override async progress<Progress>(): Promise<Progress | null> {
    const { id, state, progress } = this.#stored;
    if (state !== "assigned") return null;
    return decodeValue(`the progress of job ${id}`, progress) as Progress;
  }

  override async *watchProgress<Progress>(): AsyncGenerator<Progress, void, undefined> {
    this.#finished();
    yield* [];
  }

  override async cancel(reason = ""): Promise<boolean> {
    return this.#queue.cancel(this.#stored, reason);
  }

  override async retry(): Promise<boolean> {
    return this.#queue.retry(this.#stored);
  }

  override async forget(): Promise<boolean> {
    return this.#queue.forget(this.#stored);
  }

  #finished(): StoredJob {
    const job = this.#stored;
    if (job.isFinished) return job;
    throw argument.late(`job ${job.id} has not finished: ${job.describeWait()}`);
  }
}
