// Measures Pinfold's task queue, with the master and the worker in this process.

import { createRequire } from "node:module";
import { address, concurrency, measure } from "./backlog.mjs";

const { Client, Master, TaskQueue, Worker } = createRequire(import.meta.url)("pinfold");
const client = await Client.connect(address);

/** @type {(name: string) => import("./backlog.mjs").MeasuredQueue} */
function openQueue(name) {
  const root = `/${name}`;
  const queue = new TaskQueue(client, root);
  const result = async (id) => (await queue.result(id)).result.toString();
  let master;
  let worker;
  return {
    submit: (payloads) => queue.submitMany(payloads),
    async drain(count) {
      let remaining = count;
      let onLastTask;
      const lastTask = new Promise((resolve) => {
        onLastTask = resolve;
      });
      master = await Master.start(client, root, { id: "m1" });
      worker = await Worker.start(client, root, { capacity: concurrency }, async ({ payload }) => {
        if (--remaining === 0) onLastTask();
        return payload.toString().toUpperCase();
      });
      // `drain` watches the queue, so we call it only to wait for the last commits.
      await lastTask;
      await queue.drain();
    },
    results: (ids) => Promise.all(ids.map(result)),
    run: async (payload) => result(await queue.submit(payload)),
    async close() {
      await worker.stop();
      await master.stop();
    },
  };
}

await measure({ durability: "fsync before every reply" }, openQueue);
await client.close();
