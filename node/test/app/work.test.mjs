// Tests of Node applications under `pinfold work`.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { App } from "../../index.mjs";
import { extended } from "../extended.mjs";
import { hosts } from "../fixtures.mjs";
import { program, project } from "./project.mjs";

/** Starts a program that is stopped at the end of the test. */
function start(t, cwd, command, args, stderr = "inherit") {
  const env = { ...process.env, PINFOLD_HOSTS: hosts, PORT: "0" };
  const child = spawn(command, args, { cwd, env, stdio: ["ignore", "pipe", stderr] });
  const exited = once(child, "exit");
  t.after(() => {
    child.kill();
    return exited;
  });
  return child;
}

test("a task that exits, throws later or spins costs only its own attempt", async (t) => {
  const root = `/work-${process.pid}`;
  const dir = project({
    "tasks.js": `
      const { App, currentTask } = require("pinfold");
      const app = new App("${root}");
      const add = app.task("add", async (x, y) => x + y);
      app.task("neighbour", async (id) => {
        await app.job(id).result().catch(() => {});
        return [currentTask().attempt, await (await add.submit(1, 2)).result()];
      });
      app.task("exit", () => process.exit(1));
      app.task("throw", () => new Promise(() => setTimeout(() => null.length)));
      app.task("spin", () => { for (;;); }, { exclusive: true });`,
  });
  const app = new App(root, { hosts });
  t.after(() => app.close());
  const options = { maxAttempts: 1, timeLimitMs: 200 };
  const spin = await app.remote("spin", options).submit();
  const exit = await app.remote("exit", { maxAttempts: 2, initialBackoffMs: 0 }).submit();
  const neighbour = await app.remote("neighbour").submit(exit.id);
  const thrown = await app.remote("throw", { maxAttempts: 1 }).submit();
  start(t, dir, program, ["work", "tasks.js", "--processes", "2", "--concurrency", "4"]);
  await assert.rejects(spin.result(), { cause: "deadline" });
  await assert.rejects(exit.result(), /attempt 2: .*called process\.exit\(1\)/);
  await assert.rejects(thrown.result(), { reason: /^TypeError: /, trace: /tasks\.js:\d+/ });
  assert.deepEqual(await neighbour.result(), [1, 3]);
  // This frame needs several reads, and contains characters that some readers take for newlines.
  const text = "é\u2028😀\r".repeat(30_000);
  assert.equal(await (await app.remote("add").submit(text, "!")).result(), `${text}!`);
});

extended("a stopped neighbour only runs again if it has seen its signal", async (t) => {
  const root = `/neighbours-${process.pid}`;
  const dir = project({
    "tasks.js": `
      const { once } = require("node:events");
      const { App, currentTask } = require("pinfold");
      const app = new App("${root}");
      require("pinfold/opentelemetry").instrument(app);
      let stopping;
      app.task("stubborn", () => new Promise(() => {}));
      app.task("aware", async (first) => {
        if (await app.job(first).info().then(({ state }) => state === "cancelled")) return "again";
        stopping = once(currentTask().signal, "abort");
        console.log("started");
        await stopping;
        return "early";
      });
      app.task("unaware", async () => {
        if (!stopping) return "again";
        console.log("started");
        await stopping;
        return "finished";
      });`,
  });
  const app = new App(root, { hosts });
  t.after(() => app.close());
  const stubborn = await app.remote("stubborn").submit();
  const args = ["work", "tasks.js", "-p1", "-c4", "--cancel-grace=0s"];
  const lines = createInterface({ input: start(t, dir, program, args).stdout });
  const [starts, jobs] = [lines[Symbol.asyncIterator](), []];
  jobs.push(await app.remote("aware").submit(stubborn.id));
  await starts.next();
  jobs.push(await app.remote("unaware").submit());
  await starts.next();
  await stubborn.cancel();
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), ["again", "finished"]);
});

extended("a child does not inherit the IPC channel of a parent such as pm2", async (t) => {
  const root = `/ipc-${process.pid}`;
  const dir = project({
    "tasks.js": `new (require("pinfold").App)("${root}").task("probe", () =>
      [typeof process.send, require("node:cluster").isWorker]);`,
  });
  const app = new App(root, { hosts });
  t.after(() => app.close());
  const env = { ...process.env, PINFOLD_HOSTS: hosts, NODE_UNIQUE_ID: "1" };
  const stdio = ["ignore", "ignore", "inherit", "ipc"];
  const work = spawn(program, ["work", "tasks.js", "-p1"], { cwd: dir, env, stdio });
  const exited = once(work, "exit");
  t.after(() => {
    work.kill();
    return exited;
  });
  const job = await app.remote("probe").submit();
  assert.deepEqual(await Promise.race([job.result(), exited]), ["undefined", false]);
});

test("a child reports the type of an error, and none for a thrown string", async (t) => {
  const root = `/types-${process.pid}`;
  const dir = project({
    "tasks.js": `
      const app = new (require("pinfold").App)("${root}");
      app.task("error", () => Promise.reject(Object.assign(new Error("no"), { name: "a.B" })));
      app.task("string", () => Promise.reject("Foo: bar"));`,
  });
  const app = new App(root, { hosts });
  t.after(() => app.close());
  start(t, dir, program, ["work", "tasks.js", "--processes", "1"]);
  const run = async (name) => (await app.remote(name, { maxAttempts: 1 }).submit()).result();
  await assert.rejects(run("error"), { reason: "a.B: no", errorType: "a.B" });
  await assert.rejects(run("string"), { reason: "Foo: bar", errorType: "" });
});

test("a worker runs the selected tasks with their aliases, and returns an output", async (t) => {
  const root = `/selected-${process.pid}`;
  const dir = project({
    "tasks.js": `
      const app = new (require("pinfold").App)("${root}");
      const double = app.task("double", (x) => 2 * x, { aliases: ["twice"] });
      app.task("delegate", async (x) => (await double.submit(x)).output);
      app.task("other", () => {});`,
  });
  const app = new App(root, { hosts });
  t.after(() => app.close());
  const other = await app.remote("other").submit();
  const twice = await app.remote("twice").submit(1);
  const delegate = await app.remote("delegate").submit(twice.output);
  start(t, dir, program, ["work", "tasks.js", "--processes", "1", "--only", "double,delegate"]);
  assert.equal(await delegate.result(), 4);
  assert.equal((await other.info()).waitsFor, "no worker has the task other");
});

test("the web example shows the progress and the result of a report", async (t) => {
  const dir = fileURLToPath(new URL("../../../examples/web", import.meta.url));
  start(t, dir, program, ["work", "reports.mjs", "--processes", "1"]);
  const web = start(t, dir, process.execPath, ["web.mjs"]);
  const [line] = await once(createInterface({ input: web.stdout }), "line");
  const url = line.replace("serving on ", "");
  const cookies = new Map();
  const call = async (method, path, body, cookie = cookies.get(path) ?? "") => {
    const options = { method, headers: { cookie }, body: JSON.stringify(body) };
    const response = await fetch(url + path, options);
    const [value, scope] = response.headers.get("set-cookie")?.split("; ") ?? [];
    if (value) cookies.set(scope.replace("Path=", ""), value);
    return { status: response.status, ...(await response.json()) };
  };
  const poll = async (id, isReached) => {
    for (;;) {
      const report = await call("GET", `/reports/${id}`);
      if (isReached(report)) return report;
    }
  };
  assert.match(await (await fetch(url)).text(), /<progress/);
  assert.equal((await call("POST", "/reports", { rows: "many" })).status, 400);
  assert.equal((await call("GET", "/reports/unknown")).status, 404);

  const long = await call("POST", "/reports", { rows: 10_000 });
  assert.ok((await poll(long.id, ({ progress }) => progress > 0)).progress < 1);
  assert.equal((await call("DELETE", `/reports/${long.id}`)).cancelled, true);
  assert.equal((await call("GET", `/reports/${long.id}`)).error, "cancelled by the user");

  const short = await call("POST", "/reports", { rows: 3 });
  for (const method of ["GET", "DELETE"]) {
    const stolen = await call(
      method,
      `/reports/${short.id}`,
      undefined,
      cookies.get(`/reports/${long.id}`),
    );
    assert.equal(stolen.status, 404);
  }
  const { result } = await poll(short.id, ({ state }) => state === "done");
  assert.deepEqual(result, { rows: 3, total: 14 });
});

extended("frequent operations do not hide where a handler was", async (t) => {
  const root = `/busy-stacks-${process.pid}`;
  const dir = project({
    "tasks.js": `
      const app = new (require("pinfold").App)("${root}");
      const never = new Promise(() => {});
      function listen() { require("node:net").createServer().listen("socket"); return never; }
      app.task("wait", () => {
        for (let count = 0; count < 5_000; count++) clearTimeout(setTimeout(() => {}, 1));
        return listen();
      });`,
  });
  const app = new App(root, { hosts });
  t.after(() => app.close());
  const job = await app.remote("wait", { maxAttempts: 1, timeLimitMs: 2_000 }).submit();
  start(t, dir, program, ["work", "tasks", "--processes", "1"]);
  await assert.rejects(job.result(), { cause: "deadline", trace: /last .* started\n +at listen/ });
});

test("a time limit records where the handler was", async (t) => {
  const root = `/stacks-${process.pid}`;
  const dir = project({
    "tasks.js": `
      const app = new (require("pinfold").App)("${root}");
      function callBank() { return new Promise((resolve) => setTimeout(resolve, 100_000)); }
      function crunch() { for (;;); }
      // A child whose cancellation is 200 ms late by its own clock reports that it is blocked.
      function stopClock() { const now = performance.now(); performance.now = () => now; }
      app.task("wait", async () => {
        stopClock();
        await new Promise(setImmediate);
        await callBank();
      });
      app.task("spin", () => crunch());
      const { once } = require("node:events");
      const online = once(process, "worker").then(([thread]) => once(thread, "online"));
      app.task("prepare", () => online);`,
  });
  const app = new App(root, { hosts });
  t.after(() => app.close());
  // Like node, the command adds the file's extension.
  start(t, dir, program, ["work", "tasks", "--processes", "1"]);
  // The limits leave a busy machine time to call the handler.
  for (const [name, limit, trace] of [
    ["wait", { timeLimitMs: 2_000 }, /started\n +at .*tasks\.js:3/],
    ["spin", { heartbeatMs: 2_000 }, /blocked\n +at crunch/],
  ]) {
    // A child's first job with a limit starts its watchdog thread, which can outlast a short limit.
    const prepared = await app.remote("prepare", { timeLimitMs: 3_600_000 }).submit();
    await prepared.result();
    const job = await app.remote(name, { maxAttempts: 1, ...limit }).submit();
    await assert.rejects(job.result(), { cause: "deadline", trace });
  }
});

extended("the trace of a failed disposal shows both errors", async (t) => {
  const root = `/disposal-${process.pid}`;
  // Node 20 has no `await using`, so the task throws what TypeScript compiles it to.
  const dir = project({
    "tasks.js": `
      const { App } = require("pinfold");
      new App("${root}").task("query", () => {
        const errors = { suppressed: new Error("no rows"), error: new Error("cannot close") };
        throw Object.assign(new Error(), { name: "SuppressedError" }, errors);
      });`,
  });
  const app = new App(root, { hosts });
  t.after(() => app.close());
  const job = await app.remote("query", { maxAttempts: 1 }).submit();
  start(t, dir, program, ["work", "tasks.js", "--processes", "1"]);
  await assert.rejects(job.result(), { trace: /Error: no rows\n.*Error: cannot close\n/s });
});

extended("--dev warns of hosts that the application loads itself", async (t) => {
  const dir = project({
    "tasks.js": `
      const { App } = require("pinfold");
      process.env.PINFOLD_HOSTS = "${hosts}";
      new App("/dotenv").task("ping", () => {});`,
  });
  const args = ["work", "tasks.js", "--processes", "1", "--dev", "--hosts", "127.0.0.1:0"];
  const child = start(t, dir, program, args, "pipe");
  let log = "";
  for await (const line of createInterface(child.stderr)) {
    log += `${line}\n`;
    if (line.includes(" ready ")) break;
  }
  assert.match(log, new RegExp(`names other servers.*${hosts}`));
});
