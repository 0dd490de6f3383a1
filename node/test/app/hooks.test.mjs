// Tests of lifespans, middleware and metadata, with a worker in the test's process.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { App, currentTask, currentTaskOrNull, FatalError, RetryError } from "../../index.mjs";
import { hosts } from "../fixtures.mjs";

let count = 0;

function newApp(t) {
  const app = new App(`/hooks-${process.pid}-${count++}`, { hosts });
  t.after(() => app.close({ graceMs: 0 }));
  return app;
}

test("middleware nests around each attempt, and cannot change its outcome", async (t) => {
  const [app, request, events] = [newApp(t), new AsyncLocalStorage(), []];
  app.middleware(async (task, next) => {
    assert.equal(task, currentTask());
    events.push([task.attempt, task.maxAttempts, task.isLastAttempt]);
    events.push(await next().catch((error) => error.message));
    return "ignored";
  });
  app.middleware((task, next) => void request.run(task.metadata.request, next));
  const handler = async () => {
    await setImmediate();
    if (!currentTask().isLastAttempt) throw new Error("not yet");
    assert.ok(Math.abs(Date.now() - currentTask().submittedAtMs) < 300_000);
    return request.getStore();
  };
  const options = { maxAttempts: 2, initialBackoffMs: 0, metadata: { request: "r-17" } };
  const job = await app.task("read", handler, options).submit();
  await app.worker();
  assert.equal(await job.result(), "r-17");
  assert.deepEqual(events, [[1, 2, false], "not yet", [2, 2, true], "r-17"]);
  assert.equal(currentTaskOrNull(), null);
});

test("faulty middleware fails the attempt", async (t) => {
  const app = newApp(t);
  app.middleware(async function faulty({ metadata }, next) {
    for (let call = 0; call < Number(metadata.calls); call++) await next().catch(() => {});
    if (metadata.error) throw new Error(metadata.error);
  });
  let runs = 0;
  const task = app.task("count", () => ++runs, { maxAttempts: 1 });
  await app.worker();
  for (const [metadata, reason, expected] of [
    [{ calls: "0" }, /middleware faulty returned without calling next\(\)/, 0],
    [{ calls: "2" }, /middleware faulty called next\(\) twice/, 1],
    [{ calls: "0", error: "before" }, /^Error: before$/, 0],
    [{ calls: "1", error: "after" }, /^Error: after$/, 1],
  ]) {
    runs = 0;
    await assert.rejects((await task.options({ metadata }).submit()).result(), { reason });
    assert.equal(runs, expected);
  }
  assert.throws(() => app.middleware("log"), /a middleware must be a function/);
  assert.throws(() => app.lifespan(function* () {}), /must not be a generator/);
});

test("a job that is cancelled while its middleware waits does not start", async (t) => {
  const [app, events, handler] = [newApp(t), new EventTarget(), t.mock.fn()];
  app.middleware(async ({ signal }, next) => {
    events.dispatchEvent(new Event("waiting"));
    await once(signal, "abort");
    await next().finally(() => events.dispatchEvent(new Event("ended")));
  });
  const job = await app.task("charge", handler).submit();
  const [waiting, ended] = [once(events, "waiting"), once(events, "ended")];
  await app.worker();
  await waiting;
  await job.cancel();
  await ended;
  assert.equal(handler.mock.callCount(), 0);
});

test("middleware sees a result that is too large as a failure", async (t) => {
  const app = newApp(t);
  let isCommitted = false;
  app.middleware(async (_task, next) => {
    await next();
    isCommitted = true;
  });
  const job = await app.task("large", () => "é".repeat(500_000)).submit();
  await app.worker();
  await assert.rejects(job.result(), /attempt 1: .*1000002 bytes, the limit is 1000000/);
  assert.equal(isCommitted, false);
});

test("lifespans surround the worker, and a failing one uses no attempt", async (t) => {
  const [app, events] = [newApp(t), []];
  const logged = t.mock.method(console, "error", () => {});
  let isReachable = false;
  app.lifespan(async () => () => events.push("closed"));
  app.lifespan(function database() {
    if (!isReachable) throw new Error("no database");
    return async () => {
      await setImmediate();
      events.push("flushing");
      throw new Error("disk full");
    };
  });
  const job = await app.task("attempt", () => currentTask().attempt).submit();
  await assert.rejects(app.worker(), /no database/);
  assert.deepEqual(events.splice(0), ["closed"]);
  isReachable = true;
  const worker = await app.worker();
  assert.equal(await job.result(), 1);
  await worker.stop();
  assert.deepEqual(events, ["flushing", "closed"]);
  assert.match(logged.mock.calls[0].arguments.join(" "), /lifespan database failed: .*disk full/);
});

test("onSubmit sets the metadata of each job, and invalid metadata is refused", async (t) => {
  const app = newApp(t);
  const metadata = { tenant: "acme" };
  const task = app.task("read", () => currentTask().metadata, { metadata });
  const oversized = task.options({ metadata: { a: "x".repeat(4096) } });
  await assert.rejects(oversized.submit(), /but the limit is 4096/);
  assert.throws(() => task.options({ metadata: { user: 17 } }), /metadata\["user"\] must be/);
  assert.throws(() => task.options({ metadata: new Map() }), /must be a plain object/);
  let number = 0;
  app.onSubmit((name, entries) => {
    entries[name] = String(number++);
    entries.request = undefined;
  });
  const jobs = [await task.submit(), ...(await task.submitMany([[], []]))];
  await assert.rejects(oversized.submit(), /but the limit is 4096/);
  await app.worker();
  const expected = ["0", "1", "2"].map((read) => ({ tenant: "acme", read }));
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), expected);
  assert.deepEqual(metadata, { tenant: "acme" });
  app.onSubmit(t.mock.fn(async () => {}));
  await assert.rejects(task.submit(), /onSubmit hook must not be asynchronous/);
});

test("an abort listener can read the current task", async (t) => {
  const [app, events] = [newApp(t), new EventTarget()];
  let seen;
  const task = app.task("wait", async () => {
    const { signal } = currentTask();
    signal.addEventListener("abort", () => (seen = currentTaskOrNull()?.id));
    events.dispatchEvent(new Event("started"));
    await once(signal, "abort");
    events.dispatchEvent(new Event("stopped"));
  });
  const job = await task.submit();
  const [started, stopped] = [once(events, "started"), once(events, "stopped")];
  await app.worker();
  await started;
  await job.cancel();
  await stopped;
  assert.equal(seen, job.id);
});

test("FatalError and RetryError work inside an AggregateError", async (t) => {
  const app = newApp(t);
  const handler = () => {
    const decisive = currentTask().attempt === 1 ? new RetryError(0) : new FatalError("no stock");
    throw new AggregateError([new AggregateError([new Error("other"), decisive])]);
  };
  const job = await app.task("any", handler, { maxAttempts: 5, initialBackoffMs: 3.6e6 }).submit();
  await app.worker();
  await assert.rejects(job.result(), /attempt 2: FatalError: no stock/);
});
