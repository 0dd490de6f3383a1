// Tests that overlapping calls of a recipe take effect in the order in which they were made.
import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Barrier, Client, Partitioner, Schedules, Server, TaskQueue } from "../index.mjs";
import { extended } from "./extended.mjs";
import { connect, hosts, room } from "./fixtures.mjs";

test("a partition's release follows a burst of its writes", async (t) => {
  const client = await connect(t, { sessionTimeoutMs: 30_000 });
  const [path, checkpoint] = [await room(client), await room(client)];
  const shards = await Partitioner.start(client, path, { id: "a", items: ["x"] });
  assert.equal((await shards.next()).value.kind, "partition_gained");
  // Each write expects the version that the previous one leaves.
  const write = (_, version) =>
    shards.write("x", [{ op: "set", path: checkpoint, data: "", version }]);
  await Promise.all([...Array.from({ length: 3_000 }, write), shards.release("x")]);
  assert.equal((await client.get(checkpoint)).stat.version, 3_000);
});

extended("the last switch of a burst wins", async (t) => {
  const client = await connect(t, { sessionTimeoutMs: 30_000 });
  const root = await room(client);
  const app = new App(root, { hosts });
  t.after(() => app.close());
  const task = app.task("idle", () => null);
  const [queue, schedules] = [new TaskQueue(client, root), new Schedules(client, root)];
  const barrier = new Barrier(client, `${root}/gates/today/gate`);
  const add = () => schedules.add("daily", "", { everyMs: 86_400_000 });
  const switches = {
    app: [() => app.pause(), () => app.resume(), () => queue.isPaused()],
    task: [() => task.pause(), () => task.resume(), async () => (await task.counts()).isPaused],
    queue: [() => queue.pause(), () => queue.resume(), () => queue.isPaused()],
    schedule: [add, () => schedules.remove("daily"), async () => (await schedules.list()).length],
    barrier: [() => barrier.set(), () => barrier.remove(), () => barrier.isSet()],
  };
  for (const [name, [on, off, isOn]] of Object.entries(switches)) {
    await Promise.all(Array.from({ length: 100 }).flatMap(() => [on(), off()]));
    assert.ok(!(await isOn()), `the ${name} stayed on`);
  }
});

test("an App's switches keep their order when it repeats them in a new session", async (t) => {
  const server = await Server.start();
  const app = new App("/app", { hosts: server.address });
  const client = await Client.connect(server.address);
  t.after(() => Promise.all([app.close(), client.close()]).then(() => server.stop()));
  const task = app.task("idle", () => null);
  await task.submit();
  const [marker] = (await client.getChildren("/app/submitters")).names;
  const { ephemeralOwner } = await client.exists(`/app/submitters/${marker}`);

  await server.pauseLink(ephemeralOwner);
  const calls = [app.pause(), app.resume()];
  calls.push(app.addSchedule("daily", task, { everyMs: 86_400_000 }), app.removeSchedule("daily"));
  await server.expireSession(ephemeralOwner);
  await server.restoreLink();
  await Promise.all(calls);
  assert.deepEqual([(await app.counts()).isPaused, await app.schedules()], [false, []]);
});
