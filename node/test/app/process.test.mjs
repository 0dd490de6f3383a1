// Tests workers that receive copies of a signal, or whose output closes.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { App } from "../../index.mjs";
import { hosts } from "../fixtures.mjs";
import { program, project } from "./project.mjs";

const dir = project({
  "tasks.mjs": `import { once } from "node:events";
    import { setTimeout as sleep } from "node:timers/promises";
    import { promisify } from "node:util";
    import { App, currentTask } from "pinfold";
    const app = new App(process.env.ROOT, { hosts: "${hosts}" });
    const signal = () => process.kill(process.pid, "SIGTERM");
    const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
    app.task("delayedCopy", async () => {
      signal();
      await once(process, "SIGTERM");
      signal();
      block(700);
      await sleep(500, null, { signal: currentTask().signal });
    });
    app.task("finalCopy", () => {
      signal();
      setTimeout(signal, 100);
    });
    app.task("twoRequests", async () => {
      signal();
      block(700);
      signal();
      await once(currentTask().signal, "abort");
    });
    app.task("print", async () => {
      // The reader closes while this write is blocked.
      await promisify((done) => process.stdout.write(Buffer.alloc(1 << 24), done))();
      process.stdout.cork();
      for (let line = 0; line < 5000; line++) console.log(line);
      process.stdout.uncork();
      await sleep(10);
    });
    if (process.argv[2] === "work") await app.work({ graceMs: 3_600_000 });`,
});

async function startJob(t, name, command, args) {
  const root = `/${name}-${process.pid}`;
  const app = new App(root, { hosts });
  t.after(() => app.close());
  const job = await app.remote(name, { maxAttempts: 1 }).submit();
  const worker = spawn(command, args, { cwd: dir, env: { ...process.env, ROOT: root } });
  t.after(() => worker.kill("SIGKILL"));
  return { job, worker };
}

for (const [title, name, place] of [
  ["ignores a copy of a signal that a blocked event loop delays", "delayedCopy", "done"],
  ["survives a copy of a signal after its last job", "finalCopy", "done"],
  ["counts two requests that a blocked event loop reports together", "twoRequests", "dead"],
]) {
  test(`app.work() ${title}`, async (t) => {
    const { job, worker } = await startJob(t, name, process.execPath, ["tasks.mjs", "work"]);
    assert.deepEqual(await once(worker, "exit"), [0, null]);
    assert.equal((await job.status()).state, place);
  });
}

test("printing to a closed output fails no job of pinfold work", async (t) => {
  const { job, worker } = await startJob(t, "print", program, ["work", "tasks.mjs", "-p1"]);
  await once(worker.stdout, "readable");
  worker.stdout.destroy();
  await job.result();
  worker.kill();
  assert.equal((await text(worker.stderr)).match(/standard output is closed/g).length, 1);
});
