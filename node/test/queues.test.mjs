import assert from "node:assert/strict";
import { test } from "node:test";
import { LockingQueue, PriorityQueue, Queue } from "../index.mjs";
import { connect, failing, room } from "./fixtures.mjs";

const text = ({ data }) => data.toString();

test("queue: first in, first out, each item to one taker", async (t) => {
  const client = await connect(t);
  const queue = new Queue(client, `${await room(client)}/queue`);
  assert.equal(await queue.tryTake(), null);
  await assert.rejects(queue.take({ timeoutMs: 1 }), failing("TIMEOUT"));
  const abort = new AbortController();
  const givenUp = queue.take({ signal: abort.signal });
  abort.abort();
  await assert.rejects(givenUp, failing("CANCELLED"));
  await queue.put("a");
  await queue.putMany(["b", Buffer.from("c")]);
  assert.equal(await queue.length(), 3);
  const first = await queue.take();
  assert.deepEqual([text(first), first.priority], ["a", 100]);
  assert.equal(text(await queue.peek()), "b");
  await queue.putBack(first);
  await assert.rejects(queue.putBack(first), failing("NODE_EXISTS"));
  const taken = [await queue.take(), await queue.take(), await queue.take()];
  assert.deepEqual(taken.map(text), ["a", "b", "c"]);
  assert.equal(await queue.peek(), null);
});

test("priority queue: 0 comes first", async (t) => {
  const client = await connect(t);
  const queue = new PriorityQueue(client, `${await room(client)}/queue`);
  await queue.put("low", 200);
  await queue.putMany(["high", "next"], 0);
  const taken = [await queue.take(), await queue.take(), await queue.take()];
  assert.deepEqual(taken.map(text), ["high", "next", "low"]);
  await assert.rejects(queue.put("x", 1000), failing("INVALID_ARGUMENT"));
  await assert.rejects(queue.put("x", "first"), failing("INVALID_ARGUMENT"));
});

test("locking queue: an item stays until it is done", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = await room(one);
  const [ours, theirs] = [new LockingQueue(one, path), new LockingQueue(two, path)];
  await ours.put("late");
  await ours.putMany(["soon"], { priority: 1 });
  const item = await ours.consume();
  assert.deepEqual([text(item), item.priority, item.isHeld], ["soon", 1, true]);
  assert.equal(text(await theirs.peek()), "late");
  const other = await theirs.consume();
  assert.ok(other.token > item.token);
  assert.equal(await ours.tryConsume(), null);
  await other[Symbol.asyncDispose]();
  await item.complete([{ op: "create", path: `${path}-done`, data: "1" }]);
  assert.ok(item.signal.aborted);
  await assert.rejects(item.complete(), failing("INVALID_HANDLE"));
  assert.equal(text(await one.get(`${path}-done`)), "1");
  const twice = [
    { op: "check", path, version: -1 },
    { op: "create", path },
  ];
  const late = await ours.consume({ timeoutMs: 30_000 });
  await assert.rejects(late.complete(twice), failing("NODE_EXISTS", { opIndex: 1 }));
  const again = await theirs.consume();
  assert.equal(text(again), "late");
  await one.delete(again.path);
  await again.lost();
  await assert.rejects(again.complete(), failing("CLAIM_LOST"));
  assert.equal(await ours.length(), 1);
});

test("locking queue: check fails once another consumer has the item", async (t) => {
  const client = await connect(t);
  const queue = new LockingQueue(client, await room(client));
  await queue.put("work");
  const first = await queue.consume();
  await first.release();
  const second = await queue.consume();
  await client.multi([second.check()]);
  await assert.rejects(client.multi([first.check()]), failing("NO_NODE"));
});
