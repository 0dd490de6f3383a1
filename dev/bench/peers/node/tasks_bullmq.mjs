// Measures BullMQ with the worker in this process. Completed jobs keep their results, by default.

import { createRequire } from "node:module";
import { address, concurrency, measure } from "./backlog.mjs";

const require = createRequire(import.meta.url);
const { Queue, QueueEvents, Worker } = require("bullmq");
const { Redis } = require("ioredis");
const [host, port] = address.split(":");
const connection = { host, port: Number(port), maxRetriesPerRequest: null };

const upper = async ({ data }) => data.toUpperCase();

/** @type {(name: string) => import("./backlog.mjs").MeasuredQueue} */
function openQueue(name) {
  const queue = new Queue(name, { connection });
  let worker;
  let events;
  return {
    async submit(payloads) {
      const jobs = await queue.addBulk(payloads.map((data) => ({ name: "upper", data })));
      return jobs.map((job) => job.id);
    },
    drain: (count) =>
      new Promise((resolve, reject) => {
        let remaining = count;
        worker = new Worker(name, upper, { connection, concurrency });
        // The worker emits this event locally, after Redis has stored the result.
        worker.on("completed", () => {
          if (--remaining === 0) resolve();
        });
        worker.on("failed", (_, error) => reject(error)).on("error", reject);
      }),
    results: (ids) => Promise.all(ids.map(async (id) => (await queue.getJob(id)).returnvalue)),
    async run(payload) {
      // Subscribing to the events any earlier would slow down the drain.
      if (!events) {
        events = new QueueEvents(name, { connection });
        await events.waitUntilReady();
      }
      return (await queue.add("upper", payload)).waitUntilFinished(events);
    },
    async close() {
      await Promise.all([worker, events, queue].map((each) => each?.close()));
    },
  };
}

/** @type {() => Promise<{version: string, durability: string}>} */
async function describe() {
  const redis = new Redis(connection);
  const setting = async (name) => Object.values(await redis.config("GET", name)).at(-1);
  const [, server] = (await redis.info("server")).match(/redis_version:(\S+)/);
  let durability = (await setting("save")) ? "periodic snapshots" : "no persistence";
  if ((await setting("appendonly")) === "yes") {
    durability = `appendfsync ${await setting("appendfsync")}`;
  }
  await redis.quit();
  const { version } = require("bullmq/package.json");
  return { version: `BullMQ ${version}, Redis ${server}`, durability };
}

await measure(await describe(), openQueue);
