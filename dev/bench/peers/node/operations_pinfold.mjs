// Measures the bulk operations of an App, a fan-in, and recipes that are crowded within one client.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { setTimeout } from "node:timers/promises";
import { address, concurrency, measure } from "./operations.mjs";

const { App, Client, DoubleBarrier, Lock, Queue } = createRequire(import.meta.url)("pinfold");
const POLL_MS = 10;

// Like the other systems' workers, this one does not log the jobs that fail.
process.removeAllListeners("warning");
const client = await Client.connect(address);

/** @type {(texts: string[]) => string[][]} */
const calls = (texts) => texts.map((text) => [text]);
const upper = async (text) => text.toUpperCase();

/** Returns an operation that receives an App instead of a name, and closes it afterwards. */
const withApp = (operation) => async (name, texts, timed) => {
  const app = new App(`/${name}`, { hosts: address });
  await operation(app, texts, timed);
  await app.close();
};

/** @type {Record<string, import("./operations.mjs").Operation>} */
const operations = {
  "fan-in": withApp(async (app, texts, timed) => {
    const part = app.task("part", upper);
    const join = app.task("join", async (results) => results.join("").length);
    await app.worker({ concurrency });
    const length = await timed(async () => {
      const parts = await part.submitMany(calls(texts));
      return (await join.submit(parts.map((job) => job.output))).result();
    });
    assert.equal(length, texts.join("").length);
  }),

  purge: withApp(async (app, texts, timed) => {
    const task = app.task("upper", upper);
    await task.submitMany(calls(texts));
    assert.equal(await timed(() => task.purge("waiting")), texts.length);
  }),

  retry: withApp(async (app, texts, timed) => {
    const fail = (text) => Promise.reject(new Error(`cannot process ${text}`));
    const task = app.task("fail", fail, { maxAttempts: 1 });
    await task.submitMany(calls(texts));
    const worker = await app.worker({ concurrency });
    const failed = async () => (await client.exists(`${app.root}/dead`)).numChildren;
    while ((await failed()) < texts.length) await setTimeout(POLL_MS);
    await worker.stop();
    assert.equal(await timed(() => task.retryFailed()), texts.length);
  }),

  "existing keys": withApp(async (app, texts, timed) => {
    const task = app.task("upper", upper, { key: (text) => text });
    await task.submitMany(calls(texts));
    const jobs = await timed(() => task.submitMany(calls(texts)));
    assert.equal(jobs.filter((job) => job.existed).length, texts.length);
  }),

  async lock(name, texts, timed) {
    let holders = 0;
    const contend = async () => {
      const hold = await new Lock(client, `/${name}`).acquire();
      assert.equal(++holders, 1);
      await client.exists("/");
      holders -= 1;
      await hold.release();
    };
    await timed(() => Promise.all(texts.map(contend)));
  },

  async barrier(name, texts, timed) {
    const pass = async () => {
      const round = await new DoubleBarrier(client, `/${name}`, texts.length).enter();
      await round.leave();
    };
    await timed(() => Promise.all(texts.map(pass)));
  },

  async queue(name, texts, timed) {
    const queue = new Queue(client, `/${name}`);
    await queue.putMany(texts);
    await timed(async () => {
      for (const text of texts) {
        await queue.put(text);
        assert.equal(String((await queue.take()).data), text);
      }
    });
  },
};

await measure({ durability: "fsync before every reply" }, operations);
await client.close();
