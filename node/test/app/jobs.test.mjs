// Tests of App with a worker inside the test's process.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import {
  App,
  currentTask,
  FatalError,
  GiveBackError,
  JobFailedError,
  RetryError,
  Schedules,
  TaskQueue,
} from "../../index.mjs";
import { connect, failing, hosts } from "../fixtures.mjs";

const HOUR_MS = 3_600_000;
let count = 0;

/** Returns an App with a queue of its own, which is closed at the end of the test. */
function newApp(t, root = `/app-${process.pid}-${count++}`) {
  const app = new App(root, { hosts });
  t.after(() => app.close({ graceMs: 0 }));
  return app;
}

const run = async (task, ...args) => (await task.submit(...args)).result();
const invalid = (message) => failing("INVALID_ARGUMENT", { message });

/**
 * Asserts that `result` times out, and that its message matches `reason`. The call has 0.5 s to
 * read the job's state. If a busy machine takes longer, the message may say that instead.
 */
async function assertTimesOut(job, timeoutMs, reason) {
  let isOverdue = false;
  const timer = setTimeout(() => (isOverdue = true), 500);
  const result = job.result({ timeoutMs });
  await assert.rejects(result, failing("TIMEOUT"));
  clearTimeout(timer);
  const error = await result.catch((error) => error);
  if (isOverdue && error.message.includes("no server responds")) return;
  assert.match(error.message, reason);
}

test("a direct call runs the handler without a job", (t) => {
  const app = newApp(t);
  const double = app.task("double", (x) => {
    void currentTask().report(1);
    return [currentTask().name, x * 2];
  });
  assert.deepEqual([double.name, double(2)], ["double", ["double", 4]]);
  assert.throws(currentTask, failing("INVALID_STATE"));
});

test("submit rejects what JSON would change, and names the task and the argument", async (t) => {
  const app = newApp(t);
  const send = app.task("send", (to, body) => [to, body]);
  const cycle = { next: {} };
  cycle.next.next = cycle;
  for (const [value, problem] of [
    [Number.NaN, "is NaN"],
    [1n, "is a BigInt"],
    [{ done() {} }, "at .done is a function"],
    [{ rows: [0, new Map()] }, "at .rows[1] is an instance of Map"],
    [new Date(), "is an instance of Date; use toISOString"],
    [cycle, "at .next.next is a circular reference"],
    [[1, undefined, 3], "at [1] is undefined"],
  ]) {
    const { message } = await send.submit("ann", value).catch((error) => error);
    const expected = `argument 2 of task "send" is not JSON: the value ${problem}`;
    assert.equal(message?.slice(0, expected.length), expected);
  }
  await assert.rejects(send.submit(undefined, 1), invalid(/argument 1 of task "send" is undef/));
  await assert.rejects(send.submit(1, 2, 3), invalid('task "send" takes 2 arguments, but got 3'));
  await assert.rejects(send.submitMany([["ann"], [1n]]), invalid(/argument 1 of task "send"/));
  await assert.rejects(send.submit("x".repeat(1e6)), invalid(/task "send": .*limit is 1000000/));
  assert.equal((await new TaskQueue(await connect(t), app.root).counts()).waiting, 0);
});

test("invalid definitions fail at once", (t) => {
  const app = newApp(t);
  const handler = () => {};
  app.task("a", handler, { schedule: { cron: "@daily" } });
  for (const [define, message] of [
    [() => new App("shop"), /root must be a path/],
    [() => new App("/shop", { sessionTimeoutMs: "5000" }), /sessionTimeoutMs/],
    [() => new App("/shop", { keepResults: 1 }), /Is it keepResultsMs/],
    [() => app.task("a", handler), /task "a" is defined twice/],
    [() => app.task(handler), /name of a task must be a string/],
    [() => app.task("b", {}, handler), /task "b": handler must be a function/],
    [() => app.task("b", handler, { attempts: 3 }), /Is it maxAttempts/],
    [() => app.task("b", handler, { timeLimitMs: -1 }), /timeLimitMs must not be negative/],
    [() => app.task("b", handler, { schedule: {} }), /either cron .* or everyMs/],
    [() => app.task("b", handler, { schedule: { name: "a", everyMs: 100 } }), /declared twice/],
    [() => app.job("t-1/.."), /invalid job ID/],
  ]) {
    assert.throws(define, invalid(message));
  }
});

test("a payload or result that does not fit fails in the first attempt", async (t) => {
  const app = newApp(t);
  app.task("divide", (x, y) => x / y);
  await app.worker();
  const queue = new TaskQueue(await connect(t), app.root);
  for (const [payload, reason] of [
    ["plain", /payload of task "divide" is not JSON/],
    ['{"x":1}', /must have the form/],
    ['{"args":[1],"kwargs":{"y":2}}', /keyword arguments \(y\)/],
    ['{"args":[1,2,3]}', /takes 2 arguments, but got 3/],
    ['{"args":[9007199254740993,1]}', /integer 9007199254740993, which .* would round/],
    ['{"args":[0,0]}', /result of task "divide" is not JSON: the value is NaN/],
  ]) {
    const job = app.job(await queue.submit(payload, { name: "divide" }));
    await assert.rejects(job.result(), { message: /failed in attempt 1/, reason });
  }
});

test("a failed job rejects with the handler's reason and stack", async (t) => {
  const app = newApp(t);
  const options = { maxAttempts: 2, initialBackoffMs: 0 };
  const explode = app.task("explode", function remoteFrame(isFatal) {
    throw isFatal ? new FatalError("never") : new RangeError("too far");
  });
  await app.worker();
  const error = await run(explode.options(options), false).catch((thrown) => thrown);
  assert.ok(error instanceof JobFailedError);
  assert.match(
    error.message,
    /^job t-\d+ of task explode failed in attempt 2: RangeError: too far$/,
  );
  assert.deepEqual([error.codeName, error.cause], ["TASK_FAILED", "failed"]);
  assert.match(error.stack, /in the worker: RangeError: too far\n.*remoteFrame/);
  await assert.rejects(run(explode, true), /attempt 1: FatalError: never/);
});

test("RetryError replaces the backoff, and GiveBackError uses no attempt", async (t) => {
  const app = newApp(t);
  const errors = [new RetryError(1), new GiveBackError()];
  const poll = () => {
    if (errors.length > 0) throw errors.shift();
    return currentTask().attempt;
  };
  const task = app.task("poll", poll, { initialBackoffMs: HOUR_MS });
  await app.worker();
  assert.equal(await run(task), 2);
  assert.throws(() => new RetryError("later"), invalid(/delayMs must be a finite number/));
});

test("progress is visible, and cancel and the time limit abort the handler", async (t) => {
  const app = newApp(t);
  const events = new EventEmitter();
  const wait = app.task("wait", async () => {
    const { signal, report } = currentTask();
    signal.onabort = () => events.emit("aborted");
    await report({ step: 1 });
    await once(events, "aborted");
  });
  const job = await wait.submit();
  assert.equal(await job.progress(), null);
  await app.worker();
  while ((await job.progress()) === null);
  assert.deepEqual(await job.progress(), { step: 1 });
  await assertTimesOut(job, 0, /attempt 1 is running on worker/);
  const aborted = once(events, "aborted");
  assert.equal(await job.cancel("not needed"), true);
  await aborted;
  await assert.rejects(job.result(), { cause: "cancelled", message: /was cancelled: not needed/ });
  const limited = wait.options({ timeLimitMs: 100, maxAttempts: 1 });
  await assert.rejects(run(limited), { cause: "deadline" });
});

test("a timeout says why the job is waiting, and a missing job is reported", async (t) => {
  const app = newApp(t);
  const job = await app.remote("misspelled").submit();
  await assertTimesOut(job, 10, /within 0\.01 s: .*no worker is registered/);
  app.task("other", () => {});
  await app.worker();
  await assertTimesOut(job, 10, /misspelled/);
  const signal = AbortSignal.abort();
  await assert.rejects(job.result({ timeoutMs: HOUR_MS, signal }), failing("CANCELLED"));
  const missing = failing("NO_NODE", {
    message: /t-99 does not exist .* or its result has expired/,
  });
  for (const method of ["status", "progress", "cancel", "result"]) {
    await assert.rejects(app.job("t-99")[method](), missing);
  }
});

test("a worker stores the declared schedules and removes stale ones", async (t) => {
  const app = newApp(t);
  const events = new EventEmitter();
  const schedule = [
    { everyMs: 100, args: ["often"], skipOverlap: true },
    { name: "nightly", cron: "30 2 * * *", zone: "Europe/Berlin", args: ["nightly"] },
  ];
  app.task("report", (kind) => events.emit("run", kind), { schedule, delayMs: 5 });
  const ran = once(events, "run");
  const worker = await app.worker();
  assert.deepEqual(await ran, ["often"]);
  await worker.stop();
  const schedules = new Schedules(await connect(t), app.root);
  const names = async () => (await schedules.list()).map(({ name }) => name);
  assert.deepEqual(await names(), ["nightly", "report"]);

  const broken = newApp(t, app.root);
  broken.task("report", () => {}, { schedule: { cron: "61 * * * *" } });
  await assert.rejects(broken.worker(), invalid(/schedule "report": .*minute/));
  const next = newApp(t, app.root);
  next.task("report", (kind) => kind, { schedule: schedule[1] });
  await next.worker();
  assert.deepEqual(await names(), ["nightly"]);
});
