// Tests two versions of an App that share a queue.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { App, currentTask, Partitioner } from "../../index.mjs";
import { connect, hosts } from "../fixtures.mjs";

let count = 0;

function versions(t, ...options) {
  const root = `/deployment-${process.pid}-${count++}`;
  const apps = [0, 1].map((index) => new App(root, { hosts, ...options[index] }));
  t.after(() => Promise.all(apps.map((app) => app.close({ graceMs: 0 }))));
  return apps;
}

test("an old worker leaves a new parameter to a new worker", async (t) => {
  const [old, next] = versions(t);
  old.task("send", (to, { urgent } = { urgent: ")" }) => [to, urgent]);
  const send = next.task("send", (_to, _how, language) => [language, currentTask().attempt]);
  await Promise.all([old.worker(), old.worker(), next.worker({ concurrency: 1 })]);
  const jobs = await send.options({ maxAttempts: 1 }).submitMany(Array(12).fill(["ann", {}, "de"]));
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), Array(12).fill(["de", 1]));
});

test("a job of a shard waits for the version that accepts it", async (t) => {
  const [old, next] = versions(t);
  old.task("store", (_key) => "old", { needs: ["s0"] });
  const store = next.task("store", (_key, _ttl = 0) => "new", { needs: ["s0"] });
  const [owner, successor, client] = await Promise.all([old.worker(), next.worker(), connect(t)]);
  const own = async (worker, until) => {
    const member = await Partitioner.start(client, `${old.root}-shards`, {
      id: "a",
      items: ["s0"],
    });
    const stop = new AbortController();
    const run = member.run((shard, hold) => worker.provide(shard, hold), { signal: stop.signal });
    await until().finally(() => stop.abort());
    await run;
  };
  const job = await store.submit("greeting", 60);
  await own(owner, async () => {
    for (let state; state !== "delayed"; { state } = await job.info()) {
      assert.notEqual(state, "failed");
      await sleep(10);
    }
  });
  await own(successor, async () => assert.equal(await job.result(), "new"));
});

test("a job fails once every worker has declined it", async (t) => {
  const Big = { matches: (it) => typeof it === "bigint", encode: String, decode: BigInt };
  const [old, next] = versions(t, {}, { serializer: { Big } });
  old.task("send", (value) => value);
  await Promise.all([old.worker(), old.worker(), old.worker()]);
  const job = await next.remote("send").submit(1n);
  await assert.rejects(job.result(), /in attempt 1: .*serializer does not define the type Big/);
});

test("a worker that restarts under its ID gets a job that it declined before", async (t) => {
  const [old, next] = versions(t);
  const events = new EventEmitter();
  old.task("send", (to) => to);
  const block = old.task("block", () => events.emit("started") && once(events, "finish"));
  const send = next.task("send", (_to, language) => language);
  const started = once(events, "started");
  await old.worker({ id: "busy", concurrency: 1 });
  await block.submit();
  await started;
  const first = await old.worker({ id: "web-1" });
  const job = await send.submit("ann", "de");
  const client = await connect(t);
  const read = () =>
    client.get(`${old.root}/tasks/${job.id}`).then(({ data }) => `${data}`, String);
  while (!(await read()).includes("web-1"));
  await first.stop();
  await next.worker({ id: "web-1" });
  events.emit("finish");
  assert.equal(await job.result(), "de");
});
