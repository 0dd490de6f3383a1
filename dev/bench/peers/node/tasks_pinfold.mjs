// Measures an App. Its worker runs in this process, or under `pinfold work` with one child if the
// variable PINFOLD_PROGRAM names the program.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { address, concurrency, measure } from "./backlog.mjs";
import { createApp, toArgument } from "./upper_app.mjs";
import { hasOptions } from "./values.mjs";

const POLL_MS = 10;

// Like the other systems' workers, the supervisor logs only errors.
Object.assign(process.env, { PINFOLD_HOSTS: address, PINFOLD_LOG: "error" });
const client = await createRequire(import.meta.url)("pinfold").Client.connect(address);

/** @type {(root: string) => {signal: (name: string) => void, stop: () => Promise<unknown>}} */
function startSupervisor(root) {
  const file = fileURLToPath(new URL("upper_app.mjs", import.meta.url));
  const options = ["--processes=1", `--concurrency=${concurrency}`];
  const env = { ...process.env, QUEUE_ROOT: root };
  const supervisor = spawn(process.env.PINFOLD_PROGRAM, ["work", file, ...options], {
    env,
    stdio: ["ignore", process.stderr, process.stderr],
  });
  let isStopping = false;
  const exited = once(supervisor, "exit").then(([status]) => {
    if (!isStopping) throw new Error(`pinfold work exited with status ${status}`);
  });
  const stop = () => {
    isStopping = true;
    return supervisor.kill() && exited;
  };
  return { signal: (name) => supervisor.kill(name), stop };
}

/** @type {(payload: unknown) => unknown[]} A text is also a key, which must stay unused. */
const toWarmUpCall = (payload) => [toArgument(hasOptions ? `w${payload}` : payload)];

/** @type {(name: string) => import("./backlog.mjs").MeasuredQueue} */
function openQueue(name) {
  const { app, upper } = createApp(`/${name}`);
  let worker;
  let earlierResults = 0;
  // `app.counts()` reads the waiting jobs, which would slow down the drain.
  const stored = async () => (await client.exists(`${app.root}/results`))?.numChildren ?? 0;
  return {
    async warmUp(payloads) {
      if (!process.env.PINFOLD_PROGRAM) return;
      worker = startSupervisor(app.root);
      earlierResults = (await upper.submitMany(payloads.map(toWarmUpCall))).length;
      while ((await stored()) < earlierResults) await setTimeout(POLL_MS);
      worker.signal("SIGSTOP");
    },
    async submit(payloads) {
      const jobs = await upper.submitMany(payloads.map((payload) => [toArgument(payload)]));
      return jobs.map((job) => job.id);
    },
    async drain(count) {
      if (process.env.PINFOLD_PROGRAM) worker.signal("SIGCONT");
      else worker = await app.worker({ concurrency });
      while ((await stored()) < earlierResults + count) await setTimeout(POLL_MS);
    },
    results: (ids) => Promise.all(ids.map((id) => app.job(id).result())),
    run: async (payload) => (await upper.submit(payload)).result(),
    async close() {
      await worker?.stop();
      await app.close();
    },
  };
}

await measure({ durability: "fsync before every reply" }, openQueue);
await client.close();
