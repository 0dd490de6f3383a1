// Tests of the schedules that an App adds and removes while it runs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { withEager, withRecording } from "../../dist/testing.js";
import { App, currentTask } from "../../index.mjs";
import { hosts } from "../fixtures.mjs";

let count = 0;

function newApp(t, root = `/scheduling-${process.pid}-${count++}`) {
  const app = new App(root, { hosts, taskDefaults: { maxAttempts: Infinity } });
  t.after(() => app.close({ graceMs: 0 }));
  return app;
}

const withServers = (_app, body) => body;
const names = async (app) => (await app.schedules()).map(({ name }) => name);

for (const mode of [withServers, withEager, withRecording]) {
  test(`schedules are added, replaced, listed and removed (${mode.name})`, (t) => {
    const app = newApp(t);
    const echo = app.task("echo", (value) => value, { key: String });
    return mode(app, async () => {
      await app.addSchedule("b", echo, { everyMs: 60_000, args: [1] });
      await app.addSchedule("b", echo, { everyMs: 90_000, args: [2], skipOverlap: true });
      await app.addSchedule("a", "other", { cron: "@daily", zone: "Asia/Tokyo" });
      const [{ nextAt, ...a }, b] = await app.schedules();
      assert.deepEqual(a, {
        ...{ name: "a", task: "other", cron: "@daily", zone: "Asia/Tokyo", everyMs: null },
        ...{ args: [], missed: "once", skipOverlap: false },
        ...{ isDeclared: false, isPaused: false, lastAt: null },
      });
      assert.equal(nextAt.getUTCHours(), 15);
      assert.deepEqual([b.everyMs, b.cron, b.args, b.skipOverlap], [90_000, null, [2], true]);
      assert.equal(await app.removeSchedule("a"), true);
      assert.equal(await app.removeSchedule("a"), false);
      assert.deepEqual(await names(app), ["b"]);
    })();
  });

  test(`an invalid schedule is not stored (${mode.name})`, (t) => {
    const [app, valid] = [newApp(t), { everyMs: 60_000, args: [1] }];
    const echo = app.task("echo", (value) => value, { schedule: valid });
    return mode(app, async () => {
      for (const [name, task, options, message] of [
        ["a/b", echo, valid, /slash/],
        ["a", echo, undefined, /needs either cron/],
        ["a", echo, { cron: "never" }, /cron/],
        ["a", echo, { cron: "" }, /cron must not be empty/],
        ["a", echo, { ...valid, priority: 1 }, /has no priority/],
        ["a", "echo", { ...valid, args: [1, 2] }, /takes 1 argument/],
        ["a", echo.options({ delayMs: 5 }), valid, /cannot have delayMs/],
        ["a", () => {}, valid, /must be a task or its name/],
        ["a", newApp(t).remote("echo"), valid, /another App/],
        ["echo", echo, valid, /is declared in the code/],
      ]) {
        const expected = { codeName: "INVALID_ARGUMENT", message };
        await assert.rejects(app.addSchedule(name, task, options), expected);
      }
      await assert.rejects(app.removeSchedule("echo"), /is declared in the code/);
      assert.deepEqual(await names(app), []);
    })();
  });
}

test("an added schedule survives a deployment", async (t) => {
  const old = newApp(t);
  const echo = old.task("echo", (value) => value, { schedule: { cron: "@yearly", args: [0] } });
  await old.addSchedule("ann", echo, { everyMs: 100, args: [1] });
  await (await old.worker()).stop();

  const [next, seen] = [newApp(t, old.root), []];
  const handler = (value) => seen.push(`${value} ${currentTask().maxAttempts}`);
  const schedule = { name: "ann", cron: "@yearly", args: [3] };
  const renamed = next.task("renamed", handler, { aliases: ["echo"], schedule });
  // This App has no such declaration, so the stored schedule must refuse both calls.
  await assert.rejects(next.addSchedule("echo", renamed, { everyMs: 100 }), /code of task "echo"/);
  await assert.rejects(next.removeSchedule("echo"), /code of task "echo"/);
  await next.worker();
  while (seen.length < 3) await setTimeout(10);
  assert.deepEqual([await names(next), new Set(seen)], [["ann"], new Set(["1 Infinity"])]);
  assert.equal(await next.removeSchedule("ann"), true);
});
