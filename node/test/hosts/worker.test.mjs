// Tests how a worker shuts down, and which endings of a handler use an attempt.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Worker as Thread } from "node:worker_threads";
import { Master, TaskQueue, Worker } from "../../index.mjs";
import { connect, failing, hosts, room } from "../fixtures.mjs";

/** A time after which a signal is no longer a copy of the previous one. */
const COPY_WINDOW_MS = 550;

/** Returns a client and a queue whose master allows one attempt for each task. */
async function setUp(t) {
  const client = await connect(t);
  const root = await room(client);
  const master = await Master.start(client, root, { maxAttempts: 1 });
  return { client, root, master, queue: new TaskQueue(client, root) };
}

/** Sends a signal to this process, and waits until the listeners have received it. */
async function raise(signal) {
  const received = once(process, signal);
  process.kill(process.pid, signal);
  await received;
}

for (const signal of ["SIGTERM", "SIGINT"]) {
  test(`${signal} lets the running task finish`, async (t) => {
    const { client, root, master, queue } = await setUp(t);
    const listeners = process.listenerCount(signal);
    const worker = await Worker.start(client, root, {}, () => raise(signal).then(() => "finished"));
    const running = [worker.run({ graceMs: 100_000 }), master.run()];
    const task = await queue.submit("");
    await Promise.all(running);
    assert.equal(`${(await queue.result(task)).result}`, "finished");
    assert.equal(process.listenerCount(signal), listeners);
  });
}

test("a copy of a signal lets the running task finish", async (t) => {
  const { client, root, queue } = await setUp(t);
  const worker = await Worker.start(client, root, {}, async () => {
    await raise("SIGINT");
    await raise("SIGINT");
    // No event marks a signal that has had no effect.
    await setTimeout(COPY_WINDOW_MS);
    return "finished";
  });
  const running = worker.run({ graceMs: 100_000 });
  const task = await queue.submit("");
  await running;
  assert.equal((await queue.status(task)).state, "done");
});

test("a second signal returns the running task", async (t) => {
  const { client, root, queue } = await setUp(t);
  const worker = await Worker.start(client, root, {}, async ({ signal }) => {
    const aborted = once(signal, "abort");
    await raise("SIGTERM");
    await setTimeout(COPY_WINDOW_MS);
    await raise("SIGTERM");
    await aborted;
  });
  const running = worker.run({ graceMs: 100_000 });
  const task = await queue.submit("", { maxAttempts: 2 });
  await running;
  const { state, attempt } = await queue.status(task);
  assert.deepEqual([state, attempt], ["waiting", 1]);
});

test("stopping a stopped worker or master succeeds", async (t) => {
  const { client, root, master } = await setUp(t);
  const worker = await Worker.start(client, root, {}, () => "");
  await Promise.all([worker.drain(), worker.stop(), worker.stop(), master.stop(), master.stop()]);
  await Promise.all([worker.drain(), worker.stop(), worker.run(), master.stop()]);
  await client.close();
  await Promise.all([worker.stop(), master.stop()]);
});

test("a thrown value that cannot be inspected fails the attempt", async (t) => {
  const { client, root, queue } = await setUp(t);
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  await Worker.start(client, root, {}, () => {
    throw proxy;
  });
  await assert.rejects(queue.result(await queue.submit("")), failing("TASK_FAILED"));
});

test("the newest report of a burst of progress is written", async (t) => {
  const { client, root, queue } = await setUp(t);
  await Worker.start(client, root, {}, async ({ task, progress }) => {
    const promises = new Set();
    for (let row = 1; row <= 5000; row++) promises.add(progress(row));
    for await (const { payload } of await queue.progress(task)) if (`${payload}` === "5000") break;
    return promises.size;
  });
  const sent = await queue.resultJson(await queue.submit(""));
  assert.ok(sent < 2500, `${sent} reports were sent`);
});

test("a burst of progress on a claim is coalesced", async (t) => {
  const client = await connect(t);
  const queue = new TaskQueue(client, await room(client));
  const task = await queue.submit("");
  const claim = await queue.claim();
  const promises = new Set();
  for (let row = 1; row <= 5000; row++) promises.add(claim.progress(`${row}`));
  for await (const { payload } of await queue.progress(task)) if (`${payload}` === "5000") break;
  assert.ok(promises.size < 2500, `${promises.size} reports were sent`);
  await claim.complete("");
});

for (const [name, take] of [
  ["handler", "Worker.start(client, root, {}, () => process.exit())"],
  ["claim", "new TaskQueue(client, root).claim().then(() => process.exit())"],
]) {
  test(`a ${name} that ends its thread uses an attempt`, async (t) => {
    const client = await connect(t);
    const root = await room(client);
    const queue = new TaskQueue(client, root);
    if (name === "handler") await Master.start(client, root);
    const task = await queue.submit("", { maxAttempts: 1 });
    const code = `
      const [url, hosts, root] = require("node:worker_threads").workerData;
      import(url).then(async ({ Client, TaskQueue, Worker }) => {
        const client = await Client.connect(hosts);
        await ${take};
      });
    `;
    const workerData = [new URL("../../index.mjs", import.meta.url).href, hosts, root];
    await once(new Thread(code, { eval: true, workerData }), "exit");
    if (name === "claim") await Master.start(client, root);
    await assert.rejects(queue.result(task), failing("TASK_FAILED"));
  });
}
