// Measures the bulk operations of BullMQ, and a fan-in as a flow.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { address, concurrency, measure } from "./operations.mjs";
import { describe } from "./redis_settings.mjs";

const { FlowProducer, Queue, Worker } = createRequire(import.meta.url)("bullmq");
const [host, port] = address.split(":");
const connection = { host, port: Number(port), maxRetriesPerRequest: null };

/** @type {(texts: string[]) => {name: string, data: string}[]} */
const jobs = (texts) => texts.map((data) => ({ name: "upper", data }));

/** Returns an operation that receives a queue instead of a name, and closes it afterwards. */
const withQueue = (operation) => async (name, texts, timed) => {
  const queue = new Queue(name, { connection });
  await operation(queue, texts, timed);
  await queue.close();
};

/** @type {Record<string, import("./operations.mjs").Operation>} */
const operations = {
  async "fan-in"(queueName, texts, timed) {
    const handlers = {
      upper: async (job) => job.data.toUpperCase(),
      join: async (job) => Object.values(await job.getChildrenValues()).join("").length,
    };
    const options = { connection, concurrency };
    const worker = new Worker(queueName, (job) => handlers[job.name](job), options);
    const producer = new FlowProducer({ connection });
    await Promise.all([worker.waitUntilReady(), producer.waitUntilReady()]);
    const joined = new Promise((resolve, reject) => {
      worker.on("completed", (job, result) => job.name === "join" && resolve(result));
      worker.on("failed", (_, error) => reject(error));
    });
    const children = jobs(texts).map((job) => ({ ...job, queueName }));
    const length = await timed(async () => {
      await producer.add({ name: "join", queueName, children });
      return joined;
    });
    assert.equal(length, texts.join("").length);
    await Promise.all([worker.close(), producer.close()]);
  },

  purge: withQueue(async (queue, texts, timed) => {
    await queue.addBulk(jobs(texts));
    await timed(() => queue.drain());
    assert.equal(await queue.getWaitingCount(), 0);
  }),

  retry: withQueue(async (queue, texts, timed) => {
    await queue.addBulk(jobs(texts));
    const fail = ({ data }) => Promise.reject(new Error(`cannot process ${data}`));
    const worker = new Worker(queue.name, fail, { connection, concurrency });
    let remaining = texts.length;
    await new Promise((resolve) => worker.on("failed", () => --remaining === 0 && resolve()));
    await worker.close();
    await timed(() => queue.retryJobs());
    assert.equal(await queue.getWaitingCount(), texts.length);
  }),

  "existing keys": withQueue(async (queue, texts, timed) => {
    const keyed = jobs(texts).map((job) => ({ ...job, opts: { jobId: job.data } }));
    await queue.addBulk(keyed);
    await timed(() => queue.addBulk(keyed));
    assert.equal(await queue.getWaitingCount(), texts.length);
  }),
};

await measure(await describe(connection), operations);
