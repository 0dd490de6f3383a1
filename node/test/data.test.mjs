import assert from "node:assert/strict";
import { test } from "node:test";
import {
  Counter,
  copyTree,
  deleteTree,
  ensurePath,
  Group,
  Partitioner,
  PersistentNode,
  TreeCache,
} from "../index.mjs";
import { extended } from "./extended.mjs";
import { connect, failing, room } from "./fixtures.mjs";

const next = async (events) => (await events.next()).value;

test("counter: every addition once", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/counter`;
  const counters = [new Counter(one, path), new Counter(two, path)];
  assert.equal(await counters[0].get(), 0n);
  await Promise.all(Array.from({ length: 40 }, (_, i) => counters[i % 2].add(i % 4 ? 1 : 2n)));
  assert.equal(await counters[1].get(), 50n);
  await counters[0].set(2n ** 62n);
  assert.equal(await counters[1].compareAndSet(7, 8), false);
  assert.equal(await counters[1].compareAndSet(2n ** 62n, -5), true);
  assert.equal(await counters[0].add(-1), -6n);
  for (const wrong of [2n ** 63n, 1.5, 2 ** 60, "1"]) {
    await assert.rejects(counters[0].add(wrong), failing("INVALID_ARGUMENT"));
  }
});

test("whole parts of the tree: made, copied, deleted", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  await ensurePath(client, `${path}/part/a/b`);
  await client.set(`${path}/part/a/b`, "leaf");
  await copyTree(client, `${path}/part`, `${path}/other/part`);
  assert.equal((await client.get(`${path}/other/part/a/b`)).data.toString(), "leaf");
  const again = copyTree(client, `${path}/part`, `${path}/other`);
  await assert.rejects(again, failing("NODE_EXISTS"));
  await deleteTree(client, `${path}/part`);
  await deleteTree(client, `${path}/part`);
  assert.deepEqual((await client.getChildren(path)).names, ["other"]);
  await assert.rejects(deleteTree(client, "/"), failing("INVALID_ARGUMENT"));
});

test("an event has the accessors of its kind, which are not serialized", async (t) => {
  const client = await connect(t);
  const group = new Group(client, `${await room(client)}/group`);
  await group.join("me", { data: "one", capacity: 3 });
  const events = await group.watch();
  const joined = await next(events);
  assert.deepEqual([joined.member, joined.data.toString(), joined.capacity], ["me", "one", 3]);
  assert.equal(joined.mzxid, undefined);
  assert.equal("member" in joined.toJSON(), false);
  await events.return();
});

test("group: who comes, changes and goes", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/group`;
  const group = new Group(one, path);
  const mine = await group.join("me", { data: "one", capacity: 3 });
  const told = async (events) => {
    const { kind, worker, payload, attempt } = (await events.next()).value;
    return [kind, worker, payload.toString(), attempt];
  };
  const events = await new Group(two, path).watch();
  assert.deepEqual(await told(events), ["member_joined", "me", "one", 3]);
  assert.deepEqual((await told(events))[0], "initialized");
  await mine.update("two");
  assert.deepEqual(await told(events), ["member_updated", "me", "two", 3]);
  const [member] = await group.members();
  assert.deepEqual(member, {
    id: "me",
    data: Buffer.from("two"),
    capacity: 3,
    token: mine.token,
  });
  await mine.leave();
  assert.deepEqual((await told(events)).slice(0, 2), ["member_left", "me"]);
  await assert.rejects(mine.update("x"), failing("INVALID_HANDLE"));
  await events.close();
  assert.equal((await events.next()).done, true);
  const lost = await group.join("other");
  await two.delete(lost.path);
  assert.ok(await lost.lost());
  await assert.rejects(lost.update("x"), failing("CLAIM_LOST"));
});

test("tree cache: what is there, then the changes", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  await client.set(path, "root");
  const cache = await TreeCache.start(client, path);
  const told = async () => {
    const { kind, path: at, payload } = (await cache.next()).value;
    return [kind, at, payload.toString()];
  };
  assert.deepEqual(await told(), ["node_added", path, "root"]);
  assert.equal((await told())[0], "initialized");
  await client.create(`${path}/leaf`, "green");
  assert.deepEqual(await told(), ["node_added", `${path}/leaf`, "green"]);
  assert.deepEqual(await cache.children(path), ["leaf"]);
  assert.equal((await cache.get(`${path}/leaf`)).data.toString(), "green");
  assert.equal(await cache.get(`${path}/none`), null);
  await client.delete(`${path}/leaf`);
  assert.deepEqual((await told()).slice(0, 2), ["node_removed", `${path}/leaf`]);
  await cache.close();
  await assert.rejects(TreeCache.start(client, "no path"), failing("INVALID_ARGUMENT"));
});

test("tree cache: a loop of lookups lets timers run", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const cache = await TreeCache.start(client, path);
  let ticks = 0;
  const timer = setInterval(() => ticks++, 1);
  for (let lookups = 0; lookups < 100; lookups++) {
    await cache.get(path);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3);
  }
  clearInterval(timer);
  await cache.close();
  assert.ok(ticks >= 20, `the timer ran ${ticks} times`);
});

test("tree cache: filled from the start, and usable after a loop was left", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const names = Array.from({ length: 300 }, (_, n) => `${n}`).sort();
  await Promise.all(names.map((name) => client.create(`${path}/${name}`, name)));
  const cache = await TreeCache.start(client, path);
  assert.deepEqual(await cache.children(path), names);
  for await (const { kind } of cache) if (kind === "initialized") break;
  assert.equal((await cache.get(`${path}/7`)).data.toString(), "7");
  await client.set(`${path}/7`, "seven");
  for await (const { payload } of cache) {
    assert.equal(payload.toString(), "seven");
    break;
  }
  await cache.close();
  const signal = AbortSignal.abort();
  await assert.rejects(TreeCache.start(client, path, { signal }), failing("CANCELLED"));
});

extended("tree cache: of changes that nobody takes the last of each znode are told", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const cache = await TreeCache.start(client, path);
  const isTold = async (data) => (await cache.get(path)).data.toString() === data;
  await client.create(`${path}/gone`);
  for (let n = 0; n < 400; n += 1) {
    await client.set(path, `${n}`);
    while (!(await isTold(`${n}`)));
    if (n === 100) await client.delete(`${path}/gone`);
  }
  await client.create(`${path}/last`);
  const seen = [];
  for await (const event of cache) {
    seen.push(event);
    if (event.path === `${path}/last`) break;
  }
  assert.ok(seen.length < 257, `${seen.length} events`);
  assert.equal(seen[0].kind, "node_added");
  assert.equal(
    seen
      .filter((event) => event.path === path)
      .at(-1)
      .payload.toString(),
    "399",
  );
  assert.ok(seen.every((event) => event.path !== `${path}/gone`));
  await cache.close();
});

test("persistent node: made again whoever removes it", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/me`;
  const node = await PersistentNode.start(one, path, { data: "one" });
  const kept = await node.kept();
  assert.equal(kept.path, path);
  assert.deepEqual(await node.now(), kept);
  assert.equal((await next(node)).kind, "node_kept");
  await node.set("two");
  await two.delete(path);
  assert.equal((await next(node)).kind, "node_gone");
  const again = await next(node);
  assert.ok(again.kind === "node_kept" && again.token > kept.token);
  assert.equal((await two.get(path)).data.toString(), "two");
  await node.close();
  assert.equal(await two.exists(path), null);
  await assert.rejects(node.kept(), failing("INVALID_HANDLE"));
  const refused = PersistentNode.start(one, path, { mode: "container" });
  await assert.rejects(refused, failing("INVALID_ARGUMENT"));
});

test("persistent node: to close it ends the wait for it", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const node = await PersistentNode.start(client, path);
  const waiting = [node.kept(), node.set("never")];
  assert.deepEqual([(await next(node)).kind, await node.now()], ["node_waiting", null]);
  const ended = waiting.map((one) => assert.rejects(one, failing("INVALID_HANDLE")));
  await node.close();
  await Promise.all(ended);
});

test("partitioner: each item in one hand", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/shards`;
  const items = Array.from({ length: 8 }, (_, i) => `shard-${i}`);
  const mine = await Partitioner.start(one, path, { id: "a", items });
  const tokens = new Map();
  while (tokens.size < items.length) {
    const { kind, item, token } = await next(mine);
    assert.equal(kind, "partition_gained");
    tokens.set(item, token);
  }
  const held = (await mine.held()).map(({ item, token }) => [item, token]);
  assert.deepEqual(new Map(held), tokens);
  const theirs = await Partitioner.start(two, path, { id: "b", items, capacity: 1000 });
  const { kind, item } = await next(mine);
  assert.equal(kind, "partition_revoked");
  await mine.write(item, [{ op: "create", path: `${path}-last` }]);
  await mine.release(item);
  const gained = await next(theirs);
  assert.deepEqual([gained.kind, gained.item], ["partition_gained", item]);
  assert.ok(gained.token > tokens.get(item));
  const late = mine.write(item, [{ op: "create", path: `${path}-late` }]);
  await assert.rejects(late, failing("CLAIM_LOST"));
  assert.equal(await one.exists(`${path}-late`), null);
  await Promise.all([mine.close(), theirs.close()]);
});
