// Tests `watchOwners`, the data of a partitioner's member, and `putData`.
import assert from "node:assert/strict";
import { EventEmitter, on } from "node:events";
import { test } from "node:test";
import { Partitioner, putData, watchOwners } from "../../index.mjs";
import { extended } from "../extended.mjs";
import { connect, failing, room } from "../fixtures.mjs";

const items = ["x", "y", "z"];

/** Watches the owners at `path`. The result resolves to the next map that has `size` items. */
async function follow(client, path) {
  const emitter = new EventEmitter();
  const tables = on(emitter, "table");
  await watchOwners(client, path, (owners) => emitter.emit("table", owners), { wait: true });
  return async (size) => {
    for (;;) {
      const [owners] = (await tables.next()).value;
      if (owners.size === size) return owners;
    }
  };
}

test("a watch follows the owners and their data", async (t) => {
  const client = await connect(t);
  const path = `${await room(client)}/shards`;
  const nextOfSize = await follow(client, path);
  assert.deepEqual(await nextOfSize(0), new Map());
  assert.equal(await client.exists(path), null);

  for (const [id, data] of Object.entries({ a: "host:80\nzone", b: undefined })) {
    const member = await Partitioner.start(client, path, { id, items, data });
    const expected = new Map();
    while (expected.size < items.length) {
      const { item, token } = (await member.next()).value;
      expected.set(item, { id, data: Buffer.from(data ?? ""), token });
    }
    const owners = await nextOfSize(items.length);
    assert.deepEqual(owners, expected);
    assert.equal(owners.get("x").data, owners.get("z").data);
    assert.equal(JSON.parse(JSON.stringify(owners.get("x"))).token, `${expected.get("x").token}`);
    await member.close();
    await nextOfSize(0);
  }
});

test("putData creates or replaces a znode, in the order of its calls", async (t) => {
  const client = await connect(t);
  const path = `${await room(client)}/a/b`;
  await Promise.all(
    ["one", "two", Buffer.from("three")].map((data) => putData(client, path, data)),
  );
  const { data, stat } = await client.get(path);
  assert.deepEqual([`${data}`, stat.version], ["three", 2]);
});

extended("a putData that is aborted while it waits for its turn is never sent", async (t) => {
  const client = await connect(t);
  const path = `${await room(client)}/a/b/c`;
  const controller = new AbortController();
  const earlier = Array.from({ length: 200 }, () => putData(client, path, "earlier"));
  const aborted = putData(client, path, "aborted", { signal: controller.signal });
  controller.abort();
  await assert.rejects(aborted, failing("CANCELLED"));
  await Promise.all([...earlier, putData(client, path, "last")]);
  assert.equal((await client.get(path)).stat.version, earlier.length);
});

test("bad arguments are named", async (t) => {
  const client = await connect(t);
  const path = `${await room(client)}/shards`;
  const invalid = (message) => failing("INVALID_ARGUMENT", { message });
  const join = (data) => Partitioner.start(client, path, { id: "a", items, data });
  for (const call of [join, (data) => putData(client, path, data)]) {
    await assert.rejects(call({ port: 80 }), invalid(/data must be a string or a Uint8Array/));
    await assert.rejects(call(Buffer.alloc(1_000_001)), invalid(/the data has 1000001 bytes/));
  }
  await assert.rejects(putData(client, path), invalid(/data must be/));
  await assert.rejects(watchOwners(client, path), invalid(/listener/));
  await assert.rejects(watchOwners(client, "shards", assert.fail), invalid(/shards/));
  await assert.rejects(watchOwners(client, path, assert.fail, { wiat: true }), invalid(/wiat/));
  assert.equal(await client.exists(path), null);
});
