// Measures Graphile Worker with the worker in this process. ADDRESS is the directory of
// PostgreSQL's socket. CONCURRENCY is ignored. Graphile Worker deletes a completed job and stores
// no result, so this program keeps the results in its memory.

import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";
import { address, measure } from "./backlog.mjs";

const require = createRequire(import.meta.url);
const { Logger, makeWorkerUtils, run } = require("graphile-worker");

const POLL_MS = 2;

// The settings of Graphile Worker's own performance test, with a larger and faster local queue.
const worker = {
  connectionString: `postgres://postgres@${encodeURIComponent(address)}/postgres`,
  concurrentJobs: 24,
  maxPoolSize: 25,
  localQueue: { size: 5000 },
  completeJobBatchDelay: 0,
  failJobBatchDelay: 0,
};
const logger = new Logger(() => (level, message) => level === "error" && console.error(message));
const options = { preset: { worker }, logger, noHandleSignals: true };
process.env.NO_LOG_SUCCESS = "1";

const utils = await makeWorkerUtils(options);
await utils.migrate();
/** @type {(text: string) => Promise<Record<string, string>[]>} */
const query = async (text) => (await utils.withPgClient((client) => client.query(text))).rows;

/** @type {(name: string) => import("./backlog.mjs").MeasuredQueue} */
function openQueue(identifier) {
  const results = new Map();
  let runner;
  return {
    async submit(payloads) {
      const jobs = await utils.addJobs(payloads.map((text) => ({ identifier, payload: { text } })));
      return jobs.map((job) => job.id);
    },
    // Autovacuum would have given the planner these statistics in a database that is in use.
    prepare: () => query("ANALYZE graphile_worker._private_jobs"),
    async drain(count) {
      const upper = async ({ text }, { job }) => void results.set(job.id, text.toUpperCase());
      runner = await run({ ...options, taskList: { [identifier]: upper } });
      // Querying the table any earlier would slow down the drain.
      const anyJob = "SELECT FROM graphile_worker._private_jobs LIMIT 1";
      while (results.size < count || (await query(anyJob)).length > 0) await setTimeout(POLL_MS);
    },
    results: async (ids) => ids.map((id) => results.get(id)),
    close: () => runner.stop(),
  };
}

/** @type {() => Promise<{version: string, durability: string}>} */
async function describe() {
  const setting = async (name) => (await query(`SHOW ${name}`))[0][name].split(" ")[0];
  const { version } = require("graphile-worker/package.json");
  const [fsync, commit] = [await setting("fsync"), await setting("synchronous_commit")];
  return {
    version: `Graphile Worker ${version}, PostgreSQL ${await setting("server_version")}`,
    durability: `fsync ${fsync}, synchronous_commit ${commit}`,
  };
}

await measure(await describe(), openQueue);
await utils.release();
