// Tests of `Partitioner.run` and the even division.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Partitioner, Server } from "../../index.mjs";
import { extended } from "../extended.mjs";
import { connect, room } from "../fixtures.mjs";
import { until } from "../polling.mjs";

const ITEMS = ["0", "1", "2", "3", "4", "5"];

/** Runs a member. Once told to stop, its work waits for `mayEnd` and writes once more. */
async function consume(client, path, id, items = ITEMS) {
  const member = await Partitioner.start(client, path, { id, items, even: true });
  const stopping = new AbortController();
  const consumer = { member, stopping, calls: [], holds: new Map(), told: [], lastWrites: [] };
  consumer.mayEnd = true;

  async function work(item, hold) {
    assert.ok(!consumer.holds.has(item), "two calls for one item overlap");
    consumer.calls.push(item);
    consumer.holds.set(item, hold);
    await hold.lost();
    consumer.told.push(item);
    await until(() => consumer.mayEnd);
    consumer.holds.delete(item);
    await hold.write([{ op: "set", path, data: item }]);
    consumer.lastWrites.push(item);
  }

  consumer.run = member.run(work, { signal: stopping.signal });
  await until(() => consumer.holds.size === items.length || id !== "a");
  return consumer;
}

async function members(client, path) {
  return (await client.getChildren(`${path}/members`)).names;
}

test("a revoked item moves after its last write", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const first = await consume(client, path, "a");
  first.mayEnd = false;
  const second = await consume(client, path, "b");
  await until(() => first.told.length === 3);
  assert.ok(first.told.every((item) => !first.holds.get(item).isHeld));
  assert.equal((await client.getChildren(`${path}/claims`)).names.length, 12);
  assert.deepEqual(second.calls, []);

  first.mayEnd = true;
  await until(() => second.holds.size === 3);
  assert.deepEqual(first.lastWrites.toSorted(), second.calls.toSorted());
  await assert.rejects(first.member.next(), /beside run/);
  await assert.rejects(
    first.member.run(() => {}),
    /only once/,
  );

  // Closing the client ends both runs without an error.
  await client.close();
  await Promise.all([first.run, second.run]);
});

test("a lost item never writes, and is called again after its work", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const consumer = await consume(client, path, "a", ["x"]);
  const lost = consumer.holds.get("x");
  consumer.mayEnd = false;
  await client.delete(lost.path);
  await until(() => consumer.told.length === 1);
  await assert.rejects(consumer.member.write("x", []), { codeName: "CLAIM_LOST" });

  consumer.mayEnd = true;
  await until(() => consumer.calls.length === 2);
  assert.deepEqual(consumer.lastWrites, []);
  await client.multi([consumer.holds.get("x").check()]);
  await assert.rejects(client.multi([lost.check()]), { codeName: "NO_NODE" });
  consumer.stopping.abort();
  await consumer.run;
});

const STOPS = {
  signal: ({ stopping }) => stopping.abort(),
  close: ({ member }) => member.close(),
};
for (const [name, stop] of Object.entries(STOPS)) {
  test(`a stop by ${name} notifies all items, and leaves after their work`, async (t) => {
    const client = await connect(t);
    const path = await room(client);
    const consumer = await consume(client, path, "a");
    consumer.mayEnd = false;
    await stop(consumer);
    await until(() => consumer.told.length === 6);
    assert.deepEqual(await members(client, path), ["a"]);

    consumer.mayEnd = true;
    await consumer.run;
    assert.deepEqual(consumer.lastWrites.toSorted(), ITEMS);
    assert.deepEqual(await members(client, path), []);
  });
}

test("work that resolves is called again, and the first error names its item", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const member = await Partitioner.start(client, path, { id: "a", items: ["x", "y"] });
  const failure = new Error("bad record");
  const tokens = new Set();
  const run = member.run(async (item, hold) => {
    if (item === "y") return sleep(60_000, undefined, { signal: hold.signal });
    if (tokens.add(hold.token).size === 3) throw failure;
  });

  await assert.rejects(run, (error) => error === failure);
  assert.match(failure.stack, /while working on the item "x"/);
  assert.deepEqual(await members(client, path), []);
});

test("a stopped or rejected run leaves without a call", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const start = () => Partitioner.start(client, path, { id: "a", items: ITEMS });
  const work = t.mock.fn();

  const stopped = await start();
  await stopped.next();
  await stopped.run(work, { signal: AbortSignal.abort() });
  await assert.rejects((await start()).run(work, { stopOnSignal: true }), /stopOnSignal/);
  assert.equal(work.mock.callCount(), 0);
  assert.deepEqual(await members(client, path), []);
});

test("a removed member ends its run", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const consumer = await consume(client, path, "a");
  const rejected = assert.rejects(consumer.run, { codeName: "CLAIM_LOST" });
  await client.delete(`${path}/members/a`);
  await rejected;
  assert.deepEqual([consumer.holds.size, consumer.lastWrites], [0, []]);
});

extended("an outage does not end a run of many items", async (t) => {
  const server = await Server.start();
  const options = { inFlightLimit: 256, sessionTimeoutMs: 40_000 };
  const client = await Client.connect(server.address, options);
  t.after(() => client.close().then(() => server.stop()));
  const items = Array.from({ length: 200 }, (_, number) => `${number}`);
  const working = new Set();
  // Each item writes once. After the outage, the new claims need most of the limit.
  const unwritten = new Set(items);
  let mayWrite = false;

  async function work(item, hold) {
    working.add(item);
    try {
      await until(() => mayWrite);
      if (unwritten.delete(item)) await hold.write([{ op: "set", path: "/shards", data: "" }]);
      await hold.lost();
    } finally {
      working.delete(item);
    }
  }

  const stopping = new AbortController();
  const member = await Partitioner.start(client, "/shards", { id: "a", items });
  const run = member.run(work, { signal: stopping.signal });
  await until(() => working.size === items.length);
  await client.sync("/");

  await server.pauseLink();
  mayWrite = true;
  await sleep(500);
  await server.cutLink();
  await until(() => working.size === 0);
  // The releases of all items are now waiting for the server, and must leave room for this read.
  await sleep(500);
  await Promise.all([client.exists("/"), server.restoreLink()]);

  await until(() => working.size === items.length);
  stopping.abort();
  await run;
});
