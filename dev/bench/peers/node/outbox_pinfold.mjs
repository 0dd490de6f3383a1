// Measures the relay of an outbox: PROGRAM ADDRESS CONCURRENCY BYTES ROWS SINGLES.
//
// The program commits ROWS rows to the PostgreSQL server that PGHOST names, and times their relay
// into a paused queue. It then times SINGLES jobs from their commit to their start, at random
// moments. It prints the report that `backlog.mjs` defines, in which the relay is the drain.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";

const require = createRequire(import.meta.url);
const [{ App, Client }, { Pool }] = [require("pinfold"), require("pg")];

const POLL_MS = 10;
const MAX_PAUSE_MS = 40;
const MAX_WARMUP_ROWS = 5000;

const [address, ...numbers] = process.argv.slice(2);
const [concurrency, bytes, tasks, singles = 0] = numbers.map(Number);
const [pool, reader] = [new Pool({ user: "postgres" }), await Client.connect(address)];
const seconds = () => Number(process.hrtime.bigint()) / 1e9;

/**
 * Runs `work` in a transaction, and resolves to the time at which the commit began.
 *
 * @type {(work: (client: object) => Promise<unknown>) => Promise<number>}
 */
async function transaction(work) {
  const client = await pool.connect();
  await client.query("BEGIN");
  await work(client);
  const committed = seconds();
  await client.query("COMMIT");
  client.release();
  return committed;
}

/** @type {(root: string) => Promise<object>} */
async function createApp(root) {
  const [app, listener] = [new App(root, { hosts: address }), { onStart() {} }];
  const outbox = app.outbox(pool);
  await outbox.createTable();
  const options = process.env.JOB_OPTIONS ? { key: (text) => text } : {};
  const task = app.task("note", (_text) => listener.onStart(seconds()), options);
  return { app, outbox, listener, task };
}

/** @type {(root: string, rows: number) => Promise<number[]>} Returns the start and the end. */
async function timeRelay(root, rows) {
  const { app, outbox, task } = await createApp(root);
  await app.pause();
  await transaction(async (client) => {
    for (let row = 0; row < rows; row++) await task.submitIn(client, `${row}`.padEnd(bytes, "x"));
  });
  console.log("drain started");
  const started = seconds();
  await app.worker({ concurrency });
  const stored = async () => (await reader.exists(`${root}/tasks`)).numChildren;
  while ((await stored()) < rows || (await outbox.stats()).rows > 0) await setTimeout(POLL_MS);
  const ended = seconds();
  console.log("drain ended");
  assert.equal(await stored(), rows);
  await app.close();
  return [started, ended];
}

/** @type {(root: string) => Promise<number[]>} Returns the sorted times in microseconds. */
async function timeSingles(root) {
  const [{ app, listener, task }, times] = [await createApp(root), []];
  await app.worker({ concurrency });
  while (times.length < singles) {
    await setTimeout(Math.random() * MAX_PAUSE_MS);
    const started = new Promise((resolve) => Object.assign(listener, { onStart: resolve }));
    const committed = await transaction((client) => task.submitIn(client, "x".repeat(bytes)));
    times.push(((await started) - committed) * 1e6);
  }
  await app.close();
  return times.sort((a, b) => a - b);
}

await timeRelay("/warmup", Math.min(Math.ceil(tasks / 10), MAX_WARMUP_ROWS));
const [started, ended] = await timeRelay("/backlog", tasks);
const times = await timeSingles("/singles");
const report = {
  durability: "fsync before every reply and every commit",
  tasks,
  submitted_per_second: tasks / (ended - started),
  drain_started: started,
  drain_ended: ended,
  single_p50_us: times[Math.floor(singles * 0.5)],
  single_p99_us: times[Math.floor(singles * 0.99)],
};
console.log(JSON.stringify(report));
await Promise.all([pool.end(), reader.close()]);
