// What a worker's handler may do wrong: the attempt fails with the reason, and the worker goes on.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { Client, LeaderElection, Lock, Master, Server, TaskQueue, Worker } from "../index.mjs";
import { extended } from "./extended.mjs";
import { connect, hosts, room, seen } from "./fixtures.mjs";

/** A worker for one task at a time, and its queue; `alive` tells whether it still does tasks. */
async function atWork(t, handler) {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const master = await Master.start(client, root, { id: "m", maxAttempts: 1 });
  const worker = await Worker.start(client, root, { id: "w" }, (assignment) =>
    assignment.payload.toString() === "last" ? "alive" : handler(assignment),
  );
  const queue = new TaskQueue(client, root);
  const signal = () => AbortSignal.timeout(20_000);
  const why = async (options) => {
    const task = await queue.submit("", options);
    const error = await queue.result(task, { signal: signal() }).catch((failed) => failed);
    assert.equal(error.codeName, "TASK_FAILED");
    return error.message;
  };
  const alive = async () => {
    const last = await queue.submit("last");
    assert.equal((await queue.result(last, { signal: signal() })).result.toString(), "alive");
    await worker.stop();
    await master.stop();
  };
  return { client, root, worker, why, alive };
}

test("a result that the server refuses", async (t) => {
  const attempts = [];
  const { client, root, why, alive } = await atWork(t, ({ attempt }) => {
    attempts.push(attempt);
    return "done";
  });
  const results = `${root}/results`;
  const { acl } = await client.getAcl(results);
  await client.setAcl(results, [{ perms: 1 + 16, scheme: "world", id: "anyone" }]);
  const reason = await why({ maxAttempts: 2, initialBackoffMs: 0 });
  assert.match(reason, /NO_AUTH/);
  assert.ok(reason.includes(`${results}/`), reason);
  assert.deepEqual(attempts, [1, 2]);
  await client.setAcl(results, acl);
  await alive();
});

test("whatever is thrown is told", async (t) => {
  const thrown = [
    [new Error("half a \ud83d"), /half a \ufffd/],
    [Object.assign(new Error(), { message: { code: 7 } }), /object Object/],
    [Object.assign(new Error(), { message: Object.create(null) }), /cannot be shown/],
    [Object.create(null), /cannot be shown/],
    [undefined, /undefined/],
    [Symbol("odd"), /odd/],
  ];
  let next;
  const { why, alive } = await atWork(t, () => {
    throw next;
  });
  for (const [error, said] of thrown) {
    next = error;
    assert.match(await why(), said);
  }
  await alive();
});

test("what does not encode is told", async (t) => {
  const odd = [7n, () => {}, new Uint16Array(1)];
  const { why, alive } = await atWork(t, () => odd.pop());
  // No other attempt would encode it.
  assert.match(await why({ maxAttempts: 3 }), /the result must be a string or a Uint8Array/);
  assert.match(await why({ maxAttempts: 3 }), /no form in JSON/);
  assert.match(await why({ maxAttempts: 3 }), /BigInt/);
  await alive();
});

test("handlers and listeners may use their own client", async (t) => {
  const { client, root, worker, alive } = await atWork(t, async () => {
    const held = await new Lock(client, `${root}-lock`).acquire();
    const next = await new TaskQueue(client, `${root}-next`).submit("next");
    await held.release();
    return next;
  });
  const queue = new TaskQueue(client, root);
  const heard = new Promise((resolve, reject) =>
    worker.once("event", ({ task }) => queue.result(task).then(resolve, reject)),
  );
  const task = await queue.submit("");
  const { result } = await heard;
  const claim = await new TaskQueue(client, `${root}-next`).claim("w");
  assert.deepEqual([claim.task, claim.payload.toString()], [result.toString(), "next"]);
  assert.equal((await queue.result(task)).worker, "w");
  await alive();
});

test("a handler that would wait for itself is refused", async (t) => {
  const { client, root, worker, alive } = await atWork(t, async () => {
    const drains = [worker.drain(), new TaskQueue(client, `${root}/`).drain()];
    drains.push(...["w", "another"].map((id) => queue.drainWorker(id)));
    const outcomes = await Promise.allSettled(drains);
    return outcomes.map(({ reason }) => reason?.codeName ?? "done").join();
  });
  const queue = new TaskQueue(client, root);
  const task = await queue.submit("");
  const { result } = await queue.result(task, { signal: AbortSignal.timeout(20_000) });
  const stuck = "WOULD_DEADLOCK";
  assert.equal(result.toString(), [stuck, stuck, stuck, "done"].join());
  await queue.drain();
  await alive();
});

test("a strategy that throws ends no program", () => {
  const code = `
    const { Client, Master, TaskQueue, Worker } = await import(process.argv[1]);
    const client = await Client.connect(process.argv[2]);
    const root = "/strategy-" + process.pid;
    const strategy = (_, workers) => {
      if (workers.length < 2) throw new Error("no idea");
      return "b";
    };
    const master = await Master.start(client, root, { id: "m", strategy });
    const warned = new Promise((resolve) => process.once("warning", resolve));
    await Worker.start(client, root, { id: "a" }, () => "a");
    const queue = new TaskQueue(client, root);
    const task = await queue.submit("");
    console.log((await warned).message);
    await Worker.start(client, root, { id: "b" }, () => "b");
    console.log((await queue.result(task)).worker);
    await client.close();
  `;
  const module = new URL("../index.mjs", import.meta.url).href;
  const options = ["--input-type=module", "-e", code, module, hosts];
  const { status, stdout, stderr } = spawnSync(process.execPath, options, { timeout: 60_000 });
  assert.equal(stdout.toString(), "no idea\nb\n", stderr.toString());
  assert.equal(status, 0);
});

test("code that lets no event in sees a loss by the clock", async (t) => {
  const server = await Server.start({ tickTimeMs: 200 });
  const client = await Client.connect(server.address, { sessionTimeoutMs: 1000 });
  t.after(() => client.close());
  const led = await new LeaderElection(client, "/election").campaign();
  await Master.start(client, "/app", { id: "m" });
  let given;
  const begun = new Promise((resolve) => (given = resolve));
  await Worker.start(client, "/app", { id: "w" }, (assignment) => {
    given(assignment);
    return new Promise(() => {});
  });
  await new TaskQueue(client, "/app").submit("");
  const assignment = await begun;
  assert.ok(led.isHeld && assignment.isHeld);
  await server.stop();
  while (led.isHeld || assignment.isHeld);
  assert.ok(led.signal.aborted && !assignment.signal.aborted);
});

test("what comes behind a handler that blocks goes to others", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const queue = new TaskQueue(client, root);
  const code = `
    const { Client, TaskQueue, Worker } = await import(process.argv[1]);
    const [hosts, root, hung, behind] = process.argv.slice(2);
    const client = await Client.connect(hosts);
    const queue = new TaskQueue(client, root);
    await queue.result(hung).catch((error) => console.log(error.codeName));
    await Worker.start(client, root, { id: "b" }, () => "");
    console.log((await queue.result(behind)).worker);
    await client.close();
  `;
  const module = new URL("../index.mjs", import.meta.url).href;
  const tasks = [];
  let told;
  const said = new Promise((resolve) => (told = resolve));
  await Master.start(client, root, { id: "m", maxAttempts: 1 });
  const worker = await Worker.start(client, root, { id: "a", capacity: 2 }, () => {
    const options = ["--input-type=module", "-e", code, module, hosts, root, ...tasks];
    told(spawnSync(process.execPath, options, { timeout: 30_000 }).stdout.toString());
  });
  await worker.pause();
  tasks.push(await queue.submit("", { startToCloseMs: 1000 }), await queue.submit(""));
  void worker.resume();
  // Both have come when the loop goes on.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500);
  assert.equal(await said, "TASK_FAILED\nb\n");
});

test("a root that is forbidden is told with its path", async (t) => {
  const owner = await connect(t, { auth: [["digest", "owner:secret"]] });
  const root = `${await room(owner)}/closed`;
  await owner.create(root, "", { acl: [{ perms: 31, scheme: "auth", id: "" }] });
  const stranger = await connect(t);
  const calls = [
    () => new TaskQueue(stranger, root).submit(""),
    () => Worker.start(stranger, root, { id: "w" }, () => ""),
    () => new LeaderElection(stranger, `${root}/election`).campaign(),
  ];
  for (const call of calls) {
    const error = await call().catch((failed) => failed);
    assert.equal(error.codeName, "NO_AUTH");
    assert.ok(error.path.startsWith(root) && error.message.includes(root), error.message);
  }
});

extended("the wait for the tasks in hand can be given up", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const master = await Master.start(client, root, { id: "m" });
  const hang = ({ signal }) =>
    new Promise((resolve) => signal.addEventListener("abort", () => resolve("late")));
  const worker = await Worker.start(client, root, { id: "w" }, hang);
  const assigned = seen(worker, ({ kind }) => kind === "assigned");
  await new TaskQueue(client, root).submit("");
  await assigned;
  const signal = AbortSignal.timeout(50);
  const error = await worker.drain({ signal }).catch((caught) => caught);
  assert.deepEqual([error.codeName, error.cause], ["CANCELLED", signal.reason]);
  await worker.stop();
  await worker.ended;
  await master.stop();
});
