// The BullMQ side of docs/jobs/migration.md.
//
// This program must print the same output as bullmq_ours.mjs.

const { Queue, QueueEvents, Worker } = require("bullmq");

const [host, port] = process.argv[2].split(":");
const connection = { host, port: Number(port), maxRetriesPerRequest: null };

const rows = {
  /** Start a worker that runs four jobs at a time */
  async work() {
    const work = async (job) => job.data * 2;
    const worker = new Worker("app", work, { connection, concurrency: 4 });

    return typeof worker.close;
  },

  /** Submit a job and wait for its result */
  async submit(queue, events) {
    const job = await queue.add("double", 21);
    const result = await job.waitUntilFinished(events);

    return result;
  },

  /** Delay a job by one second, and allow three attempts with exponential backoff */
  async later(queue, events) {
    const backoff = { type: "exponential", delay: 1000 };
    const job = await queue.add("double", 21, { delay: 1000, attempts: 3, backoff });

    return job.waitUntilFinished(events);
  },

  /** Deduplicate submissions */
  async once(queue) {
    const job = await queue.add("double", 21, { jobId: "monday" });

    return job.id === (await queue.add("double", 21, { jobId: "monday" })).id;
  },

  /** Submit a batch of jobs */
  async many(queue, events) {
    const jobs = await queue.addBulk([1, 2].map((data) => ({ name: "double", data })));

    return Promise.all(jobs.map((job) => job.waitUntilFinished(events)));
  },

  /** Get the status of a job */
  async state(queue, events) {
    const job = await queue.add("double", 21);
    await job.waitUntilFinished(events);
    const isDone = (await job.getState()) === "completed";

    return isDone;
  },

  /** Cancel a job */
  async cancel(queue) {
    const job = await queue.add("double", 21, { delay: 3_600_000 });
    await job.remove();

    return "cancelled";
  },

  /** Schedule a task for 02:30 every day */
  async schedule(queue) {
    const repeat = { pattern: "30 2 * * *", tz: "Europe/Berlin" };
    await queue.upsertJobScheduler("nightly", repeat, { name: "double", data: 21 });

    return (await queue.getJobSchedulers()).map((scheduler) => scheduler.key);
  },
};

async function main() {
  const queue = new Queue("app", { connection });
  const events = new QueueEvents("app", { connection });
  await events.waitUntilReady();
  for (const [name, row] of Object.entries(rows)) {
    console.log(`${name}: ${await row(queue, events)}`);
  }
  process.exit(0);
}

void main();
