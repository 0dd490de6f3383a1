import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Barrier, DoubleBarrier, Lock, PinfoldError, ReadWriteLock, Semaphore } from "../index.mjs";
import { connect, failing, room } from "./fixtures.mjs";

test("lock: one has it, the next follows with a larger token", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/lock`;
  const [first, second] = [new Lock(one, path), new Lock(two, path)];
  const held = await first.acquire({ data: "one" });
  assert.ok(held.isHeld);
  assert.equal(await second.tryAcquire(), null);
  await assert.rejects(second.acquire({ timeoutMs: 1 }), failing("TIMEOUT"));
  const waiting = second.acquire({ data: "two" });
  await held.release();
  assert.ok(held.signal.aborted);
  const next = await waiting;
  assert.ok(next.token > held.token);
  const [holder] = await first.participants();
  assert.deepEqual(
    { data: holder.data.toString(), token: holder.token, path: holder.path, holds: holder.holds },
    { data: "two", token: next.token, path: next.path, holds: true },
  );
  await next[Symbol.asyncDispose]();
  await next.release();
});

test("lock: a wait that is aborted leaves the queue", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/lock`;
  const held = await new Lock(one, path).acquire();
  const abort = new AbortController();
  const waiting = new Lock(two, path).acquire({ signal: abort.signal });
  abort.abort();
  const cancelled = failing("CANCELLED", { cause: abort.signal.reason });
  await assert.rejects(waiting, cancelled);
  await assert.rejects(new Lock(two, path).acquire({ signal: abort.signal }), cancelled);
  await held.release();
  assert.ok((await new Lock(one, path).acquire()).isHeld);
});

test("what is held aborts with an error, as the platform's calls take it", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/lock`;
  const held = await new Lock(one, path).acquire();
  const sleeping = sleep(60_000, undefined, { signal: held.signal }).catch(({ cause }) => cause);
  await two.delete(held.path);
  const reason = await sleeping;
  assert.equal(reason, held.signal.reason);
  assert.ok(reason instanceof PinfoldError && reason.codeName === "CLAIM_LOST");
  assert.equal(reason.message, await held.lost());
  assert.throws(() => held.signal.throwIfAborted(), reason);
  await assert.rejects(fetch("http://127.0.0.1:1", { signal: held.signal }), reason);
  const again = await new Lock(one, path).acquire();
  await again.release();
  assert.ok(again.signal.reason instanceof Error);
});

test("lock: what is written is written by the holder alone", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = await room(one);
  const held = await new Lock(one, `${path}/lock`).acquire();
  const write = [{ op: "set", path, data: "mine" }];
  const [{ op }] = await held.write(write);
  assert.equal(op, "set");
  await one.multi([held.check(), ...write]);
  const lost = held.lost();
  await two.delete(held.path);
  assert.match(await lost, /removed/);
  await assert.rejects(one.multi([held.check(), ...write]), failing("NO_NODE", { opIndex: 0 }));
});

test("read-write lock: readers together, a writer alone", async (t) => {
  const client = await connect(t);
  const path = `${await room(client)}/lock`;
  const lock = new ReadWriteLock(client, path);
  const [a, b] = [await lock.read(), await lock.read()];
  assert.equal(await lock.tryWrite(), null);
  const writing = lock.write();
  while ((await lock.participants()).length < 3);
  assert.equal(await lock.tryRead(), null);
  await a.release();
  await b.release();
  await (await writing).release();
  assert.ok((await lock.tryRead()).isHeld);
});

test("semaphore: as many as there are leases", async (t) => {
  const client = await connect(t);
  const path = `${await room(client)}/semaphore`;
  const semaphore = new Semaphore(client, path, 2);
  const leases = [await semaphore.acquire(), await semaphore.tryAcquire()];
  assert.equal(await semaphore.tryAcquire(), null);
  await leases[0].release();
  assert.ok((await semaphore.tryAcquire()).isHeld);
  await assert.rejects(new Semaphore(client, path, 3).acquire(), failing("INVALID_ARGUMENT"));
  const holding = (await semaphore.participants()).filter(({ holds }) => holds);
  assert.equal(holding.length, 2);
});

test("barrier: who waits passes when it is removed", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/barrier`;
  const [mine, theirs] = [new Barrier(one, path), new Barrier(two, path)];
  await mine.wait();
  await mine.set();
  await mine.set();
  assert.equal(await theirs.isSet(), true);
  const abort = new AbortController();
  const givenUp = theirs.wait({ signal: abort.signal });
  abort.abort();
  await assert.rejects(givenUp, failing("CANCELLED"));
  let passed = false;
  const waiting = theirs.wait().then(() => (passed = true));
  await theirs.isSet();
  assert.equal(passed, false);
  await mine.remove();
  await waiting;
});

test("double barrier: all come, then all leave", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/double`;
  const entering = new DoubleBarrier(one, path, 2).enter();
  const [first, second] = await Promise.all([entering, new DoubleBarrier(two, path, 2).enter()]);
  assert.ok(first.isHeld && second.isHeld);
  let left = false;
  const leaving = first.leave().then(() => (left = true));
  await one.exists(path);
  assert.equal(left, false);
  await Promise.all([leaving, second.leave()]);
  assert.ok(first.signal.aborted);
  await assert.rejects(new DoubleBarrier(one, path, 0).enter(), failing("INVALID_ARGUMENT"));
});

test("misuse is told", async (t) => {
  const client = await connect(t);
  const lock = new Lock(client, "/lock", { layout: "zookeeper" });
  await assert.rejects(lock.acquire(), failing("INVALID_ARGUMENT", { message: /kazoo/ }));
  await assert.rejects(new Lock(client, 7).acquire(), failing("INVALID_ARGUMENT"));
  await assert.rejects(new Lock(client, "no path").acquire(), failing("BAD_ARGUMENTS"));
});
