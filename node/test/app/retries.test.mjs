// Tests that a retry repeats no finished work, and of the retention that it relies on.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { withEager } from "../../dist/testing.js";
import { App, TaskQueue } from "../../index.mjs";
import { connect, failing, hosts } from "../fixtures.mjs";

let count = 0;

function newApp(t, options, root = `/retries-${process.pid}-${count++}`) {
  const app = new App(root, { hosts, ...options });
  t.after(() => app.close({ graceMs: 0 }));
  return [app, app.task("echo", (value) => value)];
}

async function eventually(read) {
  while (!(await read())) await setTimeout(10);
}

const deleted = (app, job) =>
  eventually(async () => (await app.jobs()).every(({ id }) => id !== job.id));

/** Defines a test that runs with a worker, and one in the eager mode. */
function inBothModes(title, define) {
  test(title, async (t) => {
    const [app, echo] = newApp(t);
    const body = define(app, echo);
    await app.worker();
    await body();
  });
  test(`${title}, in the eager mode`, async (t) => {
    t.mock.method(console, "error", () => {});
    const [app, echo] = newApp(t);
    await withEager(app, define(app, echo))();
  });
}

inBothModes("retrying every failed job runs only the failed parts", (app) => {
  const runs = { payroll: 0, 1: 0, 2: 0, 3: 0 };
  const handler = (number) => (++runs[number] > 1 || number < 2 ? number : assert.fail("declined"));
  const pay = app.task("pay", handler, { maxAttempts: 1 });
  const total = app.task("total", (amounts) => amounts.reduce((sum, amount) => sum + amount));
  const payroll = app.task("payroll", async () => {
    runs.payroll++;
    const parts = await pay.submitMany([[1], [2], [3]]);
    return (await total.submit(parts.map((part) => part.output))).output;
  });
  return async () => {
    const job = await payroll.submit();
    await eventually(async () => (await app.jobs({ state: "failed" })).length === 4);
    const failed = await app.jobs({ state: "failed" });
    assert.equal(await job.retry(), true);
    for (const { id } of failed) assert.equal(await app.job(id).retry(), false);
    assert.equal(await job.result(), 6);
    assert.deepEqual(runs, { payroll: 1, 1: 1, 2: 2, 3: 2 });
  };
});

inBothModes("a retry obeys keys and cancellations", (app, echo) => async () => {
  const keyed = echo.options({ key: "import", keyUntil: "finished" });
  await app.pause();
  const first = await keyed.submit(1);
  const dependent = await echo.submit(first.output);
  await first.cancel();
  await assert.rejects(dependent.result(), /cancelled/);
  assert.equal(await dependent.retry(), false);
  const second = await keyed.submit(2);
  assert.equal(await first.retry(), false);
  await second.cancel();
  assert.equal(await first.retry(), true);
  assert.equal((await keyed.submit(3)).id, first.id);
  await app.resume();
  assert.equal(await dependent.result(), 1);
});

inBothModes("after needs no result, but a success", (app, echo) => async () => {
  const done = await echo.submit(1);
  await done.result();
  await done.forget();
  assert.equal(await (await echo.options({ after: [done] }).submit(2)).result(), 2);
  await app.pause();
  const cancelled = await echo.submit(3);
  await cancelled.cancel();
  await cancelled.forget();
  await assert.rejects(echo.options({ after: [cancelled] }).submit(4), failing("INVALID_ARGUMENT"));
});

test("a failed job keeps inputs that are otherwise not kept", async (t) => {
  const [app, echo] = newApp(t);
  let isBroken = true;
  const handler = (value) => (isBroken ? assert.fail("broken") : value);
  const store = app.task("store", handler, { maxAttempts: 1 });
  const brief = echo.options({ keepResultMs: false });
  const first = await brief.submit(1);
  const job = await store.submit(first.output);
  await app.worker();
  await assert.rejects(job.result(), /broken/);
  await deleted(app, await brief.submit(2));
  isBroken = false;
  assert.equal(await job.retry(), true);
  assert.equal(await job.result(), 1);
  await deleted(app, first);
});

test("a replay keeps the ID of an input although no worker has seen its dependent", async (t) => {
  const [app, echo] = newApp(t);
  const first = await echo.submit(1);
  const second = await echo.submit(first.output);
  await first.cancel();
  assert.equal(await new TaskQueue(await connect(t), app.root).replay(first.id), first.id);
  await app.worker();
  assert.equal(await second.result(), 1);
});

test("a retried job waits for its cancelled handler", async (t) => {
  const [app] = newApp(t);
  const events = [];
  let mayReturn = false;
  const rebuild = app.task("rebuild", async () => {
    events.push("start");
    await eventually(() => mayReturn);
    events.push("end");
  });
  await Promise.all([app.worker(), app.worker()]);
  const job = await rebuild.submit();
  await eventually(() => events.length > 0);
  assert.deepEqual([await job.cancel(), await job.retry()], [true, true]);
  await eventually(
    async () => events[1] || /cancelled handler/.test((await job.status()).waitsFor),
  );
  mayReturn = true;
  await job.result();
  assert.deepEqual(events, ["start", "end", "start", "end"]);
});

test("a submitter is warned of a shorter retention", async (t) => {
  const warnings = [];
  const listen = ({ message }) => warnings.push(message);
  process.on("warning", listen);
  t.after(() => process.off("warning", listen));
  const [web, echo] = newApp(t, { keepResultsMs: 0, keepFailedMs: 30_000 });
  const [workers] = newApp(t, { keepResultsMs: 60_000, keepFailedMs: 60_000 }, web.root);
  await echo.submit(1);
  await workers.worker();
  await eventually(() => /keepResultsMs/.test(warnings.join()));
  assert.doesNotMatch(warnings.join(), /keepFailedMs/);
});
