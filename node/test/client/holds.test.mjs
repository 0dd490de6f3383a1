// Tests that a hold's signal aborts before its release, and that an abort leaves nothing behind.
import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaderElection, Lock, LockingQueue } from "../../index.mjs";
import { connect, failing, room } from "../fixtures.mjs";

const EVENTS = 1000;

/** Blocks the event loop. */
function block(milliseconds) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds);
}

test("a loss overtakes waiting watch listeners", async (t) => {
  const [client, rival] = [await connect(t), await connect(t)];
  const path = await room(client);
  const hold = await new Lock(client, `${path}/lock`).acquire();
  let [calls, isLost] = [0, false];
  const callsAtLoss = new Promise((resolve) => {
    hold.signal.addEventListener("abort", () => {
      isLost = true;
      resolve(calls);
    });
  });
  await client.addWatch(path, "persistent", () => {
    if (calls++ === 0) void rival.delete(hold.path);
    if (!isLost) block(10);
  });
  const written = rival.multi(Array(EVENTS).fill({ op: "set", path, data: "" }));
  // Let the events pile up, so that one turn takes most of them.
  block(50);
  await written;
  assert.ok((await callsAtLoss) < EVENTS / 5);
});

test("the signal aborts before a release, a completion or a close is sent", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const queue = new LockingQueue(client, `${path}/queue`);
  await queue.put("");
  const lock = new Lock(client, `${path}/lock`);
  const endings = [
    [() => lock.acquire(), (hold) => hold.release()],
    [() => queue.consume(), (item) => item.complete()],
    [() => lock.acquire(), () => client.close()],
  ];
  for (const [acquire, end] of endings) {
    const hold = await acquire();
    let isAborted = false;
    hold.signal.addEventListener("abort", () => (isAborted = true));
    const ended = end(hold);
    assert.ok(isAborted);
    await ended;
  }
});

test("a term's signal aborts before the loop resigns it", async (t) => {
  const client = await connect(t);
  const election = new LeaderElection(client, `${await room(client)}/election`);
  let found;
  for await (const term of election.terms()) {
    term.signal.addEventListener("abort", () => (found = client.exists(term.path)));
    break;
  }
  assert.ok(await found);
});

test("a second release does nothing, even after a close", async (t) => {
  const client = await connect(t);
  const lock = new Lock(client, `${await room(client)}/lock`);
  const first = await lock.acquire();
  await first.release();
  const second = await lock.acquire();
  await first.release();
  assert.ok(second.isHeld);
  await client.close();
  await first.release();
});

test("an abort after any number of round trips leaves the lock free", async (t) => {
  const client = await connect(t);
  const lock = new Lock(client, `${await room(client)}/lock`);
  for (let trips = 0, isAcquired = false; !isAcquired; trips++) {
    const controller = new AbortController();
    const acquired = lock.acquire({ signal: controller.signal });
    for (let trip = 0; trip < trips; trip++) await client.exists("/");
    controller.abort();
    const hold = await acquired.catch(() => assert.rejects(acquired, failing("CANCELLED")));
    isAcquired = hold !== undefined;
    await hold?.release();
    await (await lock.acquire({ timeoutMs: 30_000 })).release();
  }
});

test("a signal that is first read after the end of its hold has the first reason", async (t) => {
  const [client, rival] = [await connect(t), await connect(t)];
  const lock = new Lock(client, `${await room(client)}/lock`);
  const released = await lock.acquire();
  await released.release();
  assert.equal(released.signal.reason.codeName, "CLAIM_LOST");
  assert.match(await released.lost(), /released/);

  const deleted = await lock.acquire();
  await rival.delete(deleted.path);
  while (deleted.isHeld) await client.exists("/");
  await assert.rejects(deleted.release(), failing("CLAIM_LOST"));
  assert.equal(deleted.signal, deleted.signal);
  assert.doesNotMatch(await deleted.lost(), /released/);
});

test("a hold can be disposed of through a proxy", async (t) => {
  const client = await connect(t);
  const lock = new Lock(client, `${await room(client)}/lock`);
  await new Proxy(await lock.acquire(), {})[Symbol.asyncDispose]();
  assert.deepEqual(await lock.participants(), []);
});
