// Tests of the methods that manage the jobs of one task.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { withEager, withRecording } from "../../dist/testing.js";
import { App, currentTask } from "../../index.mjs";
import { failing, hosts } from "../fixtures.mjs";

const HOUR_MS = 3_600_000;
const echo = (value) => value;
let count = 0;

/** Returns an App with a queue of its own, which is closed at the end of the test. */
function newApp(t) {
  const app = new App(`/by-task-${process.pid}-${count++}`, { hosts });
  t.after(() => app.close({ graceMs: 0 }));
  return app;
}

/** Runs `body` on a server and in a test mode. It calls `start` once its tasks are defined. */
function testInBoth(title, withMode, body) {
  test(`${title}, on a server`, (t) => {
    const app = newApp(t);
    return body(app, () => app.worker());
  });
  test(`${title}, in a test mode`, (t) => {
    const app = newApp(t);
    return withMode(app, () => body(app, () => {}))(t);
  });
}

/** Resolves to the counts of a task that are not 0. */
async function states(task) {
  const counts = Object.entries(await task.counts());
  return Object.fromEntries(counts.filter(([name, value]) => value && name !== "workers"));
}

async function eventually(condition) {
  while (!(await condition())) await sleep(10);
}

testInBoth("a pause holds one task and its aliases", withEager, async (app, start) => {
  const [held, other] = [app.task("held", echo, { aliases: ["former"] }), app.task("other", echo)];
  await start();
  await held.pause();
  const jobs = [await held.submit(1), await app.remote("former").submit(2)];
  assert.equal(await (await other.submit(3)).result(), 3);
  assert.equal((await jobs[0].info()).waitsFor, "held is paused");
  assert.deepEqual(await states(held), { waiting: 2, isPaused: true });
  assert.deepEqual(await states(other), { done: 1 });
  await held.resume();
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [1, 2]);
});

test("a limit applies to waiting jobs until it is removed", async (t) => {
  const app = newApp(t);
  const hold = app.task("hold", () => sleep(HOUR_MS, null, { signal: currentTask().signal }));
  const jobs = await hold.submitMany([[], [], []]);
  await hold.setLimit({ maxRunning: 1, maxStarts: 100, periodMs: 0.5 });
  await app.worker();
  await eventually(async () => (await hold.counts()).running > 0);
  assert.match((await jobs[2].info()).waitsFor, /limit of 1 running and 100 starts per 1 ms/);
  await hold.setLimit(null);
  await eventually(async () => (await hold.counts()).running === 3);
});

testInBoth("a submit reports an existing job, and find returns it", withRecording, async (app) => {
  const task = app.task("task", echo, { key: String });
  assert.equal(await task.find("1"), null);
  const jobs = [await task.submit(1), await task.submit(1)];
  jobs.push(...(await task.submitMany([[2], [1], [2]])));
  assert.deepEqual(
    jobs.map((job) => job.existed),
    [false, true, false, true, true],
  );
  assert.equal((await task.options({ replace: true }).submit(1)).existed, true);
  assert.equal((await app.remote("other").submit(1)).existed, false);
  assert.equal((await task.find("2")).id, jobs[2].id);
  assert.equal(await app.remote("other").find("2"), null);
});

testInBoth("failed jobs are retried and purged by error", withEager, async (app, start) => {
  const errors = new Map(Object.entries({ down: new RangeError(), bad: new TypeError() }));
  const call = (kind) => (errors.has(kind) ? Promise.reject(errors.get(kind)) : kind);
  const [task, other] = ["task", "other"].map((name) => app.task(name, call, { maxAttempts: 1 }));
  await start();
  const jobs = await task.submitMany([["down"], ["bad"], ["bad"]]);
  for (const job of [...jobs, await other.submit("down")]) await assert.rejects(job.result());
  errors.clear();
  assert.equal(await task.retryFailed({ errorType: "RangeError" }), 1);
  assert.equal(await jobs[0].result(), "down");
  assert.equal(await task.purge("failed"), 2);
  assert.deepEqual([await states(task), await states(other)], [{ done: 1 }, { failed: 1 }]);
});

testInBoth("runNow and runDelayed end delays", withRecording, async (app) => {
  const [task, other] = ["task", "other"].map((name) => app.task(name, echo, { delayMs: HOUR_MS }));
  const [job] = await task.submitMany([[1], [2], [3]]);
  await other.submit(4);
  assert.deepEqual([await job.runNow(), await job.runNow()], [true, false]);
  assert.equal(await task.runDelayed(), 2);
  assert.deepEqual([await states(task), await states(other)], [{ waiting: 3 }, { delayed: 1 }]);
});

testInBoth("invalid arguments are rejected", withRecording, async (app) => {
  const task = app.task("task", echo);
  for (const [call, message] of [
    [() => task.purge("dead"), /state must be one of waiting/],
    [() => task.purge("failed", { errorType: TypeError }), /options.errorType/],
    [() => task.setLimit({ maxRunning: 0 }), /limit.maxRunning must be at least 1/],
    [() => task.setLimit({ maxStarts: 5 }), /must be set together/],
    [() => task.setLimit({ concurrency: 5 }), /concurrency/],
    [() => task.setLimit(5), /limit/],
    [() => task.find(17), /key/],
  ]) {
    await assert.rejects(call, failing("INVALID_ARGUMENT", { message }));
  }
});
