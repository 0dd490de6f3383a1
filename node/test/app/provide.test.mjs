// Tests the parts of `provide` that belong to Node. The shared job cases test its rules.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { App, currentTask, Lock, Partitioner } from "../../index.mjs";
import { connect, failing, hosts } from "../fixtures.mjs";

function createApp(t, name) {
  const app = new App(`/provide-${name}-${process.pid}`, { hosts });
  t.after(() => app.close());
  return app;
}

test("a job that has arrived does not start after its hold has ended", async (t) => {
  const [app, client] = [createApp(t, "blocked"), await connect(t)];
  const lock = new Lock(client, `${app.root}-lock`);
  let hold = await lock.acquire();
  const starts = [];
  const handler = () => {
    starts.push([hold.isHeld, currentTask().attempt]);
    if (starts.length > 1) return;
    // The other jobs wait for the event loop, which learns nothing of the release.
    void hold.release();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
  };
  const jobs = await app.task("store", handler, { needs: () => ["s1"] }).submitMany([[], [], []]);
  const worker = await app.worker();
  await worker.provide("s1", hold);

  hold = await lock.acquire();
  const providing = worker.provide("s1", hold);
  await Promise.all(jobs.map((job) => job.result()));
  assert.deepEqual(starts, Array(3).fill([true, 1]));
  await hold.release();
  await providing;
});

test("closing the client of the hold aborts the handler", async (t) => {
  const [app, client, events] = [createApp(t, "closing"), await connect(t), new EventEmitter()];
  const handler = async () => {
    events.emit("started");
    await once(currentTask().signal, "abort");
  };
  await app.task("store", handler, { needs: ["s1"] }).submit();
  const worker = await app.worker({ graceMs: 3_600_000 });
  const member = await Partitioner.start(client, `${app.root}-group`, { id: "a", items: ["s1"] });
  const run = member.run((shard, hold) => worker.provide(shard, hold));
  await once(events, "started");
  await Promise.all([client.close(), run]);
});

test("invalid arguments are rejected, but a hold that has ended is not", async (t) => {
  const [app, client] = [createApp(t, "invalid"), await connect(t)];
  app.task("store", () => {});
  const worker = await app.worker();
  const hold = await new Lock(client, `${app.root}-lock`).acquire();
  await assert.rejects(worker.provide(7, hold), failing("INVALID_ARGUMENT"));
  await assert.rejects(worker.provide("s1", client), failing("INVALID_ARGUMENT"));
  await hold.release();
  await worker.provide("s1", hold);
});
