// Tests of the options that limit an App's finished jobs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { App, TaskQueue } from "../../index.mjs";
import { connect, hosts } from "../fixtures.mjs";

let count = 0;

/** Starts an App with one task and a worker. `deleted` waits until a job no longer exists. */
async function start(t, options) {
  const app = new App(`/retention-${process.pid}-${count++}`, { hosts, ...options });
  t.after(() => app.close({ graceMs: 0 }));
  const echo = app.task("echo", (value) => value ?? assert.fail("no value"), { maxAttempts: 1 });
  await app.worker();
  const queue = new TaskQueue(await connect(t), app.root);
  const deleted = async (job) => {
    while (await queue.status(job.id)) await setTimeout(50);
  };
  return { echo, deleted };
}

test("an App limits results by count and failed jobs by time", async (t) => {
  const { echo, deleted } = await start(t, { keepFailedMs: 50, maxResults: 1 });
  const [failed, first] = [await echo.submit(null), await echo.submit(1)];
  assert.equal(await first.result(), 1);
  const second = await echo.submit(2);
  await Promise.all([deleted(failed), deleted(first)]);
  assert.equal(await second.result(), 2);
});

test("a job overrides the retention of its App", async (t) => {
  for (const [keepResultsMs, gone, kept] of [
    [0, false, undefined],
    [1, undefined, Number.POSITIVE_INFINITY],
  ]) {
    const { echo, deleted } = await start(t, { keepResultsMs });
    const lasting = await echo.options({ keepResultMs: kept }).submit(1);
    assert.equal(await lasting.result(), 1);
    await deleted(await echo.options({ keepResultMs: gone }).submit(2));
    assert.equal(await lasting.result(), 1);
  }
});

test("invalid retention names its option", () => {
  assert.throws(() => new App("/shop", { maxResults: -1 }), /options.maxResults/);
  assert.throws(() => new App("/shop", { keepFailedMs: -1 }), /options.keepFailedMs/);
  for (const keepResultMs of [0, -1, true]) {
    assert.throws(() => new App("/shop").task("a", () => 1, { keepResultMs }), /keepResultMs/);
  }
});
