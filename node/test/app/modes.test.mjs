// Tests of the eager and recording modes, which need no server.
import "../environment.mjs";
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { withEager, withRecording } from "../../dist/testing.js";
import { App, currentTask, FatalError, GiveBackError } from "../../index.mjs";

const app = new App("/offline", { hosts: "127.0.0.1:1" });
const transaction = new AsyncLocalStorage();
const events = [];

app.lifespan(() => {
  events.push("opened");
  return () => events.push("closed");
});
app.onSubmit((name, metadata) => {
  metadata.task = name;
});
app.middleware((task, next) => {
  events.push(task.metadata.task);
  return next();
});

const add = app.task("add", (x, y) => x + y);
const ship = app.task("ship", async (items) => {
  const sum = await add.submit(items.pop(), 1);
  return [transaction.getStore(), await sum.result()];
});
const errors = { plain: new Error("declined"), fatal: new FatalError(), back: new GiveBackError() };
const charge = app.task("charge", (error, succeedsIn) => {
  if (currentTask().attempt < succeedsIn) throw errors[error];
});

test(
  "adds",
  withEager(app, async () => {
    assert.equal(await (await add.submit(1, 2)).result(), 3);
  }),
);

test(
  "submits an addition",
  withRecording(app, async ({ jobs }) => {
    await add.submit(1, 2);
    assert.deepEqual([jobs[0].name, jobs[0].args], ["add", [1, 2]]);
  }),
);

test("an eager job runs in the caller's context, with every hook", async (t) => {
  events.length = 0;
  await withEager(app, async () => {
    const items = [2];
    const job = await transaction.run("tx", () => ship.options({ delayMs: 3.6e6 }).submit(items));
    assert.deepEqual([await ship.job(job.id).result(), items], [["tx", 3], [2]]);
    assert.equal(await job.cancel(), false);
    await assert.rejects(add.submit(1, Number.NaN), /is not JSON/);
    await assert.rejects(withRecording(app, () => {})(), /another test is using the App/);
  })(t);
  assert.deepEqual(events, ["opened", "ship", "add", "closed"]);
});

test("an eager job retries at once and keeps its failure", async (t) => {
  const logged = t.mock.method(console, "error", () => {});
  await withEager(app, async () => {
    const calls = Object.entries({ plain: 3, fatal: 2, back: 2 });
    const jobs = await charge.submitMany([...calls, ["plain", 4]]);
    const states = await Promise.all(jobs.map((job) => job.status()));
    const summary = states.map(({ state, attempt }) => `${state} ${attempt}`);
    assert.deepEqual(summary, ["done 3", "dead 1", "waiting 1", "dead 3"]);
    await assert.rejects(jobs[3].result(), { codeName: "TASK_FAILED", reason: "Error: declined" });
    const endless = await charge.options({ maxAttempts: 1e6 }).submit("plain", 1e6);
    await assert.rejects(endless.result(), /at most 100 attempts/);
    await assert.rejects((await app.remote("other").submit()).result(), /no task named "other"/);
  })(t);
  assert.match(logged.mock.calls[1].arguments[0], /\(charge\) failed in eager mode: .*declined/);
});

test("recording lists the jobs and runs nothing", async (t) => {
  events.length = 0;
  await withRecording(app, async ({ jobs }) => {
    const options = { key: "a", delayMs: 60_000 };
    const job = await add.options(options).submit(1, 2);
    assert.equal((await add.options(options).submit(1, 2)).id, job.id);
    const oversized = add.options({ metadata: { a: "x".repeat(4096) } });
    await assert.rejects(oversized.submit(1, 2), /limit is 4096/);
    await assert.rejects(add.submit("x".repeat(1e6)), /limit is 1000000/);
    const metadata = { task: "add" };
    const [{ options: listed, ...call }, ...others] = jobs;
    assert.deepEqual(call, { id: job.id, name: "add", args: [1, 2], metadata });
    assert.deepEqual([listed.delayMs, others], [60_000, []]);
    assert.throws(() => ship.job(job.id), /is not a job of task ship/);
    await assert.rejects(job.result(), /recording mode runs no jobs/);
    assert.equal(await app.job(job.id).cancel("enough"), true);
    await assert.rejects(job.result(), { cause: "cancelled", reason: "enough" });
  })(t);
  assert.deepEqual(events, []);
});

test("eager mode records the jobs of an App that has only remote tasks", async (t) => {
  const caller = new App("/offline", { hosts: "127.0.0.1:1" });
  await withEager(caller, async ({ jobs }) => {
    await caller.remote("resize").submit(7);
    assert.deepEqual(jobs[0].args, [7]);
  })(t);
});

test("a running eager job reports progress and is cancelled", async (t) => {
  const [own, seen] = [new App("/offline", { hosts: "127.0.0.1:1" }), []];
  const work = own.task("work", async () => {
    const { id, signal, report } = currentTask();
    await report({ step: 1 });
    seen.push(await own.job(id).progress(), await own.job(id).cancel("enough"), signal.aborted);
    return "discarded";
  });
  await withEager(own, async () => {
    await assert.rejects((await work.submit()).result(), { cause: "cancelled", reason: "enough" });
  })(t);
  assert.deepEqual(seen, [{ step: 1 }, true, true]);
});

test("the core's checks of a definition name the option as Node does", () => {
  const define = (options) => () => app.remote("send", options);
  assert.throws(define({ keyUntil: "start" }), /options\.keyUntil is "start", but must be started/);
  assert.throws(define({ backoffJitter: 2 }), /options\.backoffJitter is 2, but must be between/);
});

test("a test can use an App that is created just before it runs", async (t) => {
  // Jest has these globals, and fails a test that defines a hook.
  const jest = { afterEach: t.mock.fn(), expect: { getState: () => state } };
  Object.assign(globalThis, jest);
  t.after(() => Object.keys(jest).map((name) => delete globalThis[name]));
  let [state, injected] = [{}, undefined];
  const body = async () => assert.equal(await (await injected.remote("one").submit()).result(), 1);
  const wrapped = withEager(() => injected, body);
  [state, injected] = [{ currentTestName: "adds" }, new App("/injected")];
  injected.task("one", () => 1);
  await wrapped();
  await withEager(injected, body)();
  assert.equal(jest.afterEach.mock.callCount(), 1);
  await assert.rejects(withEager(() => undefined, body)(), /with a function that returns one/);
});

test("a strict test fails if a job is left failed", async (t) => {
  t.mock.method(console, "error", () => {});
  const strictly = (body) => withEager(app, body, { strict: true })();
  await strictly(() => charge.submit("plain", 2));
  await strictly(async () => (await charge.submit("fatal", 9)).forget());
  const unawaited = () => void charge.submit("plain", 9);
  await assert.rejects(strictly(unawaited), { codeName: "TASK_FAILED", reason: /declined/ });
});
