/// <reference types="node" preserve="true" />

import { AsyncLocalStorage } from "node:async_hooks";
import { App, type AppWorker } from "./app/app";
import { closeSessionsOn } from "./app/connection";
import { type SubmittedJob, TestQueue } from "./app/test-queue";
import * as argument from "./argument";
import { Client } from "./client";
import { redirectClients, type TestServer } from "./environment";
import { Server } from "./server";
import type { ClientOptions, ServerOptions } from "./vocabulary";

export type { SubmittedJob };

/** The server and clients for one test. All of them are shut down when the test ends. */
export interface Fixture {
  /** An embedded server that only this test uses. */
  readonly server: Server;
  /** A client that is connected to `server`. */
  readonly client: Client;
  /** Connects another client, for example for a second instance of the code under test. */
  connect(options?: ClientOptions): Promise<Client>;
}

/** Options for `withServer`. */
export interface FixtureOptions {
  readonly server?: ServerOptions | undefined;
  /** The default options for every client. Options passed to `connect` override them. */
  readonly client?: ClientOptions | undefined;
}

/** The fixture of `withApp`. */
export interface AppFixture extends Fixture {
  /**
   * The worker that runs the App's tasks inside the test's process. An App without tasks has none,
   * and reading this property then throws.
   */
  readonly worker: AppWorker;
}

/** Options for `withApp`. */
export interface AppFixtureOptions extends FixtureOptions {
  /** The maximum number of jobs that run at the same time. Default: 8. */
  readonly concurrency?: number | undefined;
}

/** The fixture of `withEager` and `withRecording`. */
export interface JobsFixture {
  /** The jobs that the App has submitted so far, in order. */
  readonly jobs: SubmittedJob[];
}

/** Options for `withEager`. */
export interface EagerOptions {
  /**
   * Whether the test fails with a `JobFailedError` if a job is in the state `failed` when the test
   * has returned. Default: `false`.
   */
  readonly strict?: boolean | undefined;
}

/** An App, or a function that returns it when the test starts, such as after `beforeEach`. */
export type AppSource = App | (() => App | Promise<App>);

/** A test function in the form that test runners accept. */
type WrappedTest = (...context: readonly unknown[]) => Promise<void>;

/** Registers a function that runs at the end of the test, before the server stops. */
type Defer = (cleanUp: () => Promise<void>) => void;

/**
 * The context that a test runner passes to a test. node:test provides `after`, Vitest provides
 * `onTestFinished` and Jest passes no context.
 */
interface Context {
  after?(cleanUp: () => Promise<void>): void;
  onTestFinished?(cleanUp: () => Promise<void>): void;
}

/** The globals that Jest provides instead of a test context. */
interface Hooks {
  afterEach?(cleanUp: () => Promise<void>): void;
  expect?: { getState?(): { currentTestName?: string } };
}

/** The servers of the running tests, in the order of their start. */
const testServers = new Set<TestServer>();
/** Tells concurrent tests apart. */
const ownTestServer = new AsyncLocalStorage<TestServer>();

// A test can also reach code outside its context, such as the handlers of a shared web server.
redirectClients(() => {
  const own = ownTestServer.getStore();
  return own && testServers.has(own) ? own : [...testServers].at(-1);
});

/**
 * Wraps a test function so that it runs with its own server and client. Pass the result to the
 * `test` function of node:test, Vitest or Jest:
 *
 *     test("creates", withServer(async ({ client }) => {
 *       await client.create("/x");
 *     }));
 *
 * During the test, `Client.fromEnv` and every App without its own `hosts` connect to that server.
 * Their credentials, TLS options and default ACL then come only from `options.client`.
 */
export function withServer(
  test: (fixture: Fixture) => unknown,
  options?: FixtureOptions,
): WrappedTest {
  argument.listener("test", test ?? null);
  const given = argument.options("options", options, { server: 1, client: 1 });
  return wrap((fixture) => test(fixture), given);
}

/**
 * Wraps a test function like `withServer`. During the test, `app` is connected to the test's server
 * instead of its own, and a worker runs its tasks inside this process:
 *
 *     test("adds", withApp(app, async () => {
 *       assert.equal(await (await add.submit(1, 2)).result(), 3);
 *     }));
 *
 * Tests that use the same App cannot run concurrently in one process.
 */
export function withApp(
  source: AppSource,
  test: (fixture: AppFixture) => unknown,
  options?: AppFixtureOptions,
): WrappedTest {
  const resolve = resolver("withApp", source);
  argument.listener("test", test ?? null);
  const given = argument.options("options", options, { server: 1, client: 1, concurrency: 1 });
  return wrap(async (fixture, defer) => {
    const app = await resolve();
    const { connection } = app;
    checkUnused(app);
    const closed = app.close();
    connection.override = { hosts: fixture.server.address, client: given.client };
    defer(async () => {
      // The server's data is about to be deleted, so no submit is worth waiting for.
      await app.stopWorkers(0);
      await connection.close();
      connection.override = undefined;
    });
    await closed;
    if (app.manifest({ mayBeEmpty: true }).definitions.length > 0) {
      await test({ ...fixture, worker: await app.worker({ concurrency: given.concurrency }) });
      return;
    }
    await test({
      ...fixture,
      get worker(): AppWorker {
        throw app.noTasksError();
      },
    });
  }, given);
}

/**
 * Wraps a test function, during which each job of `app` runs inside its `submit`, without a server:
 *
 *     test("adds", withEager(app, async () => {
 *       assert.equal(await (await add.submit(1, 2)).result(), 3);
 *     }));
 *
 * The job runs in the caller's asynchronous context, with the usual conversion of values and all
 * hooks. A failed attempt is repeated at once, and `job.result()` rejects with the last failure.
 * Delays and limits have no effect, and a task that `app` does not define is only recorded.
 */
export function withEager(
  app: AppSource,
  test: (fixture: JobsFixture) => unknown,
  options?: EagerOptions,
): WrappedTest {
  const { strict = false } = argument.options("options", options, { strict: 1 });
  return withTestQueue("withEager", app, test, argument.bool("options.strict", strict));
}

/**
 * Wraps a test function, during which `app` lists its submitted jobs and runs none of them. The
 * arguments are checked and the `onSubmit` hooks run as usual.
 */
export function withRecording(
  app: AppSource,
  test: (fixture: JobsFixture) => unknown,
): WrappedTest {
  return withTestQueue("withRecording", app, test, false);
}

function withTestQueue(
  caller: "withEager" | "withRecording",
  source: AppSource,
  test: (fixture: JobsFixture) => unknown,
  isStrict: boolean,
): WrappedTest {
  const resolve = resolver(caller, source);
  argument.listener("test", test ?? null);
  const isEager = caller === "withEager";
  return withCleanUp(async (defer) => {
    const app = await resolve();
    checkUnused(app);
    const queue = new TestQueue(app, isEager);
    let leaveLifespans = (): Promise<void> => Promise.resolve();
    app.connection.testQueue = queue;
    defer(async () => {
      await leaveLifespans();
      app.connection.testQueue = undefined;
    });
    if (isEager) leaveLifespans = await app.manifest({ mayBeEmpty: true }).hooks.enterLifespans();
    await test({ jobs: queue.submitted });
    if (!isStrict) return;
    await queue.settled();
    const [failed] = await app.jobs({ state: "failed", limit: 1 });
    if (failed) await app.job(failed.id).result();
  });
}

/** Checks the first argument of `caller`, and returns a function that resolves to the App. */
function resolver(caller: string, source: AppSource): () => Promise<App> {
  const invalid = (): Error =>
    argument.invalid(`call ${caller}(app, test) with an App, or with a function that returns one`);
  if (!(source instanceof App) && typeof source !== "function") throw invalid();
  return async () => {
    const app = source instanceof App ? source : await source();
    if (!(app instanceof App)) throw invalid();
    return app;
  };
}

function checkUnused({ connection, root }: App): void {
  if (!connection.override && !connection.testQueue) return;
  throw argument.invalid(`another test is using the App ${root}; run them one at a time`);
}

function wrap(
  test: (fixture: Fixture, defer: Defer) => unknown,
  given: FixtureOptions,
): WrappedTest {
  return withCleanUp(async (defer) => {
    const server = await Server.start(given.server);
    const clients: Promise<Client>[] = [];
    let deferred = (): Promise<void> => Promise.resolve();
    const testServer = { hosts: server.address, client: given.client };
    testServers.add(testServer);
    defer(() =>
      deferred().finally(async () => {
        testServers.delete(testServer);
        await closeSessionsOn(testServer);
        await close(server, clients);
      }),
    );

    const connect = (overrides?: ClientOptions): Promise<Client> => {
      const client = Client.connect(server.address, { ...given.client, ...overrides });
      clients.push(client);
      return client;
    };
    const fixture = { server, client: await connect(), connect };
    await ownTestServer.run(testServer, () => test(fixture, (step) => (deferred = step)));
  });
}

/** Returns a test that runs `body`, and then the function that `body` has deferred. */
function withCleanUp(body: (defer: Defer) => Promise<void>): WrappedTest {
  let cleanUp = (): Promise<void> => Promise.resolve();
  // If a test times out, the test runner abandons it and the `finally` block below might never run.
  // We also register a cleanup hook, because an open server or client would keep the process alive.
  // Jest fails a test that defines a hook, which happens if a test calls the wrapper itself.
  const { afterEach, expect } = globalThis as Hooks;
  if (expect?.getState?.().currentTestName === undefined) afterEach?.(() => cleanUp());
  return async (...context) => {
    let closed: Promise<void> | undefined;
    let deferred: (() => Promise<void>) | undefined;
    const finish = async (): Promise<void> => {
      closed ??= deferred?.();
      await closed;
    };
    cleanUp = finish;
    const [runner] = context as [Context?];
    runner?.after?.(finish);
    runner?.onTestFinished?.(finish);
    try {
      await body((step) => (deferred = step));
    } finally {
      await finish();
    }
  };
}

async function close(server: Server, clients: readonly Promise<Client>[]): Promise<void> {
  const connected = await Promise.allSettled(clients);
  const closing = connected.map((result) => result.status === "fulfilled" && result.value.close());
  await Promise.all(closing);
  await server.stop();
}
