// Tests two versions of an App that share a queue.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { App, currentTask } from "../../index.mjs";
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
