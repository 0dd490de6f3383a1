// Tests of dependent jobs and of managing jobs, with a server and in the eager mode.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import * as search from "../../../examples/jobs/debounce.mjs";
import * as billing from "../../../examples/jobs/failed-jobs.mjs";
import * as crawler from "../../../examples/jobs/workflow.mjs";
import { withApp, withEager, withRecording } from "../../dist/testing.js";
import { App, currentTask, JobFailedError, JobFailure, TaskQueue } from "../../index.mjs";
import { connect, failing, hosts } from "../fixtures.mjs";
import { until } from "../polling.mjs";

// The long form sets PINFOLD_FAN_OUTS=50, for 50 jobs with 200 parts each.
const FAN_OUTS = Number(process.env.PINFOLD_FAN_OUTS ?? 3);
const PARTS = 4 * FAN_OUTS;
const HOUR_MS = 3_600_000;
const invalid = (message) => failing("INVALID_ARGUMENT", { message });
const ids = (jobs) => jobs.map(({ id }) => id);
const range = (length) => Array.from({ length }, (_, index) => index);
let count = 0;

function newApp(t) {
  const serializer = {
    Map: { matches: (it) => it instanceof Map, encode: Array.from, decode: (it) => new Map(it) },
  };
  const app = new App(`/flows-${process.pid}-${count++}`, { hosts, serializer });
  t.after(() => app.close({ graceMs: 0 }));
  return [app, app.task("echo", (value) => value)];
}

/** Defines a test that runs on a single slot, and one in the eager mode. */
function inBothModes(title, define) {
  test(title, async (t) => {
    const [app, echo] = newApp(t);
    const body = define(app, echo, t);
    await app.worker({ concurrency: 1 });
    await body();
  });
  test(`${title}, in the eager mode`, async (t) => {
    t.mock.method(console, "error", () => {});
    const [app, echo] = newApp(t);
    await withEager(app, define(app, echo, t))();
  });
}

test(
  "the workflow example counts words",
  withApp(crawler.app, async () => {
    const report = await crawler.startReport(["a.example/", "a.example/about", "b.example/"]);
    assert.equal(await report.result(), 6);
    assert.equal(await (await crawler.crawl.submit("a.example")).result(), 3);
    const notice = async () => (await crawler.app.jobs({ state: "done", task: "notify" }))[0];
    await until(notice, { timeoutMs: Infinity });
  }),
);

test(
  "the billing example retries after an outage",
  withApp(billing.app, async () => {
    const job = await billing.charge.submit(1);
    await assert.rejects(job.result(), { errorType: "GatewayError", constructor: JobFailedError });
    const alert = async () => (await billing.app.jobs({ state: "done", task: "alert" }))[0];
    await until(alert, { timeoutMs: Infinity });
    billing.gateway.isUp = true;
    await billing.printFailures();
    await billing.beginOutage();
    await billing.retryAfterOutage();
    assert.equal(await job.result(), null);
  }),
);

for (const mode of [withApp, withEager]) {
  test(
    `the search example debounces, ${mode.name}`,
    mode(search.app, async () => {
      await search.app.pause();
      const first = await search.index.submit("a", "one");
      assert.equal((await first.info()).state, "delayed");
      const second = await search.index.options({ delayMs: 0 }).submit("a", "two words");
      await search.app.resume();
      assert.deepEqual([second.id, await first.result({ timeoutMs: 4_000 })], [first.id, 2]);
      assert.notEqual((await search.index.submit("a", "later")).id, first.id);
    }),
  );
}

inBothModes("outputs are nested, and data cannot pose as one", (_, echo) => async () => {
  const [one, secret] = [await echo.submit(1), await echo.submit("secret")];
  const forged = [inspect(secret.output), { "/args/0": secret.id }, null];
  const nest = (value) => ({ "a/b~0": [forged, value], "": new Map([["key", value]]) });
  assert.deepEqual(await (await echo.submit(nest(one.output))).result(), nest(1));
});

inBothModes("fan-outs finish on one slot", (app, echo) => {
  const add = app.task("add", (numbers) => numbers.reduce((sum, number) => sum + number));
  const fanOut = app.task("fanOut", async (first) => {
    const parts = await echo.submitMany(range(PARTS).map((index) => [first + index]));
    return (await add.submit(parts.map((part) => part.output))).output;
  });
  return async () => {
    const jobs = await fanOut.submitMany(range(FAN_OUTS).map((first) => [first]));
    const expected = range(FAN_OUTS).map((first) => first * PARTS + (PARTS * (PARTS - 1)) / 2);
    assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), expected);
  };
});

inBothModes("a returned output of another task is refused", (app, echo) => {
  const secret = app.task("secret", () => "secret");
  const delegate = app.task("delegate", (id) => echo.job(id).output, { maxAttempts: 1 });
  const resultOf = async ({ id }) => (await delegate.submit(id)).result();
  return async () => {
    assert.equal(await resultOf(await echo.submit(1)), 1);
    await assert.rejects(resultOf(await secret.submit()), /is not a job of task echo/);
  };
});

inBothModes("the type of an error does not depend on its reason", (app, echo) => {
  const thrown = { "a.B": Object.assign(new Error("no"), { name: "a.B" }), "": "Foo: bar" };
  const fail = app.task("fail", (type) => Promise.reject(thrown[type]), { maxAttempts: 1 });
  return async () => {
    for (const errorType of Object.keys(thrown)) {
      const first = await fail.submit(errorType);
      for (const job of [first, await echo.submit(first.output)]) {
        await assert.rejects(job.result(), { errorType });
        assert.equal((await job.info()).errorType, errorType);
      }
    }
  };
});

inBothModes("bad inputs leave no job waiting", (app, echo, t) => {
  const foreign = newApp(t)[0].job("t-0000000000");
  const returns = {
    "close a cycle": () => app.job(currentTask().id).output,
    "another App's queue": () => foreign.output,
    "or the whole result of a task": async () => [(await echo.submit(1)).output],
  };
  const tasks = Object.entries(returns).map(([it, handler]) => [it, app.task(it, handler)]);
  const submitAfter = async (after) => echo.options({ after }).submit(1);
  return async () => {
    await assert.rejects(echo.submit(foreign.output), invalid(/belongs to another App/));
    await assert.rejects(submitAfter([foreign]), invalid(/belongs to another App/));
    const onFailure = new App("/other").remote("alert");
    await assert.rejects(echo.options({ onFailure }).submit(1), invalid(/task of another App/));
    await assert.rejects(submitAfter([foreign.output]), invalid(/after\[0\] must be a job/));
    await assert.rejects(submitAfter(["t-0000009999"]), invalid(/t-0000009999 does not exist/));
    const tooMany = range(10_001).map((number) => `t-${String(number).padStart(10, "0")}`);
    await assert.rejects(submitAfter(tooMany), invalid(/10001 inputs, but the limit is/));
    assert.deepEqual(await app.jobs(), []);
    for (const [problem, task] of tasks) {
      await assert.rejects((await task.submit()).result(), { reason: new RegExp(problem) });
    }
  };
});

test("an output cannot be used as a value", async (t) => {
  const { output } = newApp(t)[0].job("t-0000000007");
  const uses = [String, JSON.stringify, Object.keys, (it) => it + 1, (it) => [...it], (it) => it.a];
  for (const use of uses) assert.throws(() => use(output), /t-0000000007 is a placeholder/);
  assert.equal(inspect([await output]), "[ [output of job t-0000000007] ]");
});

test("the recording mode lists outputs as placeholders", async (t) => {
  const [app, echo] = newApp(t);
  await withRecording(app, async ({ jobs }) => {
    const first = await echo.submit(1);
    const second = await echo.submit([first.output]);
    assert.equal(jobs[1].args[0][0], first.output);
    await first.cancel("obsolete");
    await assert.rejects(second.result(), { reason: `input ${first.id} was cancelled: obsolete` });
  })();
});

inBothModes("jobs are described, listed, counted and forgotten", (app, echo) => async () => {
  const waiting = await app.remote("absent").submit();
  const blocked = await echo.submit(waiting.output);
  const done = await echo.options({ metadata: { request: "r1" } }).submit(new Map([[1, 2]]));
  await done.result();
  await app.pause();
  const [delayed, cancelled] = await echo.options({ delayMs: HOUR_MS }).submitMany([[1], [2]]);
  await cancelled.cancel();
  const jobs = { waiting, blocked, done, delayed, cancelled };
  for (const [state, job] of Object.entries(jobs)) {
    assert.equal((await job.info()).state, state);
    assert.deepEqual(ids(await app.jobs({ state })), [job.id]);
  }
  const { workers: _workers, ...counts } = await app.counts();
  const ones = Object.fromEntries(Object.keys(jobs).map((state) => [state, 1]));
  assert.deepEqual(counts, { ...ones, running: 0, failed: 0, isPaused: true, isEstimate: false });
  const query = { task: echo, after: cancelled.id, limit: 2, newestFirst: true };
  assert.deepEqual(ids(await app.jobs(query)), ids([delayed, done]));
  const { name, args, attempts, metadata, submittedAt, finishedAt } = await done.info();
  assert.deepEqual([name, args, attempts], ["echo", [new Map([[1, 2]])], 1]);
  assert.ok(metadata.request === "r1" && submittedAt <= finishedAt);
  const { inputs, waitsFor } = await blocked.info();
  assert.deepEqual([inputs, waitsFor], [[waiting.id], `the job waits for input ${waiting.id}`]);
  assert.deepEqual([await delayed.forget(), await done.forget()], [false, true]);
  await assert.rejects(done.info(), failing("NO_NODE"));
  await assert.rejects(app.jobs({ state: "dead" }), invalid(/query.state must be one of/));
});

test("progress is streamed until the job ends", async (t) => {
  const [app] = newApp(t);
  let onSeen;
  const steps = [0, null, { left: 1 }];
  const task = app.task("count", async () => {
    for (const step of steps) {
      await new Promise((resolve) => {
        onSeen = resolve;
        void currentTask().report(step);
      });
    }
  });
  const job = await task.submit();
  const aborted = job.watchProgress({ signal: AbortSignal.timeout(20) });
  await assert.rejects(aborted.next(), failing("CANCELLED"));
  await app.worker();
  const seen = [];
  for await (const report of job.watchProgress()) {
    seen.push(report);
    onSeen();
  }
  assert.deepEqual([seen, (await job.info()).state], [steps, "done"]);
});

inBothModes("submitOnce ignores the order of keys, but not that of items", (app, echo) => {
  const seen = [];
  const handler = async () => {
    const isFirst = currentTask().attempt === 1;
    const [a, b] = (await echo.submitMany([[1], [2]])).map((job) => job.output);
    const keyed = isFirst ? { a, b, c: [{ x: 1, y: 2 }] } : { c: [{ y: 2, x: 1 }], b, a };
    seen.push(ids(await echo.submitMany([[keyed], [isFirst ? [a, b] : [b, a]]])));
    if (isFirst) throw new Error("interrupted");
  };
  const fanOut = app.task("fan out", handler, { submitOnce: true, initialBackoffMs: 0 });
  return async () => {
    await (await fanOut.submit()).result();
    assert.equal(seen[0][0], seen[1][0]);
    assert.notEqual(seen[0][1], seen[1][1]);
  };
});

test("the workflow example combines once if its pages change order", async (t) => {
  t.mock.method(console, "error", () => {});
  const handler = async () => {
    const output = await crawler.crawl("a.example");
    const text = crawler.SITE["a.example/"];
    delete crawler.SITE["a.example/"];
    crawler.SITE["a.example/"] = text;
    if (currentTask().attempt === 1) throw new Error("interrupted");
    return output;
  };
  const interrupted = crawler.app.task("interrupted", handler, { submitOnce: true });
  await withEager(crawler.app, async () => {
    assert.equal(await (await interrupted.submit()).result(), 3);
    assert.equal((await crawler.app.jobs({ task: "total" })).length, 1);
  })();
});

inBothModes("submitOnce waits for a submit that its handler has not awaited", (app, echo) => {
  let submitted;
  const handler = () => {
    submitted = echo.submit(1);
  };
  const hasty = app.task("hasty", handler, { submitOnce: true });
  return async () => {
    await (await hasty.submit()).result();
    assert.equal(await (await submitted).result(), 1);
  };
});

inBothModes("an outcome is a result or a JobFailure", (app, echo) => {
  const fragile = app.task("fragile", () => null.length, { maxAttempts: 1 });
  const lookAlike = { id: "t-1", name: "", cause: "failed", reason: "", attempts: 1 };
  const returner = app.task("returner", async () => (await echo.submit(1)).outcome);
  return async () => {
    const parts = [await echo.submit(lookAlike), await fragile.submit()];
    const report = await echo.submit(parts.map((part) => part.outcome));
    const [result, failure] = await report.result();
    assert.deepEqual(result, lookAlike);
    assert.ok(failure instanceof JobFailure);
    const { id, name, attempts, errorType } = failure;
    assert.deepEqual([id, name, attempts, errorType], [parts[1].id, "fragile", 1, "TypeError"]);
    const { done, failed, blocked } = await report.workflow();
    assert.deepEqual([done, failed, blocked], [2, 1, 0]);
    await assert.rejects((await returner.submit()).result(), /outcome of job .* can only be/);
  };
});

for (const [option, options] of [
  ["key", { key: ({ id }) => id, replace: true }],
  ["limitKey", { limitKey: ({ name }) => name, maxStarts: 1, periodMs: HOUR_MS }],
  ["after", { after: ["t-0000009999"] }],
]) {
  test(`onFailure rejects a task whose ${option} it cannot use`, (t) => {
    const [app, echo] = newApp(t);
    const message = new RegExp(`cannot use the ${option} of task "\\w+".*pass \\w+.options`);
    const alert = app.task("alert", () => {}, options);
    for (const onFailure of [alert, "alert"]) {
      assert.throws(() => app.task("charge", () => {}, { onFailure }), { message });
      assert.throws(() => echo.options({ onFailure }), { message });
    }
    app.task("charge", () => {}, { onFailure: "later" });
    assert.throws(() => app.task("later", () => {}, options), { message });
  });
}

test("a scheduled job has submitOnce and the options of its onFailure task", async (t) => {
  const [app, echo] = newApp(t);
  const handler = async () => {
    await echo.submit(currentTask().id);
    throw new Error("interrupted");
  };
  const options = { maxAttempts: 2, initialBackoffMs: 0, submitOnce: true, onFailure: "alert" };
  app.task("tick", handler, { ...options, schedule: { everyMs: 100, skipOverlap: true } });
  const alerted = new Promise((resolve) =>
    app.task("alert", ({ id }) => resolve([id, currentTask().maxAttempts]), { maxAttempts: 7 }),
  );
  await app.worker();
  const [id, maxAttempts] = await alerted;
  const own = (await app.jobs({ task: echo })).filter(({ args }) => args[0] === id);
  assert.deepEqual([own.length, maxAttempts], [1, 7]);
});

test("a task whose definition is rejected leaves no schedule behind", async (t) => {
  const [app] = newApp(t);
  const schedule = { everyMs: HOUR_MS };
  app.task("charge", () => {}, { onFailure: "alert" });
  const message = /cannot use the key/;
  assert.throws(() => app.task("alert", () => {}, { key: () => "k", schedule }), { message });
  app.task("alert", () => {});
  await app.worker();
  assert.deepEqual(await app.schedules(), []);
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
