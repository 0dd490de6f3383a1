// Tests how `app.worker()` stops its handlers at shutdown and during an outage.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { createRequire } from "node:module";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { App, currentTask, GiveBackError, Server } from "../../index.mjs";
import { hosts } from "../fixtures.mjs";
import { project } from "./project.mjs";

test("a handler cleans up before its job returns to the queue", async (t) => {
  const [app, events] = [new App(`/stopping-${process.pid}`, { hosts }), new EventEmitter()];
  t.after(() => app.close());
  let place;
  const wait = app.task("wait", async () => {
    events.emit("started");
    await once(currentTask().signal, "abort");
    await sleep(100);
    ({ state: place } = await job.status());
  });
  const job = await wait.submit();
  const [worker] = await Promise.all([app.worker(), once(events, "started")]);
  await worker.stop({ graceMs: 10 });
  const status = await job.status();
  assert.deepEqual([place, status.state, status.attempt], ["assigned", "waiting", 1]);
});

test("a result counts unless the handler has seen the stop", async (t) => {
  const [app, events] = [new App(`/unaware-${process.pid}`, { hosts }), new EventEmitter()];
  t.after(() => app.close());
  let starts = 0;
  const task = app.task("export", async (isAware) => {
    if (++starts === 2) events.emit("started");
    await (isAware ? once(currentTask().signal, "abort") : once(events, "stopping"));
    events.emit("stopping");
  });
  const jobs = await task.submitMany([[true], [false]]);
  const [worker] = await Promise.all([app.worker(), once(events, "started")]);
  await worker.stop({ graceMs: 10 });
  const places = await Promise.all(jobs.map(async (job) => (await job.status()).state));
  assert.deepEqual(places, ["waiting", "done"]);
});

test("a stop fails a single attempt unless its handler gives it back", async (t) => {
  const [app, events] = [new App(`/single-${process.pid}`, { hosts }), new EventEmitter()];
  t.after(() => app.close());
  let starts = 0;
  const pay = async (givesBack) => {
    if (++starts === 2) events.emit("started");
    await once(currentTask().signal, "abort");
    if (givesBack) throw new GiveBackError();
  };
  const jobs = await app.task("pay", pay, { maxAttempts: 1 }).submitMany([[true], [false]]);
  const [worker] = await Promise.all([app.worker(), once(events, "started")]);
  await worker.stop({ graceMs: 10 });
  const states = await Promise.all(jobs.map(async (job) => (await job.info()).state));
  assert.deepEqual(states, ["waiting", "failed"]);
});

test("an outage uses no attempt, and does not stop a last attempt", async (t) => {
  const server = await Server.start({ tickTimeMs: 100 });
  const app = new App("/app", { hosts: server.address, sessionTimeoutMs: 1_500 });
  t.after(() => app.close().then(() => server.stop()));
  const [events, starts] = [new EventEmitter(), []];
  const restarted = once(events, "restarted");
  const task = app.task("export", async (name) => {
    const { signal, attempt } = currentTask();
    if (starts.push(name) === 2) events.emit("started");
    await Promise.race([restarted, once(signal, "abort")]);
    events.emit("returned", name);
    return attempt;
  });
  const jobs = [await task.options({ maxAttempts: 1 }).submit("last"), await task.submit("first")];
  await Promise.all([app.worker(), once(events, "started")]);
  await server.crash();
  assert.deepEqual(await once(events, "returned"), ["first"]);
  // The client would normally give the session up meanwhile.
  await sleep(1_000);
  await server.restart();
  events.emit("restarted");
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [1, 1]);
  assert.deepEqual(starts.sort(), ["first", "first", "last"]);
});

test("a retry waits for the handler that timed out", async (t) => {
  const [app, events] = [new App(`/overlap-${process.pid}`, { hosts }), new EventEmitter()];
  t.after(() => app.close({ graceMs: 0 }));
  let hasReturned = false;
  const handler = async () => {
    if (currentTask().attempt > 1) return hasReturned;
    await once(events, "released");
    hasReturned = true;
  };
  const task = app.task("export", handler, { timeLimitMs: 300, initialBackoffMs: 0 });
  await app.worker();
  const job = await task.submit();
  const isDecided = ({ state, waitsFor }) => state === "done" || /last attempt/.test(waitsFor);
  while (!isDecided(await job.status())) await sleep(10);
  events.emit("released");
  assert.equal(await job.result(), true);
});

const dir = project({
  "tasks.mjs": `import { App } from "pinfold";
    const app = new App("/startup", { hosts: "${hosts}" });
    app.task("one", () => 1);
    app.lifespan(() => async () => console.log("closed"));
    app.lifespan(() => new Promise(() => console.log("starting")));
    if (process.argv[2] === "work") await app.work();`,
});

for (const isChild of [false, true]) {
  const worker = isChild ? "a child" : "app.work()";
  test(`${worker} that is stopped during a lifespan cleans up the earlier ones`, async (t) => {
    const main = createRequire(join(dir, "tasks.mjs")).resolve("pinfold/child");
    const args = isChild ? [main, "tasks.mjs"] : ["tasks.mjs", "work"];
    const stdio = ["ignore", "pipe", "inherit", "pipe"];
    const child = spawn(process.execPath, args, { cwd: dir, stdio, env: {} });
    t.after(() => child.kill("SIGKILL"));
    const [lines, exited] = [[], once(child, "exit")];
    for await (const line of createInterface({ input: child.stdout })) {
      if (lines.push(line) > 1) continue;
      if (isChild) child.stdio[3].destroy();
      else child.kill("SIGTERM");
    }
    assert.deepEqual(
      [lines, await exited],
      [
        ["starting", "closed"],
        [0, null],
      ],
    );
  });
}

const blocking = project({
  "tasks.mjs": `import { App } from "pinfold";
    const app = new App("/blocking-startup", { hosts: "${hosts}" });
    app.task("one", () => 1);
    app.lifespan(() => {
      // The event loop cannot report this signal before the lifespan has returned.
      process.kill(process.pid, "SIGTERM");
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
      return () => console.log("closed");
    });
    await app.work();`,
});

test("app.work() stops for a signal that arrives while a lifespan blocks", async (t) => {
  const stdio = ["ignore", "pipe", "inherit"];
  const child = spawn(process.execPath, ["tasks.mjs"], { cwd: blocking, stdio, env: {} });
  t.after(() => child.kill("SIGKILL"));
  const [output, exit] = await Promise.all([child.stdout.toArray(), once(child, "exit")]);
  assert.deepEqual([output.join(""), exit], ["closed\n", [0, null]]);
});
