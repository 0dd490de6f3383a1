// The objects that `App.task` and `App.remote` return.

import * as argument from "../argument";
import type { Client } from "../client";
import { PinfoldError } from "../error";
import { within } from "../host/timeout";
import { cancelled, SIGNAL } from "../inbox";
import type { NativeCallReceipts, NativeValue } from "../native";
import type { Connection } from "./connection";
import type { Definition } from "./definition";
import type { Hooks, SubmitListener } from "./hooks";
import { handleOf, Job } from "./job";
import { storeOnce } from "./once";
import { type CallOptions, checkJobOptions } from "./options";
import { checkClient, isInSynchronousTransaction, type SqlClient } from "./outbox/driver";
import type { Outboxes } from "./outbox/outbox";
import type { Input } from "./output";
import type { Conversions } from "./serializer";
import { management, type TaskManagement } from "./task-management";
import { checkHandler, computeKeys, passOptions, type Template, templates } from "./template";
import { encodeCall } from "./values";

/** The result of a job whose handler returns `Returned`. JSON has null in place of undefined. */
export type JobResult<Returned> = NullForUndefined<Awaited<Returned>>;

type NullForUndefined<Value> = Value extends undefined ? null : Value;

/** A task that can be submitted. Its handler may be in another program. */
export interface RemoteTask<Args extends unknown[] = unknown[], Result = unknown>
  extends TaskManagement<Result> {
  /** The name of the task. */
  readonly name: string;
  /**
   * Creates a job that runs the task with these arguments, and resolves once the servers have
   * stored it. Rejects with INVALID_ARGUMENT if JSON cannot represent an argument. If the
   * arguments contain the `output` of other jobs, the job waits for those.
   */
  submit(...args: Args): Promise<Job<Result>>;
  /**
   * Creates one job for each list of arguments, as one batch. After an error, no job has been
   * stored, unless its `outcome` is `maybe_applied`.
   *
   * Rejects with INVALID_ARGUMENT if different calls have one key, unless `replace` is set.
   */
  submitMany(calls: readonly Readonly<Args>[]): Promise<Job<Result>[]>;
  /**
   * Inserts a job into the App's outbox, inside the transaction that `client` is in. A commit gives
   * one job, and a rollback none. This needs no server: a worker submits the job later.
   *
   * In a transaction of better-sqlite3, it inserts the row during the call, and throws any error.
   *
   * A pool causes INVALID_ARGUMENT if it comes from node-postgres, or if `App.outbox` has received
   * it and it is not in a transaction of PostgreSQL. A missing table causes INVALID_STATE.
   */
  submitIn(client: SqlClient, ...args: Args): Promise<void>;
  /**
   * Returns the job with this ID like `App.job`, with the task's result type. If the job belongs to
   * another task, its methods reject with NO_NODE. IDs can be guessed, so check who owns a job
   * before you show or cancel it on a user's behalf.
   */
  job(id: string): Job<Result>;
  /** Returns a copy of the task whose jobs use these options in place of the task's defaults. */
  options(options: CallOptions<Args>): RemoteTask<Args, Result>;
}

/** A task whose handler is in this program. Calling it runs the handler directly, without a job. */
export interface Task<Args extends unknown[] = unknown[], Returned = unknown>
  extends RemoteTask<Args, JobResult<Returned>> {
  (...args: Args): Returned;
}

/** @internal A call of a task that is ready to be sent. */
export interface Call {
  readonly payload: string;
  /** The outputs among the arguments. */
  readonly inputs: readonly Input[];
  /** The results of the options that are functions. */
  readonly keys: readonly string[];
  /** The metadata, if hooks have seen it. */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** @internal What a task needs to submit and find its jobs, apart from their options. */
export interface Route {
  readonly connection: Connection;
  readonly hooks: Hooks;
  readonly conversions: Conversions;
  readonly outboxes: Outboxes;
  /** The name of the task, followed by its aliases. */
  readonly names: readonly [string, ...string[]];
}

/** @internal Calls of one task that are stored together. */
export interface Batch {
  readonly template: Template;
  readonly calls: readonly Call[];
  /** One name for each call, or none unless the caller is a task with `submitOnce`. */
  readonly receipts: readonly string[];
  readonly isMany: boolean;
}

/** @internal The job of one call, and whether it existed before the call. */
export type Submitted = readonly [id: string, existed: boolean];

/** @internal Returns a task that submits jobs. Its methods do not depend on `this`. */
export function submitter<Args extends unknown[], Result>(
  route: Route,
  template: Template,
  definition?: Definition,
): RemoteTask<Args, Result> {
  const { connection, hooks, conversions, names } = route;
  const { name, options: defaults } = template;
  const timeoutMs = defaults.submitTimeoutMs;
  const subject = `task ${JSON.stringify(name)}`;
  const after = (defaults.after ?? []).filter((job) => job instanceof Job);
  const functions = template.native.functions();
  const prepare = (args: Args, listeners: SubmitListener[]): Call => {
    definition?.checkCount(args);
    const inputs: Input[] = [];
    const payload = encodeCall(name, args, conversions, inputs);
    const keys = computeKeys(template, functions, args);
    if (hooks.onSubmit.length === 0) return { payload, inputs, keys };
    return {
      payload,
      inputs,
      keys,
      metadata: hooks.metadataOf(name, defaults.metadata, listeners),
    };
  };
  // The queue does not say which task has the invalid option or the oversized payload.
  const rethrow = (error: unknown): never => {
    if (!(error instanceof PinfoldError) || error.codeName !== "INVALID_ARGUMENT") throw error;
    throw argument.invalid(`cannot submit ${subject}: ${error.message}`);
  };
  const store = async (
    batch: Batch,
    awaited: ReadonlySet<Job>,
    signal?: AbortSignal,
  ): Promise<Job<Result>[]> => {
    const unchecked = [...awaited].filter((job) => job.isUnchecked);
    if (unchecked.length > 0) await checkTasks(connection, unchecked, signal);
    try {
      const jobs = await connection.use((client) => submitBatch(client, batch, signal));
      return jobs.map(([id, existed]) => new Job(connection, id, conversions, existed));
    } catch (error) {
      return rethrow(error);
    }
  };
  const awaitedBy = (batch: Batch): Set<Job> => {
    checkHandler(template);
    const awaited = new Set(after);
    for (const { inputs } of batch.calls) for (const { job } of inputs) awaited.add(job);
    for (const job of awaited) job.checkOrigin(`task ${name}`, connection);
    return awaited;
  };
  const send = async (batch: Batch): Promise<Job<Result>[]> => {
    const awaited = awaitedBy(batch);
    const { testQueue } = connection;
    if (testQueue) {
      return testQueue.submit<Result>({ ...batch, given: defaults, conversions }).catch(rethrow);
    }
    const storing = (signal?: AbortSignal): Promise<Job<Result>[]> =>
      connection.delayClose(store(batch, awaited, signal));
    if (timeoutMs === undefined) return storing(defaults.signal);
    const stored = await within(Number(timeoutMs), defaults.signal, storing);
    if (stored) return stored.value;
    const message = `cannot submit ${subject}: the servers did not respond within ${timeoutMs} ms`;
    throw new PinfoldError("TIMEOUT", message, { outcome: "maybe_applied" });
  };
  const submitAll = (list: readonly Args[], isMany: boolean): Promise<Job<Result>[]> => {
    return hooks.reportSubmit((listeners) => {
      const calls = list.map((args) => prepare(args, listeners));
      const take = (attempt: NativeCallReceipts): string[] => {
        const taken = attempt.take(submitArguments({ template, calls, receipts: [], isMany }));
        return Array.isArray(taken) ? rethrow(PinfoldError.fromNative(taken)) : taken.receipts;
      };
      return storeOnce(connection, take, (receipts) => send({ template, calls, receipts, isMany }));
    });
  };
  const submit = async (...args: Args): Promise<Job<Result>> =>
    (await submitAll([args], false))[0] as Job<Result>;
  /** Inserts a row. Unless it has to ask a server first, it throws during the call. */
  const insert = (client: SqlClient, call: Call): unknown => {
    const batch = { template, calls: [call], receipts: [], isMany: false };
    const { signal } = defaults;
    if (signal?.aborted) throw cancelled(signal, "aborted before it was submitted");
    route.outboxes.check(client);
    if (connection.testQueue) return send(batch);
    const write = (): unknown => {
      try {
        return route.outboxes.insert(client, submitArguments(batch));
      } catch (error) {
        return rethrow(error);
      }
    };
    const unchecked = [...awaitedBy(batch)].filter((job) => job.isUnchecked);
    if (unchecked.length === 0) return write();
    if (isInSynchronousTransaction(client)) {
      const problem =
        "a job from task.job(id) must be read before a synchronous transaction uses it";
      throw argument.invalid(`cannot submit ${subject}: ${problem}`);
    }
    return checkTasks(connection, unchecked, signal).then(write);
  };
  templates.set(submit, template);
  const job = (id: string): Job<Result> =>
    connection.testQueue?.job(id, conversions, names) ??
    new Job(connection, id, conversions, false, handleOf(id, names));
  return {
    ...management(route, job),
    name,
    submit,
    submitIn(client, ...args) {
      const [mustThrow, errors] = [isInSynchronousTransaction(client), [] as unknown[]];
      const inserted = hooks.reportSubmit(async (listeners) => {
        try {
          await insert(checkClient(`${subject}: client`, client), prepare(args, listeners));
        } catch (error) {
          errors.push(error);
          throw error;
        }
      });
      if (!mustThrow || errors.length === 0) return inserted;
      // The transaction would commit before a rejection could reach it.
      inserted.catch(() => {});
      throw errors[0];
    },
    async submitMany(calls) {
      const list = Array.from(argument.list(`${subject}: calls`, calls), (args, index) =>
        Array.isArray(args) ? args : argument.list(`${subject}: calls[${index}]`, args),
      );
      return list.length === 0 ? [] : submitAll(list as Args[], true);
    },
    job,
    options(options) {
      const overrides = checkJobOptions(`${subject}: options`, options, SIGNAL);
      argument.signal(`${subject}: options.signal`, overrides.signal);
      const native = passOptions(`${subject}: options`, overrides, (...args) =>
        template.native.withOptions(...args),
      );
      const changed = { ...template, native, options: { ...defaults, ...overrides } };
      return submitter(route, changed, definition);
    },
  };
}

/** Checks jobs from `task.job(id)` together, and rejects with the error of the first that fails. */
async function checkTasks(
  { readWindow }: Connection,
  jobs: readonly Job[],
  signal: AbortSignal | undefined,
): Promise<void> {
  for (let start = 0; start < jobs.length; start += readWindow) {
    const group = jobs.slice(start, start + readWindow);
    // Node warns of a signal with more than ten listeners, so each check gets its own.
    const controllers = signal ? group.map(() => new AbortController()) : [];
    const forward = (): void => {
      for (const controller of controllers) controller.abort(signal?.reason);
    };
    if (signal?.aborted) forward();
    signal?.addEventListener("abort", forward);
    const checks = await Promise.allSettled(
      group.map((job, index) => job.checkTask({ signal: controllers[index]?.signal })),
    );
    signal?.removeEventListener("abort", forward);
    for (const check of checks) if (check.status === "rejected") throw check.reason;
  }
}

/** Stores a batch, and resolves to each call's job. */
function submitBatch(
  client: Client,
  batch: Batch,
  signal: AbortSignal | undefined,
): Promise<Submitted[]> {
  const decode = (value: NativeValue): Submitted[] =>
    (value[1] as NativeValue[]).map((job) => [job[1] as string, job[2] as boolean]);
  return client.inbox.recipe(SUBMIT, () => submitArguments(batch), decode, { signal }, SIGNAL);
}

/** @internal The operation that submits a batch. */
export const SUBMIT = "task_submit";

/** @internal Returns the arguments of {@link SUBMIT}. */
export function submitArguments({ template, calls, receipts, isMany }: Batch): unknown[] {
  return [template.connection.root, template.native, calls.map(toEntry), receipts, isMany];
}

/** Returns a call in the form that the native module reads fastest. */
function toEntry({ payload, keys, inputs, metadata }: Call): unknown {
  if (keys.length === 0 && inputs.length === 0 && !metadata) return payload;
  const toInput = ({ pointer, job, kind }: Input): unknown => [pointer, job.id, kind === "outcome"];
  return [
    payload,
    keys.length > 0 ? keys : undefined,
    inputs.length > 0 ? inputs.map(toInput) : undefined,
    metadata && Object.entries(metadata),
  ];
}
