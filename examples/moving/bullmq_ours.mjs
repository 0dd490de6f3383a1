// The Pinfold side of docs/jobs/migration.md. Each example matches the function of the same name in
// bullmq_theirs.cjs.

import { App, Client, Schedules } from "pinfold";

const hosts = process.argv[2];
const app = new App("/app", { hosts });
let double;

const rows = {
  async work() {
    double = app.task("double", async (number) => number * 2);
    const worker = await app.worker({ concurrency: 4 });

    return typeof worker.stop;
  },

  async submit() {
    const job = await double.submit(21);
    const result = await job.result();

    return result;
  },

  async later() {
    const options = { delayMs: 1000, maxAttempts: 3, initialBackoffMs: 1000 };
    const job = await double.options(options).submit(21);

    return job.result();
  },

  async once() {
    const job = await double.options({ key: "monday" }).submit(21);

    return job.id === (await double.options({ key: "monday" }).submit(21)).id;
  },

  async many() {
    const jobs = await double.submitMany([[1], [2]]);

    return Promise.all(jobs.map((job) => job.result()));
  },

  async state() {
    const job = await double.submit(21);
    await job.result();
    const isDone = (await job.status()).state === "done";

    return isDone;
  },

  async cancel() {
    const job = await double.options({ delayMs: 3_600_000 }).submit(21);
    await job.cancel();

    return "cancelled";
  },

  async schedule(app) {
    const schedule = { cron: "30 2 * * *", zone: "Europe/Berlin", args: [21] };
    app.task("nightly", async (number) => number * 2, { schedule });

    await app.worker();
    const client = await Client.connect(hosts);
    const schedules = await new Schedules(client, "/nightly").list();
    await client.close();
    return schedules.map(({ name }) => name);
  },
};

// A running worker does not see later definitions, so the schedule gets an App of its own.
const nightly = new App("/nightly", { hosts });
for (const [name, row] of Object.entries(rows)) console.log(`${name}: ${await row(nightly)}`);
await Promise.all([app.close(), nightly.close()]);
