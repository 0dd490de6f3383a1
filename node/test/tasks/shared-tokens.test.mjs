// Tests that the jobs of one multi, which share a fencing token and reach the event loop together,
// stay independent.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { App, currentTask, FatalError, Master, TaskQueue, Worker } from "../../index.mjs";
import { connect, failing, hosts, room, run } from "../fixtures.mjs";

/** Assigns waiting jobs to the queue's only worker with one multi, as a master does. */
async function assignTogether(client, root, ids) {
  const [worker] = (await client.getChildren(`${root}/workers`)).names;
  const ops = [];
  for (const id of ids) {
    const waiting = `${root}/tasks/${id}`;
    const { data } = await client.get(waiting);
    const end = data.indexOf("\n");
    // A third assignment has the longest deadline, which a busy machine does not miss.
    const head = { ...JSON.parse(data.subarray(0, end)), turn: 3, ordinary: true };
    const record = Buffer.concat([Buffer.from(JSON.stringify(head)), data.subarray(end)]);
    ops.push({ op: "delete", path: waiting });
    ops.push({ op: "create", path: `${root}/assign/${worker}/${id}`, data: record });
  }
  await client.multi(ops);
}

/** Returns a queue without a master. */
async function createQueue(t) {
  const client = await connect(t);
  const root = await room(client);
  return { client, root, queue: new TaskQueue(client, root) };
}

/** Returns an App, and a function that starts a worker and assigns it some jobs together. */
async function createApp(t) {
  const { client, root } = await createQueue(t);
  const app = new App(root, { hosts });
  t.after(() => app.close({ graceMs: 0 }));
  const runTogether = async (jobs) => {
    await app.pause();
    await app.worker({ concurrency: jobs.length });
    const ids = jobs.map((job) => job.id);
    await assignTogether(client, root, ids);
  };
  return { app, runTogether };
}

test("a cancellation aborts only its own job", async (t) => {
  const { app, runTogether } = await createApp(t);
  const events = new EventEmitter();
  const attempts = [];
  const task = app.task("wait", async () => {
    if (attempts.push(currentTask()) === 3) events.emit("started");
    await once(events, "finish");
    return "done";
  });
  const jobs = await task.submitMany([[], [], []]);
  await Promise.all([once(events, "started"), runTogether(jobs)]);
  assert.equal(new Set(attempts.map(({ token }) => token)).size, 1);

  await Promise.all([once(attempts[1].signal, "abort"), jobs[1].cancel()]);
  assert.deepEqual([attempts[0].signal.aborted, attempts[2].signal.aborted], [false, false]);
  events.emit("finish");
  assert.deepEqual([await jobs[0].result(), await jobs[2].result()], ["done", "done"]);
  await assert.rejects(jobs[1].result(), /cancelled/);
});

test("a handler that changes its metadata does not change that of the next job", async (t) => {
  const { app, runTogether } = await createApp(t);
  const task = app.task("count", () => {
    currentTask().metadata.seen += "x";
    return currentTask().metadata.seen;
  });
  const jobs = await task.options({ metadata: { seen: "" } }).submitMany([[], [], []]);
  await runTogether(jobs);
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), ["x", "x", "x"]);
});

test("a time limit ends only its own job", async (t) => {
  const { client, root, queue } = await createQueue(t);
  const events = new EventEmitter();
  await Worker.start(client, root, { capacity: 3 }, async ({ payload, signal }) => {
    if (`${payload}` === "limited") {
      await once(signal, "abort");
      events.emit("timeout");
    } else {
      await once(events, "timeout");
    }
    return signal.aborted ? "aborted" : "done";
  });
  const ids = [
    await queue.submit("free"),
    await queue.submit("limited", { startToCloseMs: 100, maxAttempts: 1 }),
    await queue.submit("free"),
  ];
  await assignTogether(client, root, ids);
  await Master.start(client, root);

  await assert.rejects(queue.result(ids[1]), failing("TASK_FAILED"));
  for (const id of [ids[0], ids[2]]) {
    const { result, attempt } = await queue.result(id);
    assert.deepEqual([`${result}`, attempt], ["done", 1]);
  }
});

test("a job that is lost while the loop is blocked never starts", async (t) => {
  const { client, root, queue } = await createQueue(t);
  const ids = await queue.submitMany(["blocks", "lost", "kept"]);
  const started = [];
  const worker = await Worker.start(client, root, { capacity: 3 }, (assignment) => {
    if (started.push(assignment.task) > 1) return "done";
    // The worker notices the losses in this order, and only that of this job can be observed here.
    const paths = [ids[1], ids[0]].map((id) => `${root}/assign/${worker.id}/${id}`);
    void client.multi(paths.map((path) => ({ op: "delete", path })));
    while (assignment.isHeld);
    return "lost";
  });
  await assignTogether(client, root, ids);

  assert.equal(`${(await queue.result(ids[2])).result}`, "done");
  assert.deepEqual(started, [ids[0], ids[2]]);
});

test("each job gets its own task, arguments, metadata and outcome", async (t) => {
  const { app, runTogether } = await createApp(t);
  const describe = (value) => {
    const { id, name, metadata } = currentTask();
    if (value === "fails") throw new FatalError(id);
    return { id, name, value, metadata: { ...metadata } };
  };
  const tasks = ["first", "second"].map((name) => app.task(name, describe));
  // The large values do not fit into one item of the inbox.
  const values = ["a", "b", "fails", "größer", "", ...Array(6).fill("x".repeat(15_000)), "c", "d"];
  const [jobs, expected] = [[], []];
  for (const [index, value] of values.entries()) {
    const task = tasks[index % 3 === 2 ? 1 : 0];
    const metadata = index % 4 === 1 ? { index: `${index}` } : {};
    const job = await task.options({ metadata }).submit(value);
    jobs.push(job);
    expected.push(value === "fails" ? true : { id: job.id, name: task.name, value, metadata });
  }
  await runTogether(jobs);

  const outcome = (job) => job.result().catch(({ message }) => message.endsWith(job.id));
  assert.deepEqual(await Promise.all(jobs.map(outcome)), expected);
});

test("a plain worker receives each payload as the bytes that were submitted", async (t) => {
  const { client, root, queue } = await createQueue(t);
  const payloads = ["ascii", "", "\ufeffmarked", [0, 255, 10], "x".repeat(5_000)].map((data) =>
    Buffer.from(data),
  );
  const ids = await queue.submitMany(payloads);
  const worker = await Worker.start(client, root, { capacity: 5 }, ({ payload }) => payload);
  const announced = [];
  worker.on("event", ({ kind, task, payload }) => {
    if (kind === "assigned") announced.push([task, payload]);
  });
  await assignTogether(client, root, ids);

  for (const [index, id] of ids.entries()) {
    assert.deepEqual((await queue.result(id)).result, payloads[index]);
    assert.deepEqual(announced[index], [id, payloads[index]]);
  }
});

test("an error in a handler's tick belongs to its job, and its context to no other", async (t) => {
  const { app, runTogether } = await createApp(t);
  const storage = new AsyncLocalStorage();
  const blamed = [];
  process.setUncaughtExceptionCaptureCallback(({ message }) => {
    blamed.push([message, currentTask().id]);
  });
  t.after(() => process.setUncaughtExceptionCaptureCallback(null));
  const task = app.task("stray", () => {
    const inherited = storage.getStore() ?? null;
    const { id } = currentTask();
    storage.enterWith(id);
    process.nextTick(() => {
      throw new Error(id);
    });
    return inherited;
  });
  const jobs = await task.submitMany(Array(20).fill([]));
  await runTogether(jobs);

  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), Array(20).fill(null));
  assert.deepEqual(
    blamed,
    jobs.map(({ id }) => [id, id]),
  );
});

test("timers get a turn between handlers that never wait", async (t) => {
  const { client, root, queue } = await createQueue(t);
  const ids = await queue.submitMany(Array(20).fill(""));
  let hasFired;
  await Worker.start(client, root, { capacity: ids.length }, () => {
    if (hasFired === undefined) {
      hasFired = false;
      setTimeout(() => (hasFired = true));
    }
    for (const until = performance.now() + 1; performance.now() < until; );
    return hasFired;
  });
  await assignTogether(client, root, ids);
  assert.equal(await queue.resultJson(ids.at(-1)), true);
});

test("handlers that wait all start although process.nextTick is a fake", async (t) => {
  const { client, root, queue } = await createQueue(t);
  const ids = await queue.submitMany(["", "", ""]);
  const code = `
    const { Worker } = await import(process.argv[1]);
    const client = await Client.connect(process.argv[2]);
    let [count, finish] = [0];
    const allStarted = new Promise((resolve) => (finish = resolve));
    await Worker.start(client, process.argv[3], { capacity: 3 }, () => {
      if (++count === 3) finish("done");
      return allStarted;
    });
    console.log("started");
    process.nextTick = () => {};
  `;
  const { child } = run(code, new URL("../../index.mjs", import.meta.url).href, hosts, root);
  t.after(() => child.kill());
  await once(child.stdout, "data");
  await assignTogether(client, root, ids);
  for (const id of ids) assert.equal(`${(await queue.result(id)).result}`, "done");
});
