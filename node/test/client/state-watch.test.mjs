// Tests `watchData`, `watchChildren`, the listeners of other recipes, and how streams end.
import assert from "node:assert/strict";
import { EventEmitter, on } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  Client,
  deleteTree,
  Group,
  LeaderElection,
  Perms,
  PersistentNode,
  READ_ACL,
  Server,
  TreeCache,
  watchChildren,
  watchData,
} from "../../index.mjs";
import { connect, failing, room } from "../fixtures.mjs";

const UNREADABLE = [{ perms: Perms.ALL & ~Perms.READ, scheme: "world", id: "anyone" }];

/** Returns a listener whose `next` method resolves to the arguments of each call in turn. */
function recorder() {
  const emitter = new EventEmitter();
  const calls = on(emitter, "call");
  const next = async () => (await calls.next()).value;
  return Object.assign((...args) => emitter.emit("call", ...args), { next });
}

async function logged(client, pattern) {
  for await (const [{ message }] of on(client, "log")) if (pattern.test(message)) return;
}

test("watches follow a znode without their handles", async (t) => {
  const client = await connect(t);
  const path = `${await room(client)}/a`;
  const [states, listings] = [recorder(), recorder()];
  await watchData(client, path, states);
  await watchChildren(client, path, listings);
  assert.deepEqual(await states.next(), [null, null]);
  assert.deepEqual(await listings.next(), [[]]);
  globalThis.gc();
  const { stat } = await client.create(path, "one");
  assert.deepEqual(await states.next(), [Buffer.from("one"), stat]);
  await client.multi(["y", "x"].map((name) => ({ op: "create", path: `${path}/${name}` })));
  while (`${await listings.next()}` !== "x,y");
  await deleteTree(client, path);
  assert.deepEqual(await states.next(), [null, null]);
  while (`${await listings.next()}` !== "");
});

test("after an expiry, a watch continues or reports its end", async (t) => {
  const server = await Server.start();
  const [client, other] = [
    await Client.connect(server.address),
    await Client.connect(server.address),
  ];
  t.after(() => Promise.all([client.close(), other.close()]).then(() => server.stop()));
  const [states, tokens] = [recorder(), []];
  const { token } = await new LeaderElection(other, "/election").campaign();
  await new LeaderElection(client, "/election").observe((leader) => tokens.push(leader.token));
  await watchData(client, "/a", states);
  await client.addWatch("/b", assert.fail);
  await Promise.all([logged(client, /on \/b has ended/), server.expireSession(client.sessionId)]);
  await other.create("/a", "new");
  while (`${(await states.next())[0]}` !== "new");
  assert.ok(tokens.every((each) => each === token));
});

test("a slow listener skips states and never overlaps", async (t) => {
  const client = await connect(t);
  const [path, states, resume] = [await room(client), recorder(), recorder()];
  const resumed = resume.next();
  const listener = t.mock.fn((data) => states(`${data}`) && resumed);
  await watchData(client, path, listener);
  await states.next();
  for (let number = 0; number < 20; number++) await client.set(path, `${number}`);
  assert.equal(listener.mock.callCount(), 1);
  resume();
  while ((await states.next())[0] !== "19");
  assert.ok(listener.mock.callCount() < 20);
});

test("wait and the end of a block both wait for the listener", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const started = recorder();
  const finished = [];
  const listener = async (data) => {
    if (data.length > 0) {
      await client.sync(path);
      // From inside the listener, this must not wait.
      await watch[Symbol.asyncDispose]();
      started();
    }
    await sleep(100);
    finished.push(`${data}`);
  };
  const errors = [];
  client.on("log", ({ message }) => message.includes(path) && errors.push(message));
  const watch = await watchData(client, path, listener, { wait: true });
  assert.deepEqual(finished, [""]);
  await Promise.all([client.set(path, "new"), started.next()]);
  await watch[Symbol.asyncDispose]();
  assert.deepEqual(finished, ["", "new"]);
  assert.deepEqual(errors, []);
});

test("a listener can throw and close its watch", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const watch = await watchChildren(client, path, async (names) => {
    if (names.length === 0) throw new Error("no workers");
    await watch.close();
  });
  await logged(client, /no workers/);
  await client.create(`${path}/a`);
  await watch.ended;
  await watch.close();
  const { ended } = await watchData(client, path, () => {});
  await Promise.all([client.close(), ended]);
});

test("a denied watch or recipe reports why", async (t) => {
  const client = await connect(t);
  const [path, onError] = [await room(client), recorder()];
  const { ended } = await watchData(client, path, () => {}, { onError });
  await watchData(client, path, () => {});
  // The servers send no event for a znode that the client may not read.
  const recreate = [
    { op: "delete", path },
    { op: "create", path, acl: UNREADABLE },
  ];
  await Promise.all([logged(client, /the watch of .* has ended/), client.multi(recreate)]);
  assert.equal((await onError.next())[0].codeName, "NO_AUTH");
  await assert.rejects(ended, failing("NO_AUTH"));
  for (const start of [watchData, watchChildren, TreeCache.start]) {
    await assert.rejects(start(client, path, assert.fail), failing("NO_AUTH"));
    await assert.rejects(start(client, path, { onError }), failing("INVALID_ARGUMENT"));
  }
  await client.setAcl(path, READ_ACL);
  await assert.rejects(
    (await PersistentNode.start(client, `${path}/a`)).next(),
    failing("NO_AUTH"),
  );
});

test("caches, observers, groups and addWatch take listeners", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const election = new LeaderElection(client, `${path}/election`);
  const group = new Group(client, `${path}/group`);
  const [events, ...listeners] = Array.from({ length: 4 }, recorder);
  await client.addWatch(`${path}/a`, events);
  const cache = await TreeCache.start(client, `${path}/a`, listeners[0]);
  const watches = [await election.observe(listeners[1]), await group.watch(listeners[2])];
  for (const listener of listeners) await listener.next();
  await client.create(`${path}/a`, "me");
  await election.campaign("me");
  await group.join("one", { data: "me" });
  for (const listener of listeners) assert.equal(`${(await listener.next())[0].data}`, "me");
  assert.equal((await events.next())[0].path, `${path}/a`);
  for (const watch of watches) await Promise.all([watch.close(), watch.ended]);
  await cache.close();
  assert.ok((await cache.next()).done);
});
