// Measures BullMQ with the worker in this process. Completed jobs keep their results, by default.

import { createRequire } from "node:module";
import { address, concurrency, measure } from "./backlog.mjs";
import { describe } from "./redis_settings.mjs";
import { handle, hasOptions } from "./values.mjs";

const { Queue, QueueEvents, Worker } = createRequire(import.meta.url)("bullmq");
const [host, port] = address.split(":");
const connection = { host, port: Number(port), maxRetriesPerRequest: null };

const upper = async ({ data }) => handle(data);
const backoff = { type: "exponential", delay: 500 };
/** @type {(data: unknown) => object | undefined} */
const optionsFor = (data) =>
  hasOptions ? { jobId: `k${data}`, priority: 5, attempts: 5, backoff } : undefined;

/** @type {(name: string) => import("./backlog.mjs").MeasuredQueue} */
function openQueue(name) {
  const queue = new Queue(name, { connection });
  let worker;
  let events;
  return {
    async submit(payloads) {
      const jobs = payloads.map((data) => ({ name: "upper", data, opts: optionsFor(data) }));
      return (await queue.addBulk(jobs)).map((job) => job.id);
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

await measure(await describe(connection), openQueue);
