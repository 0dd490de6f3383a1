// What tasks, their claims and their workers can do besides the plain case.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FatalError, GiveBackError, Master, TaskQueue, Worker } from "../index.mjs";
import { connect, failing, room, seen } from "./fixtures.mjs";

test("options of a task", async (t) => {
  const client = await connect(t);
  const queue = new TaskQueue(client, `${await room(client)}/queue`);
  const low = await queue.submit("low");
  const high = await queue.submit("high", { priority: 5, key: "once", delayMs: 0n });
  assert.equal(await queue.submit("again", { key: "once" }), high);
  const needy = await queue.submit("needy", { needs: ["gpu"], priority: 9 });
  assert.equal((await queue.claim("w")).task, high);
  assert.equal((await queue.claim("w", { abilities: ["cpu", "gpu"] })).task, needy);
  assert.equal((await queue.claim("w")).task, low);
  const abort = new AbortController();
  const waiting = queue.claim("w", { signal: abort.signal });
  abort.abort();
  await assert.rejects(waiting, failing("CANCELLED"));
  const wrong = [{ prioritty: 1 }, { backoffFactor: 0.5 }, { delayMs: -1 }, { needs: "gpu" }];
  for (const options of wrong) {
    await assert.rejects(queue.submit("", options), failing("INVALID_ARGUMENT"));
  }
  await assert.rejects(queue.submit(Buffer.alloc(1_000_001)), /1000001 bytes.*limit is 1000000/);
  await assert.rejects(queue.submitJson(undefined), failing("INVALID_ARGUMENT"));
});

test("many tasks, and what becomes of them", async (t) => {
  const client = await connect(t);
  const queue = new TaskQueue(client, `${await room(client)}/queue`);
  const payloads = Array.from({ length: 20 }, (_, n) => `${n}`);
  const tasks = await queue.submitMany(payloads, { maxAttempts: 1 });
  const results = await queue.results();
  for (const [n, task] of tasks.entries()) {
    const claim = await queue.claim("w");
    assert.deepEqual([claim.task, claim.json()], [task, n]);
    await claim.progress("half");
    if (n % 2) await claim.completeJson({ square: n * n });
    else await claim.fail("even", { retryable: false });
  }
  const told = new Map();
  while (told.size < 20) {
    const { task, kind, payload, reason } = (await results.next()).value;
    told.set(task, [kind, payload.toString(), reason]);
  }
  assert.deepEqual(told.get(tasks[3]), ["task_completed", '{"square":9}', ""]);
  assert.deepEqual(told.get(tasks[4]), ["task_dead", "", "even"]);
  await results.close();
});

test("a claim that is lost", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/queue`;
  const queue = new TaskQueue(client, root);
  const task = await queue.submit("");
  const claim = await queue.claim("w");
  const lost = new Promise((resolve) => claim.signal.addEventListener("abort", resolve));
  await client.delete(`${root}/assign/w/${task}`);
  await lost;
  await assert.rejects(claim.complete(""), failing("CLAIM_LOST"));
});

test("a claim without an end has failed at the end of its block", async (t) => {
  const client = await connect(t);
  const queue = new TaskQueue(client, `${await room(client)}/queue`);
  const task = await queue.submit("", { initialBackoffMs: 1 });
  const given = await queue.claim("w");
  await given[Symbol.asyncDispose]();
  assert.ok(given.signal.aborted);
  const again = await queue.claim("w");
  assert.deepEqual([again.task, again.attempt], [task, 2]);
  await again.release();
  const claim = await queue.claim("w");
  assert.deepEqual([claim.task, claim.attempt], [task, 2]);
  const abort = new AbortController();
  const waiting = [queue.result(task, abort), queue.drain(abort)];
  abort.abort();
  for (const one of waiting) await assert.rejects(one, failing("CANCELLED"));
  await claim.complete("done");
  await claim[Symbol.asyncDispose]();
  assert.equal((await queue.result(task)).result.toString(), "done");
});

test("handlers that fail leave their worker alive", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const options = { id: "m", strategy: "round_robin", keepDeadMs: 3_600_000 };
  const master = await Master.start(client, root, options);
  const worker = await Worker.start(
    client,
    root,
    { id: "w", capacity: 2 },
    Worker.json((value) => {
      if (value === "bad") throw new FatalError("will never do");
      if (value === "large") return "x".repeat(1_000_001);
      if (value === "nothing") return undefined;
      return value === "function" ? () => 42 : { twice: value * 2 };
    }),
  );
  const queue = new TaskQueue(client, root);
  const good = await queue.submitJson(21);
  assert.equal((await queue.result(good)).result.toString(), '{"twice":42}');
  assert.deepEqual(await queue.resultJson(good), { twice: 42 });
  assert.equal(await queue.resultJson(await queue.submitJson("nothing")), null);
  for (const [payload, said] of [
    ['"bad"', /will never do/],
    ["no json", /JSON/],
    ['"large"', /limit is 1000000/],
    ['"function"', /no form in JSON/],
  ]) {
    const task = await queue.submit(payload);
    const error = await queue.result(task).catch((failed) => failed);
    assert.equal(error.codeName, "TASK_FAILED");
    assert.match(error.message, said);
    assert.ok(error.message.includes(task));
  }
  const attempts = (await queue.deadLetters()).map(({ attempt }) => attempt);
  assert.deepEqual(attempts, [1, 1, 1, 1]);
  const again = await queue.submitJson(1);
  assert.equal((await queue.result(again)).worker, "w");
  await worker.drain();
  await worker.ended;
  await master.stop();
});

test("a function for each name", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  await Master.start(client, root, { id: "m" });
  for (const none of [undefined, {}, { shout: "hello" }, "shout"]) {
    const start = Worker.start(client, root, { id: "w" }, none);
    await assert.rejects(start, failing("INVALID_ARGUMENT"));
  }
  const shout = ({ payload }) => payload.toString().toUpperCase();
  await Worker.start(client, root, { id: "w" }, { shout, size: ({ payload }) => payload.length });
  const queue = new TaskQueue(client, root);
  const plain = await queue.submit("plain");
  const loud = await queue.submit("hello", { name: "shout" });
  assert.equal((await queue.result(loud)).result.toString(), "HELLO");
  assert.equal(await queue.resultJson(await queue.submit("hello", { name: "size" })), 5);
  const unknown = await queue.submit("", { name: "paint" });
  await Worker.start(client, root, { id: "other" }, { "": ({ name }) => name, spare: shout });
  const done = await queue.result(plain);
  assert.deepEqual([done.worker, done.result.toString()], ["other", ""]);
  assert.equal((await queue.status(unknown)).state, "waiting");
  const claim = await queue.claim("painter", { abilities: ["paint()"] });
  assert.deepEqual([claim.task, claim.name], [unknown, "paint"]);
  await claim.fail("no brush", { error: new Error("no brush"), retryable: false });
  assert.match((await queue.deadLetters())[0].trace, /no brush\n.*at.*tasks.test.mjs/);
});

test("what was thrown is told by an event, and its stack stays in the letter", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  await Master.start(client, root, { id: "m", maxAttempts: 1 });
  const thrown = [
    new Error("outer", { cause: new Error("inner") }),
    new AggregateError([new Error("one"), new Error("two")]),
    "a text",
  ];
  const worker = await Worker.start(client, root, { id: "w" }, ({ payload }) => {
    throw thrown[payload.toString()];
  });
  const queue = new TaskQueue(client, root);
  const said = [
    ["outer", /^Error: outer\n.*tasks.test.mjs.*caused by: Error: inner\n/s],
    ["AggregateError", /^AggregateError.*caused by: Error: one\n.*caused by: Error: two\n/s],
    ["a text", /^$/],
  ];
  for (const [index, [reason, trace]] of said.entries()) {
    const failed = new Promise((resolve) => {
      worker.on("event", (event) => event.kind === "task_failed" && resolve(event));
    });
    const task = await queue.submit(`${index}`);
    await assert.rejects(queue.result(task), failing("TASK_FAILED"));
    const event = await failed;
    assert.deepEqual([event.task, event.reason], [task, reason]);
    worker.removeAllListeners("event");
    const letter = (await queue.deadLetters()).at(-1);
    assert.match(letter.trace, trace);
    assert.deepEqual([letter.reason, letter.trace], [reason, event.payload.toString()]);
  }
});

test("progress that nobody waits for", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  await Master.start(client, root, { id: "m", maxAttempts: 1 });
  const warned = new Promise((resolve) => process.once("warning", resolve));
  let goOn;
  const told = new Promise((resolve) => (goOn = resolve));
  await Worker.start(client, root, { id: "w" }, async (assignment) => {
    void assignment.progress("x".repeat(20_000));
    void assignment.progress({ percent: 50 });
    await told;
    setImmediate(() => assignment.progress("after the end"));
  });
  const queue = new TaskQueue(client, root);
  const task = await queue.submit("");
  const progress = await queue.progress(task);
  assert.equal((await progress.next()).value.payload.toString(), '{"percent":50}');
  assert.match((await warned).message, /16384/);
  goOn();
  await queue.result(task);
  await client.sync("/");
});

test("a handler without a result", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const master = await Master.start(client, root, { id: "m", maxAttempts: 1 });
  const results = [null, undefined];
  const worker = await Worker.start(client, root, { id: "w" }, () => results.pop());
  const queue = new TaskQueue(client, root);
  for (const task of await queue.submitMany(["", ""])) {
    assert.equal((await queue.result(task)).result.length, 0);
  }
  await worker.stop();
  await master.stop();
});

test("a handler that gives a task back: the attempt does not count", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const master = await Master.start(client, root, { id: "m" });
  const attempts = [];
  const worker = await Worker.start(client, root, { id: "w" }, ({ attempt }) => {
    attempts.push(attempt);
    if (attempts.length < 3) throw new GiveBackError();
    return "done";
  });
  const queue = new TaskQueue(client, root);
  const task = await queue.submit("", { maxAttempts: 1 });
  assert.equal((await queue.result(task)).result.toString(), "done");
  assert.deepEqual(attempts, [1, 1, 1]);
  await queue.drainWorker("w");
  const held = await queue.submit("");
  const signal = AbortSignal.timeout(100);
  await assert.rejects(queue.result(held, { signal }), failing("CANCELLED"));
  await queue.resumeWorker("w");
  assert.equal((await queue.result(held)).attempt, 1);
  await worker.stop();
  await master.stop();
});

test("a task that is taken away", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const master = await Master.start(client, root, { id: "m" });
  const taken = {};
  taken.promise = new Promise((resolve) => (taken.resolve = resolve));
  const worker = await Worker.start(client, root, { id: "w" }, async (assignment) => {
    if (assignment.attempt > 1) return "second";
    await assignment.progress("began");
    await new Promise((resolve) => assignment.signal.addEventListener("abort", resolve));
    taken.resolve(assignment);
    await assert.rejects(assignment.progress("late"), failing("CLAIM_LOST"));
    return "never";
  });
  const queue = new TaskQueue(client, root);
  const task = await queue.submit("", { startToCloseMs: 200, initialBackoffMs: 0 });
  assert.match((await taken.promise).signal.reason.message, /deadline/);
  assert.equal((await queue.result(task)).result.toString(), "second");
  await worker.stop();
  await master.stop();
});

test("a queue is looked after", async (t) => {
  const [client, other] = [await connect(t), await connect(t)];
  const root = `${await room(client)}/queue`;
  const queue = new TaskQueue(client, root);
  const tasks = await queue.submitMany(["a", "b", "c"], { priority: 3 });
  assert.equal(await queue.cancel(tasks[1], "not wanted"), true);
  const claim = await new TaskQueue(other, root).claim("w");
  const status = await queue.status(claim.task);
  assert.deepEqual([status.state, status.attempt, status.worker], ["assigned", 1, "w"]);
  const progress = await queue.progress(claim.task);
  await claim.progress("half");
  const { kind, worker, payload } = (await progress.next()).value;
  assert.deepEqual([kind, worker, payload.toString()], ["task_progress", "w", "half"]);
  assert.equal(await queue.cancel(claim.task), true);
  await assert.rejects(claim.complete(""), failing("CLAIM_LOST"));
  assert.equal((await progress.next()).done, true);
  const letters = await queue.deadLetters();
  assert.deepEqual(
    letters.map(({ task }) => task),
    [tasks[0], tasks[1]],
  );
  assert.equal(letters[1].cause, "cancelled");
  assert.match(letters[1].reason, /not wanted/);
  assert.deepEqual(await queue.deadLetters({ after: tasks[0], limit: 1 }), [letters[1]]);
  const again = await queue.replay(tasks[0]);
  await assert.rejects(queue.replay(tasks[0]), failing("NO_NODE"));
  assert.equal(await queue.status(tasks[0]), null);
  await assert.rejects(queue.result(tasks[0]), failing("NO_NODE"));

  await queue.pause();
  assert.equal(await queue.isPaused(), true);
  const metrics = await queue.metrics();
  assert.deepEqual([metrics.waiting, metrics.dead, metrics.isPaused], [2n, 1n, true]);
  assert.ok(metrics.oldestWaitingMs >= 0n);
  assert.equal(metrics.waitedCount, 0n);
  await queue.resume();
  for (const task of [tasks[2], again]) {
    const next = await queue.claim("w2");
    assert.equal(next.task, task);
    await next.complete("");
  }
  const { waiting, assigned, done } = await queue.drain();
  assert.deepEqual([waiting, assigned, done], [0, 0, 2]);
  assert.equal(await queue.cancel(again), false);
  assert.equal(await queue.forget(again), true);
  assert.equal(await queue.forget(again), false);
  assert.equal(await queue.forgetResults(3_600_000), 0n);
  assert.equal(await queue.forgetDead(0), 1n);
});

test("a strategy of one's own", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const answers = [
    () => null,
    () => Promise.reject(new Error("no idea")),
    () => "somebody",
    () => "w1",
  ];
  const asked = [];
  const strategy = (task, workers) => {
    asked.push([task, workers]);
    return answers[workers.length - 1]();
  };
  const master = await Master.start(client, root, { id: "m", strategy });
  const errors = [];
  master.on("error", ({ message }) => errors.push(message));
  const queue = new TaskQueue(client, root);
  const task = await queue.submit("four");
  // The task waits, and is asked about again with each worker that comes.
  for (let n = 0; n < answers.length; n += 1) {
    const wanted = seen(master, ({ kind }) => kind === "worker_wanted");
    await Worker.start(client, root, { id: `w${n}` }, ({ payload }) => payload);
    await wanted;
  }
  assert.equal((await queue.result(task)).worker, "w1");
  const waiting = { task, priority: 0, attempt: 1, needs: [], size: 4 };
  assert.deepEqual(asked[0], [waiting, [{ worker: "w0", load: 0, capacity: 1, abilities: [] }]]);
  const known = "somebody is not an eligible worker for the job";
  assert.deepEqual(errors, ["no idea", known]);
  await master.stop();
});

test("workers need no names, and a stop finishes what is in hand", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const queue = new TaskQueue(client, root);
  const task = await queue.submit("");
  assert.equal((await queue.status(task)).waitsFor, "no worker is registered");
  let begin;
  const begun = new Promise((resolve) => (begin = resolve));
  const worker = await Worker.start(client, root, {}, async () => {
    begin();
    await new Promise((resolve) => setTimeout(resolve, 200));
    return "finished";
  });
  const master = await Master.start(client, root);
  assert.notEqual(worker.id, master.id);
  await begun;
  await worker.stop();
  const result = await queue.result(task);
  assert.deepEqual([result.worker, result.result.toString()], [worker.id, "finished"]);
  const hangs = await Worker.start(client, root, {}, () => new Promise(() => {}));
  const given = seen(hangs, ({ kind }) => kind === "assigned");
  await queue.submit("");
  await given;
  await hangs.stop({ timeoutMs: 50 });
  assert.equal((await queue.counts()).waiting, 1);
  const claim = await new TaskQueue(client, root).claim();
  assert.equal(claim.attempt, 1);
  await claim.complete("");
});

test("a listener that is added to a busy master receives the events of later tasks", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/queue`;
  const queue = new TaskQueue(client, root);
  const master = await Master.start(client, root);
  await Worker.start(client, root, {}, () => "");
  await queue.result(await queue.submit(""));
  master.removeAllListeners();
  const events = [];
  const completed = new Promise((resolve) => {
    master.on("event", ({ kind, task }) => {
      events.push(`${kind} ${task}`);
      if (kind === "task_completed" && events.includes(`task_assigned ${task}`)) resolve(task);
    });
  });
  const task = await queue.submit("");
  assert.equal(await completed, task);
});

test("a copy or a proxy of an assignment has its signal and isHeld", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/queue`;
  const queue = new TaskQueue(client, root);
  await Master.start(client, root);
  await Worker.start(client, root, {}, (assignment) =>
    [{ ...assignment }, new Proxy(assignment, {}), Object.create(assignment)].map(
      ({ signal, isHeld }) => signal === assignment.signal && !signal.aborted && isHeld,
    ),
  );
  const { result } = await queue.result(await queue.submit(""));
  assert.equal(result.toString(), "[true,true,true]");
});
