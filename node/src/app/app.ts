import * as argument from "../argument";
import { optionFields } from "../client";
import { PinfoldError } from "../error";
import { observeStopRequests, runUntilSignal } from "../host/signals";
import { SIGNAL } from "../inbox";
import { type NativeTemplates, type NativeValue, native } from "../native";
import type { Hold, WaitOptions } from "../recipes/hold";
import { GRACE_MS } from "../recipes/tasks/worker";
import * as record from "../record";
import { CLIENT_DEFAULTS, type ClientOptions } from "../vocabulary";
import { Connection } from "./connection";
import { runDirectly } from "./current";
import { Definition, type Handler, TRAIT_NAMES, type Traits, toTraits } from "./definition";
import { Hooks, type Lifespan, type Middleware, StoppedError, type SubmitHook } from "./hooks";
import {
  JOB_STATES,
  type JobCounts,
  type JobInfo,
  type JobQuery,
  type Page,
  toJobCounts,
  toJobInfo,
} from "./info";
import { checkId, Job } from "./job";
import { onAppCreated, refuseWhileLoading } from "./loading";
import { checkJobOptions, checkSubmitTimeout, type JobOptions } from "./options";
import type { SqlClient } from "./outbox/driver";
import { type Outbox, Outboxes, type OutboxOptions } from "./outbox/outbox";
import type { IfUntyped, Open } from "./parameters";
import { provide } from "./provide";
import { checkRetention, type Retention, type RetentionOptions } from "./retention";
import type { RetryOn } from "./retry-on";
import {
  type AddScheduleOptions,
  SCHEDULE_NAMES,
  type ScheduleInfo,
  type TaskSchedule,
  toSchedule,
  toScheduleInfo,
} from "./schedule";
import { type Conversions, type Serializer, toConversions } from "./serializer";
import { type JobResult, type RemoteTask, type Route, submitter, type Task } from "./task";
import {
  checked,
  checkHandler,
  newTemplates,
  passOptions,
  type Template,
  templates,
} from "./template";
import { type Manifest, startWorker } from "./worker";

/** Options for `new App`. The inherited options configure the App's client. */
export interface AppOptions extends Omit<ClientOptions, "renewSession">, RetentionOptions {
  /** The servers, as `host:port,host:port`. Default: PINFOLD_HOSTS, or else `127.0.0.1:2181`. */
  readonly hosts?: string | undefined;
  /** The abilities of the App's workers, which are matched against each task's `needs`. */
  readonly abilities?: readonly string[] | undefined;
  /** The default of the job option `submitTimeoutMs`. Default: no limit. */
  readonly submitTimeoutMs?: number | undefined;
  /** Adds types, such as `Date`, for arguments and results. Callers and workers both need it. */
  readonly serializer?: Serializer | undefined;
  /** The number of waiting jobs at which `submit` rejects with QUEUE_FULL. Default: no limit. */
  readonly maxWaiting?: number | undefined;
  /** Options for every task, including remote ones. A task's own options override them. */
  readonly taskDefaults?: TaskDefaults | undefined;
}

/** The options that an App can set for all of its tasks. */
export type TaskDefaults = Omit<TaskOptions, "schedule" | "aliases">;

/** Options for `App.task`. The inherited options are the defaults for each job. */
export interface TaskOptions<Args extends unknown[] = unknown[]> extends JobOptions<Args> {
  /** One or more schedules that submit the task. A worker stores them when it starts. */
  readonly schedule?: TaskSchedule<Args> | readonly TaskSchedule<Args>[] | undefined;
  /**
   * Whether the task has its process to itself under `pinfold work --concurrency`. Set this for a
   * handler that blocks the event loop. Default: `false`.
   */
  readonly exclusive?: boolean | undefined;
  /**
   * Whether a later attempt finds the jobs that an earlier one has submitted, instead of repeating
   * them. Two submits count as the same if they have the same task, key and arguments. Default:
   * `false`.
   *
   * The submits must also have the same `after`. The order of a list counts, but not that of the
   * submits, of a set or of an object's keys. A handler that makes the same submit twice gets two
   * jobs, and its next attempt finds both. The option does not cover a submit to another App's
   * queue, or one after the handler has returned.
   *
   * The earlier job is returned in any state. Its result is kept until the submitting job is done
   * or deleted, unless the earlier submit found an existing job by its key. If the job was done and
   * has been forgotten or purged, its ID is still returned. If it was deleted without a result, it
   * is submitted again.
   */
  readonly submitOnce?: boolean | undefined;
  /**
   * Former names of the task. Workers also run the jobs that have these names, and a schedule that
   * is named after the task continues where its predecessor stopped.
   */
  readonly aliases?: readonly string[] | undefined;
  /**
   * The errors that lead to another attempt. Any other error fails the job at once. `RetryError`, a
   * time limit and a crash are always retried. Default: every error.
   *
   * The worker tests the error that leaves the outermost middleware, and subclasses match too. An
   * `AggregateError` is retried if it matches, or if each member matches or is a `RetryError` or
   * `GiveBackError`. A function must be synchronous. If it throws, that is logged, and the job
   * fails at once with the handler's error. The option has no effect on an uncaught error outside
   * the handler's promise.
   */
  readonly retryOn?: RetryOn | undefined;
}

/** Options for `App.work` and `App.worker`. */
export interface WorkOptions {
  /** The maximum number of jobs that run at the same time. Default: 8. */
  readonly concurrency?: number | undefined;
  /** The ID of the worker, which must be unique among live workers. Default: a generated ID. */
  readonly id?: string | undefined;
  /**
   * How long running jobs may continue when the worker stops or an ability that they need moves, in
   * milliseconds. Default: 8000.
   */
  readonly graceMs?: number | undefined;
}

/** A worker that runs the tasks of an App inside this process. */
export interface AppWorker {
  /** The ID of the worker. */
  readonly id: string;
  /** Resolves when the worker has stopped, and rejects if an error ends it. */
  readonly ended: Promise<void>;
  /**
   * Takes the jobs that need `ability` for as long as `hold` lasts. Resolves once the hold has
   * ended and every handler that needs the ability has returned.
   *
   * No handler starts after the hold has ended. If a `run` ends the hold for a move or a stop,
   * running handlers have the worker's `graceMs` to finish, and can still use `hold.write`. Their
   * signals then abort. If the hold is lost or released, the signals abort at once. Those jobs
   * return to the queue without using an attempt, but a job with `maxAttempts: 1` fails.
   *
   * Rejects with INVALID_ARGUMENT if the ability is empty or reserved, if the worker already has
   * it, or if it does not fit into the worker's registration. If the worker fails, rejects with its
   * error. If it has stopped, or stops more than a second before the hold ends, rejects with
   * INVALID_STATE. A worker that has ended does not wait for a handler that ignores its signal, and
   * neither does this call.
   */
  provide(ability: string, hold: Hold): Promise<void>;
  /**
   * Takes no new jobs, and waits up to `graceMs` for the running ones. Unfinished jobs then return
   * to the queue without using an attempt.
   */
  stop(options?: Pick<WorkOptions, "graceMs">): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

const CONCURRENCY = 8;
const [PAGE, MAX_PAGE] = [100, 1_000];
const PAGE_NAMES = { after: 1, limit: 1, newestFirst: 1 };
const QUERY_NAMES = { ...PAGE_NAMES, state: 1, task: 1, workflow: 1, signal: 1 };
const { renewSession: _renewSession, ...CLIENT_NAMES } = CLIENT_DEFAULTS;
const RETENTION_NAMES = { keepResultsMs: 1, keepFailedMs: 1, maxResults: 1, maxReceipts: 1 };
const APP_NAMES = {
  ...CLIENT_NAMES,
  ...RETENTION_NAMES,
  hosts: 1,
  abilities: 1,
  maxWaiting: 1,
  submitTimeoutMs: 1,
  serializer: 1,
  taskDefaults: 1,
};

/**
 * A set of named tasks that share one queue.
 *
 *     export const app = new App("/shop");
 *     export const add = app.task("add", async (x: number, y: number) => x + y);
 *
 * Run the tasks with `npx pinfold work tasks.js`, and call them with `await add.submit(1, 2)`.
 *
 * An App connects on first use and replaces an expired session. It keeps the process alive only
 * while a call is pending or a worker is running, so a program does not have to close it.
 */
export class App {
  /** The root znode of the queue. */
  readonly root: string;
  /** @internal */
  readonly connection: Connection;
  readonly #retention: Retention;
  readonly #abilities: readonly string[];
  /** The options that apply to each job unless its task overrides them. */
  readonly #jobDefaults: JobOptions;
  /** The `taskDefaults` that only apply where a handler runs. */
  readonly #traitDefaults: Pick<TaskDefaults, keyof typeof TRAIT_NAMES>;
  readonly #definitions = new Map<string, Definition>();
  readonly #templates: NativeTemplates;
  /** The template of each defined task, by each of its names. */
  readonly #defined = new Map<string, Template>();
  /** The templates of the tasks that have declared schedules. */
  readonly #scheduled: Template[] = [];
  readonly #conversions: Conversions;
  readonly #hooks = new Hooks();
  readonly #outboxes: Outboxes;
  readonly #workers = new Set<Promise<AppWorker>>();

  /** Creates an App whose queue is stored under `root`, such as `/shop`. */
  constructor(root: string, options?: AppOptions) {
    if (!argument.text("root", root).startsWith("/")) {
      throw argument.invalid(`root must be a path such as "/shop", not ${JSON.stringify(root)}`);
    }
    const given = argument.options("options", options, APP_NAMES);
    const { keepResultsMs, keepFailedMs, maxResults, maxReceipts, taskDefaults, ...others } = given;
    const { hosts, abilities, maxWaiting = 0, submitTimeoutMs, serializer, ...client } = others;
    if (hosts !== undefined) argument.text("options.hosts", hosts);
    // A child of `pinfold work` passes these options on without opening a client.
    optionFields("", client);
    const [retention, periods] = checkRetention({
      keepResultsMs,
      keepFailedMs,
      maxResults,
      maxReceipts,
    });
    this.#retention = retention;
    this.root = root;
    this.connection = new Connection(root, { hosts, client }, periods);
    this.#abilities = argument.texts("options.abilities", abilities);
    const defaults = checkJobOptions("options.taskDefaults", taskDefaults, TRAIT_NAMES);
    const { exclusive, submitOnce, retryOn, ...jobDefaults } = defaults;
    toTraits("options.taskDefaults", defaults);
    this.#traitDefaults = { exclusive, submitOnce, retryOn };
    this.#jobDefaults = {
      maxWaiting: argument.uint32("options.maxWaiting", maxWaiting),
      submitTimeoutMs: checkSubmitTimeout("options.submitTimeoutMs", submitTimeoutMs),
      ...jobDefaults,
    };
    this.#templates = newTemplates("options.taskDefaults", this.#jobDefaults);
    this.#conversions = toConversions("options.serializer", serializer);
    this.#outboxes = new Outboxes(root, client.maxRequestBytes);
    onAppCreated(this);
  }

  /**
   * Defines a task. The handler's arguments and result must be JSON values, or have a type from
   * the App's `serializer`.
   *
   * If the handler throws, the attempt fails and the job is retried. `FatalError`, `RetryError` and
   * `GiveBackError` change that. Throws if the App already has a task with this name.
   */
  task<Args extends unknown[] = never[], Returned = unknown>(
    name: string,
    handler: (...args: Args) => Returned,
    options?: NoInfer<TaskOptions<Args> | IfUntyped<Args, TaskOptions<Open<Args>>, never>>,
  ): IfUntyped<Args, Task<Open<Args>, Returned> & Task<Args, Returned>, Task<Args, Returned>>;
  task<Args extends unknown[], Returned>(
    name: string,
    handler: (...args: Args) => Returned,
    options?: TaskOptions<Args>,
  ): Task<Args, Returned> {
    const subject = checkName(name);
    argument.listener(`${subject}: handler`, handler ?? null);
    const given = checkJobOptions(`${subject}: options`, options, {
      schedule: 1,
      ...TRAIT_NAMES,
      aliases: 1,
    });
    const { schedule = [], aliases, exclusive: _, submitOnce: _once, retryOn: _on, ...own } = given;
    const names = [name, ...argument.texts(`${subject}: options.aliases`, aliases)] as const;
    for (const one of names) {
      const task = checkName(one);
      if (this.#definitions.has(one)) {
        throw argument.invalid(`${task} is defined twice in ${this.root}; rename one of them`);
      }
    }
    const traits = toTraits(`${subject}: options`, { ...this.#traitDefaults, ...given });
    const route = this.#route(names);
    const template = this.#template(names, own as JobOptions<never>, traits);
    const schedules = [schedule].flat().map((one) => toSchedule(template, one, this.#conversions));
    checked(`${subject}: `, () => template.native.define(JSON.stringify(schedules)));
    if (schedules.length > 0) this.#scheduled.push(template);
    for (const one of names) {
      this.#definitions.set(one, new Definition(one, handler as Handler, traits, route));
      this.#defined.set(one, template);
    }
    const call = (...args: Args): Returned => runDirectly(name, args, () => handler(...args));
    const methods = submitter<Args, JobResult<Returned>>(
      route,
      template,
      this.#definitions.get(name),
    );
    const task = Object.defineProperties(call, Object.getOwnPropertyDescriptors(methods));
    return task as Task<Args, Returned>;
  }

  /**
   * Returns a task whose handler is in another program, which may be written in another language.
   * To type it, pass its signature: `app.remote<(x: number, y: number) => number>("add")`.
   *
   * A job inherits the attempts, limits, `needs` and `onFailure` of the task's definition, unless
   * `options` sets them.
   */
  remote<Signature extends (...args: never[]) => unknown = (...args: unknown[]) => unknown>(
    name: string,
    options?: JobOptions<Parameters<Signature>>,
  ): RemoteTask<Parameters<Signature>, JobResult<ReturnType<Signature>>> {
    const defaults = checkJobOptions(`${checkName(name)}: options`, options);
    return submitter(this.#route([name]), this.#template([name], defaults as JobOptions<never>));
  }

  /**
   * Adds a function that prepares each worker process, and may return a function that cleans up.
   * If it throws, the worker does not start. A failing clean-up is logged.
   */
  lifespan(lifespan: Lifespan): void {
    this.#hooks.addLifespan(lifespan);
  }

  /**
   * Adds a function that runs around each attempt and calls `next` once. It can fail the attempt,
   * but can neither replace the result nor suppress a failure. The first one is the outermost.
   *
   * The result has already been encoded, so changing it has no effect. If the handler returns
   * another job's output, the middleware sees that placeholder. If a middleware does not run the
   * handler exactly once, the attempt fails with an error that names it. After a cancellation,
   * `next` rejects with the reason of `task.signal`, and the handler is not called.
   */
  middleware(middleware: Middleware): void {
    this.#hooks.addMiddleware(middleware);
  }

  /**
   * Adds a synchronous function that runs in the caller before each job is stored, and may change
   * its metadata. If it throws, nothing is submitted. It does not run for the jobs of a schedule.
   * It may return a function, which is called when the submit has ended, with the error if any.
   */
  onSubmit(hook: SubmitHook): void {
    this.#hooks.addOnSubmit(hook);
  }

  /**
   * Declares the table through which `submitIn` commits jobs together with your own rows. The App's
   * workers relay its rows through `database`, which must not be inside your transactions: pass a
   * pool, or a connection of its own. A database of better-sqlite3 can be shared.
   *
   * Further calls add databases with the same table. The `query` method of any other driver returns
   * rows or `{ rows }`, and takes parameters as `$1` for PostgreSQL and `?` for SQLite. The outbox
   * runs `SELECT version()` once to tell them apart, unless you set `dialect`.
   */
  outbox(database: SqlClient, options?: OutboxOptions): Outbox {
    return this.#outboxes.add(database, options);
  }

  /** Returns the job with this ID, without contacting the servers. Throws if `id` is malformed. */
  job<Result = unknown>(id: string): Job<Result> {
    const [connection, conversions] = [this.connection, this.#conversions];
    return (
      connection.testQueue?.job(id, conversions) ?? new Job(connection, checkId(id), conversions)
    );
  }

  /**
   * Resolves to a page of jobs in the order of submission. Only the last page is short.
   *
   * The pages list every job that matches throughout the listing, or the call fails with
   * `CONNECTION_LOSS`. On Apache ZooKeeper, it downloads the arguments of every job that it
   * examines.
   */
  async jobs(query?: JobQuery): Promise<JobInfo[]> {
    const { signal, workflow, ...filter } = argument.options("query", query, QUERY_NAMES);
    const [page, conversions] = [this.#toPage(filter), this.#conversions];
    const decode = (value: NativeValue): JobInfo[] =>
      (value[1] as NativeValue[]).map((job) => toJobInfo(job[1] as string, job[2], conversions));
    if (workflow instanceof Job) {
      workflow.checkOrigin("query.workflow", this.connection);
      await workflow.checkTask({ signal });
    } else if (workflow !== undefined && typeof workflow !== "string") {
      throw argument.invalid("query.workflow must be a job or its ID");
    }
    const id = workflow instanceof Job ? workflow.id : workflow;
    const args = [...page, id === undefined ? "" : checkId(id)];
    return this.connection.endpoint.request("app_jobs", args, decode, { signal });
  }

  /**
   * Resolves to the number of jobs in each state. This reads the unfinished and failed jobs.
   *
   * On Apache ZooKeeper, the call also downloads the arguments of the jobs that it examines, and
   * limits each sample to about 64 MiB.
   */
  async counts(options?: WaitOptions): Promise<JobCounts> {
    return this.connection.endpoint.request("app_counts", [], toJobCounts, options);
  }

  /** Stops giving jobs to all workers. Running jobs continue, and new jobs are accepted. */
  pause(options?: WaitOptions): Promise<void> {
    return this.connection.endpoint.request("app_pause", [], record.done, options);
  }

  /** Gives jobs to workers again after `pause`. */
  resume(options?: WaitOptions): Promise<void> {
    return this.connection.endpoint.request("app_resume", [], record.done, options);
  }

  /**
   * Stores a schedule now, or replaces the one that was added under this name. The schedule stays
   * until it is removed, whichever workers start or stop. It keeps the options that the task has
   * now, including those of `task.options(...)`. Adding an identical schedule again has no effect.
   *
   * Rejects with INVALID_ARGUMENT if a schedule with this name is declared beside a task.
   *
   * A replaced schedule stays paused if it was, and keeps its due times if its timing is unchanged.
   * A copy of a task that sets a key or a delay is rejected.
   *
   * If a worker later declares the same name, the added schedule stays, and the worker logs a
   * warning. Once it is removed, the next worker to start stores the declared one.
   */
  async addSchedule<Args extends unknown[] = unknown[]>(
    name: string,
    task: Pick<RemoteTask<Args>, "name" | "submit"> | string,
    options: NoInfer<
      AddScheduleOptions<Args> | IfUntyped<Args, AddScheduleOptions<Open<Args>>, never>
    >,
  ): Promise<void> {
    const subject = `schedule ${JSON.stringify(argument.text("name", name))}`;
    const { signal, ...timing } = argument.options<Omit<AddScheduleOptions, "name">>(
      `${subject}: options`,
      options,
      { ...SCHEDULE_NAMES, ...SIGNAL },
    );
    const template =
      typeof task === "string"
        ? (this.#defined.get(task) ?? templates.get(this.remote(task).submit))
        : templates.get(task?.submit);
    if (!template) throw argument.invalid(`${subject}: task must be a task or its name`);
    if (template.connection.root !== this.root) {
      throw argument.invalid(`${subject}: ${template.name} is a task of another App`);
    }
    checkHandler(template);
    const schedule = JSON.stringify(toSchedule(template, { ...timing, name }, this.#conversions));
    const args = [checked("", () => template.native.addedSchedule(schedule))];
    this.#definitions.get(template.name)?.checkCount(timing.args ?? []);
    checked("", () => this.#templates.checkUndeclared(name));
    return this.connection.endpoint.request("app_add_schedule", args, record.done, {
      signal,
    });
  }

  /**
   * Removes a schedule, and resolves to whether it existed. Its jobs are not affected. Rejects with
   * INVALID_ARGUMENT if the schedule is declared beside a task.
   */
  async removeSchedule(name: string, options?: WaitOptions): Promise<boolean> {
    const [{ endpoint }, args] = [this.connection, [argument.text("name", name)]];
    const existed = await endpoint.request("app_remove_schedule", args, record.truth, options);
    if (!existed) checked("", () => this.#templates.checkUndeclared(name));
    return existed;
  }

  /** Resolves to the stored schedules by name, including those that workers have declared. */
  schedules(options?: WaitOptions): Promise<ScheduleInfo[]> {
    const decode = (value: NativeValue): ScheduleInfo[] =>
      (value[1] as NativeValue[]).map((it) =>
        toScheduleInfo(it[1] as string, it[2], this.#conversions),
      );
    return this.connection.endpoint.request("app_schedules", [], decode, options);
  }

  /**
   * Runs the tasks inside this process until it receives SIGTERM or SIGINT, then stops as
   * `AppWorker.stop` does. A second signal, at least 500 ms later, ends the grace period.
   *
   * Unlike `pinfold work`, this cannot kill a handler that hangs, and does not survive a crash.
   */
  async work(options?: WorkOptions): Promise<void> {
    const isStopping = observeStopRequests();
    const worker = await this.#startWorker(options, isStopping).catch((error: unknown) => {
      if (!(error instanceof StoppedError)) throw error;
    });
    if (!worker) return;
    if (isStopping()) return worker.stop();
    await runUntilSignal(worker.ended, (isRepeated) =>
      worker.stop(isRepeated ? { graceMs: 0 } : {}),
    );
  }

  /**
   * Starts a worker and a master candidate inside this process, and resolves once they are
   * registered. The worker runs the tasks that have been defined so far.
   */
  worker(options?: WorkOptions): Promise<AppWorker> {
    return this.#startWorker(options);
  }

  async #startWorker(
    options: WorkOptions | undefined,
    isStopping?: () => boolean,
  ): Promise<AppWorker> {
    refuseWhileLoading("app.work() or app.worker()");
    const given = argument.options("options", options, { concurrency: 1, id: 1, graceMs: 1 });
    const capacity = argument.uint32("options.concurrency", given.concurrency ?? CONCURRENCY);
    if (capacity === 0) throw argument.invalid("options.concurrency must be at least 1");
    if (given.graceMs !== undefined) argument.uint32("options.graceMs", given.graceMs);
    const manifest = this.manifest();
    const started = new Promise<AppWorker>((resolve, reject) => {
      const running = this.connection.useSeparate(async (client) => {
        const settings = { id: given.id, capacity };
        const { worker, ended } = await startWorker(client, manifest, settings, isStopping);
        const stop: AppWorker["stop"] = async (stopOptions) => {
          const { graceMs } = argument.options("options", stopOptions, { graceMs: 1 });
          await worker.stop({ timeoutMs: graceMs ?? given.graceMs });
          await ended;
        };
        resolve({
          id: worker.id,
          ended,
          provide: (ability, hold) =>
            provide(worker.provider, ability, hold, given.graceMs ?? GRACE_MS),
          stop,
          [Symbol.asyncDispose]: () => stop(),
        });
        await ended;
      });
      running.catch(reject).finally(() => this.#workers.delete(started));
    });
    this.#workers.add(started);
    return started;
  }

  /**
   * Stops the App's workers in this process, and waits up to 10 seconds for the submits that are
   * under way. Closing the session then rejects pending calls. A later call connects again.
   */
  async close(options?: Pick<WorkOptions, "graceMs">): Promise<void> {
    const { graceMs } = argument.options("options", options, { graceMs: 1 });
    await this.stopWorkers(graceMs);
    await this.connection.closeAfterSubmits();
  }

  /** @internal */
  async stopWorkers(graceMs: number | undefined): Promise<void> {
    // A worker that has failed reports its error through `ended`.
    await Promise.allSettled([...this.#workers].map(async (one) => (await one).stop({ graceMs })));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal Returns the error for a worker of an App that has no tasks. */
  noTasksError(): PinfoldError {
    const message = `the App ${this.root} has no tasks; define them with app.task(name, handler)`;
    return new PinfoldError("INVALID_STATE", message);
  }

  /** @internal Returns what a worker needs. Throws if there is no task, unless `mayBeEmpty`. */
  manifest({ mayBeEmpty = false } = {}): Manifest {
    const definitions = [...this.#definitions.values()];
    if (definitions.length === 0 && !mayBeEmpty) throw this.noTasksError();
    const settings = { retention: this.#retention, abilities: this.#abilities };
    // This is no copy, because a lifespan may still declare an outbox.
    const outboxes = this.#outboxes.all;
    const schedules = (): string => this.#declaredSchedules();
    const aliases = definitions.flatMap(({ name, aliasOf }) => (aliasOf ? [[name, aliasOf]] : []));
    const tasks = { definitions, aliases, publish: () => this.#publishedDefinitions() };
    return { root: this.root, ...settings, ...tasks, schedules, hooks: this.#hooks, outboxes };
  }

  #toPage({ state, task, after, limit = PAGE, newestFirst = false }: JobQuery): Page {
    if (state !== undefined && !JOB_STATES.includes(state)) {
      throw argument.invalid(`query.state must be one of ${JOB_STATES.join(", ")}`);
    }
    if (!Number.isInteger(limit) || limit < 1 || limit > MAX_PAGE) {
      throw argument.invalid(`query.limit must be from 1 to ${MAX_PAGE}, not ${limit}`);
    }
    const given = typeof task === "string" || task === undefined ? task : (task?.name ?? null);
    const names = given === undefined ? [] : [argument.text("query.task", given)];
    for (const { name, aliasOf } of this.#definitions.values()) {
      if (aliasOf !== undefined && aliasOf === given) names.push(name);
    }
    const isReversed = argument.bool("query.newestFirst", newestFirst);
    return [state ?? "", names, after === undefined ? "" : checkId(after), limit, isReversed];
  }

  #route(names: Route["names"]): Route {
    return {
      connection: this.connection,
      hooks: this.#hooks,
      conversions: this.#conversions,
      outboxes: this.#outboxes,
      names,
    };
  }

  /**
   * Returns the template of the task with these names, whose `own` options override the defaults.
   * A remote task has no `traits`.
   */
  #template(names: Route["names"], own: JobOptions<never>, traits?: Traits): Template {
    const [[name], app, { onFailure: _, ...exempt }] = [names, this.#templates, this.#jobDefaults];
    const stored = { ...own, submitOnce: traits?.submitsOnce };
    const native = passOptions(`${checkName(name)}: options`, stored, (...args) =>
      app.template(names, !traits, ...args),
    );
    const options = { ...(native.hasOnFailure() ? this.#jobDefaults : exempt), ...own };
    return { name, connection: this.connection, app, native, options };
  }

  #publishedDefinitions(): string {
    const routed = [...this.#definitions.values()].filter(({ name }) => {
      const needs = this.#defined.get(name)?.options.needs;
      return typeof needs === "function" || needs?.length;
    });
    return this.#templates.definitions(routed.map(({ name, shape }) => [name, shape]));
  }

  #declaredSchedules(): string {
    for (const template of this.#scheduled) checkHandler(template);
    return checked("", () => this.#templates.schedules());
  }
}

/** Validates the name of a task, and returns the words that refer to the task in errors. */
function checkName(name: string): string {
  const text = argument.text("the name of a task", name);
  checked("", () => native.checkTaskName(text));
  return `task ${JSON.stringify(text)}`;
}
