// Measures an App. Its worker runs in this process, or under `pinfold work` with one child if the
// variable PINFOLD_PROGRAM names the program. With PAUSED_JOBS, that many jobs of a paused task
// wait in the queue, and the drain begins when the running worker's other task is resumed. With
// FLEET_WORKERS, that many workers are running, and the drain begins when the App is resumed.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { address, concurrency, fleetWorkers, measure } from "./backlog.mjs";
import { createApp } from "./upper_app.mjs";

const POLL_MS = 10;
const { PAUSED_JOBS } = process.env;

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

/** @type {(name: string) => import("./backlog.mjs").MeasuredQueue} */
function openQueue(name) {
  const { app, tasks } = createApp(`/${name}`);
  const [upper] = tasks;
  const fleet = Array.from({ length: fleetWorkers }, (_, n) => createApp(app.root, n + 1).app);
  let worker;
  let earlierResults = 0;
  // `app.counts()` reads the waiting jobs, which would slow down the drain.
  const stored = async () => (await client.exists(`${app.root}/results`))?.numChildren ?? 0;
  return {
    async warmUp(payloads) {
      if (!process.env.PINFOLD_PROGRAM) return;
      worker = startSupervisor(app.root);
      earlierResults = (await upper.submitMany(payloads.map((text) => [`w${text}`]))).length;
      while ((await stored()) < earlierResults) await setTimeout(POLL_MS);
      worker.signal("SIGSTOP");
    },
    async prepare() {
      if (fleet.length > 0) await app.pause();
      for (const member of fleet) await member.worker({ concurrency });
      if (PAUSED_JOBS === undefined) return;
      const [paused, probe] = ["paused", "probe"].map((task) => app.task(task, async () => {}));
      await Promise.all([upper.pause(), paused.pause()]);
      await paused.submitMany(Array.from({ length: Number(PAUSED_JOBS) }, () => []));
      worker = await app.worker({ concurrency });
      // The master reads the oldest jobs first, so it knows all others when this one has run.
      await (await probe.submit()).result();
      earlierResults = 1;
    },
    async submit(payloads) {
      const share = Math.ceil(payloads.length / tasks.length);
      const calls = (n) => payloads.slice(n * share, (n + 1) * share).map((payload) => [payload]);
      const jobs = await Promise.all(tasks.map((task, n) => task.submitMany(calls(n))));
      return jobs.flat().map((job) => job.id);
    },
    async drain(count) {
      if (fleet.length > 0) await app.resume();
      else if (process.env.PINFOLD_PROGRAM) worker.signal("SIGCONT");
      else if (worker) await upper.resume();
      else worker = await app.worker({ concurrency });
      while ((await stored()) < earlierResults + count) await setTimeout(POLL_MS);
    },
    results: (ids) => Promise.all(ids.map((id) => app.job(id).result())),
    run: async (payload) => (await upper.submit(payload)).result(),
    async close() {
      await worker?.stop();
      await Promise.all([app, ...fleet].map((each) => each.close()));
    },
  };
}

await measure({ durability: "fsync before every reply" }, openQueue);
await client.close();
