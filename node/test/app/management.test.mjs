// Tests of how the management methods and the retention options report mistakes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { withEager, withRecording } from "../../dist/testing.js";
import { App } from "../../index.mjs";
import { failing, hosts } from "../fixtures.mjs";

let count = 0;

function newApp(t, options, root = `/managed-${process.pid}-${count++}`) {
  const app = new App(root, { hosts, ...options });
  t.after(() => app.close({ graceMs: 0 }));
  return [app, app.task("echo", (value) => value)];
}

const withServers = (_app, body) => body;

for (const mode of [withServers, withEager, withRecording]) {
  test(`invalid arguments are rejected (${mode.name})`, (t) => {
    const [app, task] = newApp(t);
    const valid = { everyMs: 60_000, args: [1] };
    return mode(app, async () => {
      for (const [call, message] of [
        [() => task.purge("dead"), /state must be one of waiting/],
        [() => task.purge("failed", { errorType: TypeError }), /options.errorType/],
        [() => task.setLimit({ maxRunning: 0 }), /limit.maxRunning must be at least 1/],
        [() => task.setLimit({ maxStarts: 5 }), /must be set together/],
        [() => task.setLimit({ concurrency: 5 }), /concurrency/],
        [() => task.setLimit(5), /limit/],
        [() => task.find(17), /key/],
        [() => app.addSchedule("a", task), /needs either cron/],
        [() => app.addSchedule("a", () => {}, valid), /must be a task or its name/],
        [() => app.addSchedule("a", newApp(t)[1], valid), /another App/],
      ]) {
        await assert.rejects(call, failing("INVALID_ARGUMENT", { message }));
      }
      assert.deepEqual(await app.schedules(), []);
    })();
  });
}

test("invalid retention names its option", () => {
  assert.throws(() => new App("/shop", { maxResults: -1 }), /options.maxResults/);
  assert.throws(() => new App("/shop", { keepFailedMs: -1 }), /options.keepFailedMs/);
  for (const keepResultMs of [0, -1, true]) {
    assert.throws(() => new App("/shop").task("a", () => 1, { keepResultMs }), /keepResultMs/);
  }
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
  while (!/keepResultsMs/.test(warnings.join())) await setTimeout(10);
  assert.doesNotMatch(warnings.join(), /keepFailedMs/);
});
