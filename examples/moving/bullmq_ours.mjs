// The Pinfold side of docs/jobs/bullmq.md. Each example matches the function of the same name in
// bullmq_theirs.cjs.

import { Client, Master, Schedules, TaskQueue, Worker } from "pinfold";

const client = await Client.connect(process.argv[2]);

const rows = {
  async work() {
    await Master.start(client, "/app", { keepResultsMs: 3_600_000 });
    const double = Worker.json((number) => number * 2);
    const worker = await Worker.start(client, "/app", { capacity: 4 }, { double });

    return typeof worker.stop;
  },

  async submit(queue) {
    const task = await queue.submitJson(21, { name: "double" });
    const result = await queue.resultJson(task);

    return result;
  },

  async later(queue) {
    const options = { delayMs: 1000, maxAttempts: 3, initialBackoffMs: 1000 };
    const task = await queue.submitJson(21, { name: "double", ...options });

    return queue.resultJson(task);
  },

  async once(queue) {
    const task = await queue.submitJson(21, { name: "double", key: "monday" });

    return task === (await queue.submitJson(21, { name: "double", key: "monday" }));
  },

  async many(queue) {
    const tasks = await queue.submitMany(["1", "2"], { name: "double" });

    return Promise.all(tasks.map((task) => queue.resultJson(task)));
  },

  async state(queue) {
    const task = await queue.submitJson(21, { name: "double" });
    await queue.result(task);
    const isDone = (await queue.status(task)).state === "done";

    return isDone;
  },

  async cancel(queue) {
    const task = await queue.submitJson(21, { name: "double", delayMs: 3_600_000 });
    await queue.cancel(task);

    return "cancelled";
  },

  async schedule() {
    const schedules = new Schedules(client, "/app");
    const when = { cron: "30 2 * * *", zone: "Europe/Berlin" };
    await schedules.add("nightly", "21", { ...when, name: "double" });

    return (await schedules.list()).map((schedule) => schedule.name);
  },

  async pause(queue) {
    await queue.pause();
    await queue.resume();

    return queue.isPaused();
  },
};

const queue = new TaskQueue(client, "/app");
for (const [name, row] of Object.entries(rows)) console.log(`${name}: ${await row(queue)}`);
await client.close();
