// Tests of schedules, which submit tasks at recurring times.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Master, Schedules, TaskQueue } from "../index.mjs";
import { connect, failing, room } from "./fixtures.mjs";

test("a master submits a task each time a schedule is due", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const schedules = new Schedules(client, root);
  await schedules.add("often", "look around", { everyMs: 100, priority: 3 });
  const master = await Master.start(client, root, { id: "m" });
  const queue = new TaskQueue(client, root);
  const tasks = new Set();
  while (tasks.size < 3) {
    const claim = await queue.claim("w");
    assert.equal(claim.payload.toString(), "look around");
    assert.ok(!tasks.has(claim.task));
    tasks.add(claim.task);
  }
  const [often] = await schedules.list();
  assert.ok(often.lastMs > 0n && often.nextMs > often.lastMs);
  await master.stop();
});

test("skipOverlap submits nothing while a task is unfinished", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const schedules = new Schedules(client, root);
  await schedules.add("single", "single", { everyMs: 100, skipOverlap: true });
  await schedules.add("often", "often", { everyMs: 100, signal: t.signal });
  const master = await Master.start(client, root, { id: "m" });
  const queue = new TaskQueue(client, root);
  const payloads = [];
  const claim = async () => (await queue.claim("w")).payload.toString();
  while ((await claim()) !== "single");
  while (payloads.length < 4) payloads.push(await claim());
  assert.deepEqual(payloads, ["often", "often", "often", "often"]);
  await master.stop();
});

test("a schedule can be listed, run, paused and removed", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const schedules = new Schedules(client, root);
  assert.deepEqual(await schedules.list(), []);
  const options = { cron: "30 2 * * *", zone: "Europe/Berlin", missed: "skip" };
  for (let n = 0; n < 2; n++) await schedules.add("nightly", "report", options);
  const [nightly, ...others] = await schedules.list();
  assert.deepEqual(others, []);
  const { name, cron, zone, missed, payload } = nightly;
  assert.deepEqual({ cron, zone, missed }, options);
  assert.deepEqual([name, payload.toString()], ["nightly", "report"]);
  const task = await schedules.run("nightly");
  assert.equal((await new TaskQueue(client, root).claim("w")).task, task);
  await schedules.pause("nightly");
  assert.equal((await schedules.list())[0].isPaused, true);
  await schedules.resume("nightly");
  assert.deepEqual(
    [await schedules.remove("nightly"), await schedules.remove("nightly")],
    [true, false],
  );
  await assert.rejects(schedules.run("nightly"), failing("NO_NODE"));
});

test("the error for an invalid schedule names the problem", async (t) => {
  const client = await connect(t);
  const schedules = new Schedules(client, `${await room(client)}/app`);
  const invalid = [
    [{}, /either cron/],
    [{ cron: "0 24 * * *" }, /hour/],
    [{ cron: "0 0 30 2 *" }, /never due/],
    [{ cron: "@daily", zone: "Mars/Olympus" }, /zone/],
    [{ everyMs: 1 }, /every_ms/],
    [{ everyMs: 100, missed: "never" }, /missed_times/],
    [{ everyMs: 100, skipOverlap: "no" }, /skipOverlap/],
    [{ everyMs: 100, key: "k" }, /key/],
    [{ everyMs: 100, prioritty: 1 }, /prioritty/],
  ];
  for (const [options, message] of invalid) {
    const rejected = failing("INVALID_ARGUMENT", { message });
    await assert.rejects(schedules.add("a", "", options), rejected);
  }
});
