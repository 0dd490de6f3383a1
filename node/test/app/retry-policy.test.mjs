// Tests of `taskDefaults`, `retryOn`, unlimited attempts, and the values that middleware can read.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { withEager } from "../../dist/testing.js";
import { App, currentTask, FatalError, GiveBackError, RetryError } from "../../index.mjs";
import { hosts } from "../fixtures.mjs";

let count = 0;

function newApp(t, defaults) {
  const taskDefaults = { initialBackoffMs: 0, ...defaults };
  const app = new App(`/policy-${process.pid}-${count++}`, { hosts, taskDefaults });
  t.after(() => app.close({ graceMs: 0 }));
  return app;
}

/** Defines a test that runs with a worker, and one in the eager mode. */
function inBothModes(title, defaults, define) {
  for (const isEager of [false, true]) {
    test(isEager ? `${title}, in the eager mode` : title, async (t) => {
      t.mock.method(console, "error", () => {});
      const app = newApp(t, defaults);
      const body = define(app);
      await (isEager ? withEager(app, body)() : app.worker().then(body));
    });
  }
}

async function outcome(submitted) {
  const job = await submitted;
  await assert.rejects(job.result(), { codeName: "TASK_FAILED" });
  const { attempts, errorType } = await job.info();
  return [attempts, errorType];
}

class NetworkError extends Error {}

test("invalid options are rejected where they are given", (t) => {
  for (const [taskDefaults, message] of [
    [{ attempts: 1 }, /taskDefaults has no attempts/],
    [{ schedule: { everyMs: 100 } }, /taskDefaults has no schedule/],
    [{ maxAttempts: -Infinity }, /taskDefaults.maxAttempts must be an integer/],
    [{ retryOn: ["ECONNRESET"] }, /taskDefaults.retryOn must be an array of error classes/],
    [{ retryOn: [() => true] }, /must be an array of error classes/],
    [{ retryOn: async () => true }, /must not be asynchronous/],
  ]) {
    assert.throws(() => new App("/policy", { taskDefaults }), message);
  }
  const [app, options] = [newApp(t), { retryOn: [Error] }];
  assert.throws(() => app.task("a", () => {}).options(options), /where the task is defined/);
  assert.throws(() => app.remote("b", options), /where the task is defined/);
});

inBothModes("only listed errors are retried", { retryOn: NetworkError }, (app) => {
  const group = (...errors) => new AggregateError(errors);
  const cases = [
    [new NetworkError(), 3, "NetworkError"],
    [new TypeError(), 1, "TypeError"],
    [undefined, 1, ""],
    [new RetryError(0), 3, "RetryError"],
    [new FatalError(), 1, "FatalError"],
    [group(), 1, "AggregateError"],
    [group(new NetworkError(), group(new GiveBackError())), 3, "AggregateError"],
    [group(new RetryError(0), group(new TypeError())), 1, "TypeError"],
  ];
  const task = app.task("fail", (index) => Promise.reject(cases[index][0]));
  return async () => {
    for (const [index, [, ...expected]] of cases.entries()) {
      assert.deepEqual(await outcome(task.submit(index)), expected, `case ${index}`);
    }
  };
});

inBothModes("a retryOn function chooses the errors", { retryOn: [] }, (app) => {
  const handler = (response) => Promise.reject(Object.assign(new Error(), { response }));
  const task = app.task("call", handler, { retryOn: (error) => error.response.status >= 500 });
  return async () => {
    assert.deepEqual(await outcome(task.submit({ status: 503 })), [3, "Error"]);
    assert.deepEqual(await outcome(task.submit({ status: 404 })), [1, "Error"]);
    assert.deepEqual(await outcome(task.submit(null)), [1, "Error"]);
    assert.ok(
      console.error.mock.calls.some((it) => /retryOn function failed/.test(it.arguments[0])),
    );
  };
});

test("a time limit is retried whatever the handler then throws", async (t) => {
  const app = newApp(t, { retryOn: [], timeLimitMs: 500, maxAttempts: 10 });
  const task = app.task("slow", async () => {
    if (currentTask().attempt > 1) return "done";
    await once(currentTask().signal, "abort");
    throw new TypeError();
  });
  await app.worker();
  assert.equal(await (await task.submit()).result(), "done");
});

inBothModes("middleware reads the arguments and the result", {}, (app) => {
  const seen = [];
  app.middleware(async (task, next) => {
    assert.throws(() => task.args.push(0), TypeError);
    assert.ok(!("args" in { ...task }));
    seen.push(task.args, await next());
  });
  const task = app.task("add", (x, y) => x + y);
  return async () => {
    assert.equal(await (await task.submit(1, 2)).result(), 3);
    assert.deepEqual(seen, [[1, 2], 3]);
  };
});

inBothModes("a retry with an unusable delay still ends its attempt", {}, (app) => {
  const flaky = app.task("flaky", (delayMs) => {
    if (currentTask().attempt === 1) throw Object.assign(new RetryError(0), { delayMs });
    return currentTask().attempt;
  });
  return async () => {
    for (const delayMs of [1.5, -1]) assert.equal(await (await flaky.submit(delayMs)).result(), 2);
  };
});
