// Measures chains of WINDOW jobs as BullMQ's flows, with the worker in this process.

import { createRequire } from "node:module";
import { address, count, goesOn, payload, window } from "./recorder.mjs";

const { FlowProducer, Worker } = createRequire(import.meta.url)("bullmq");
const [host, port] = address.split(":");
const connection = { host, port: Number(port), maxRetriesPerRequest: null };
const queueName = "workflow-bench";
const inputsOf = async (job) => Object.values(await job.getChildrenValues());

const handlers = {
  upper: async (job) => job.data.toUpperCase(),
  step: async (job) => (await inputsOf(job))[0].toUpperCase(),
};

function chain() {
  let flow = { name: "upper", queueName, data: payload.toString() };
  for (let step = 1; step < window; step++) flow = { name: "step", queueName, children: [flow] };
  return flow;
}

const options = { connection, concurrency: 100 };
const worker = new Worker(queueName, (job) => handlers[job.name](job), options);
const producer = new FlowProducer({ connection });
while (goesOn()) {
  // The worker's own event follows the stored result, and costs less than a subscription.
  const id = `root-${performance.now()}`;
  const completed = new Promise((resolve, reject) => {
    worker.removeAllListeners("completed").removeAllListeners("failed");
    worker.on("completed", (job, result) => job.id === id && resolve(result));
    worker.on("failed", (_, error) => reject(error));
  });
  await producer.add({ ...chain(), opts: { jobId: id } });
  const result = await completed;
  for (let job = 0; job < window; job++) count(result);
}
await Promise.all([worker.close(), producer.close()]);
