// Submits each task of store.mjs, with a worker in the same process.
import { Client, Schedules } from "pinfold";
import * as store from "./store.mjs";

const { app, buildInvoice, calendar, charge, total } = store;
await Promise.all([app.worker(), calendar.worker()]);

// [readme submit
const job = await total.submit([20, 22]); // resolves once the job is stored
console.log(await job.result({ timeoutMs: 30_000 })); // 42
console.log(await total.job(job.id).result()); // the same job, from any process

await total.options({ delayMs: 3_600_000, priority: 5 }).submit([1, 2]); // options for one job
const jobs = await total.submitMany([[[1, 2]], [[3, 4]]]);
// readme]
console.log(...(await Promise.all(jobs.map((job) => job.result()))));

// [readme failed
try {
  await (await charge.submit("stolen")).result();
} catch (error) {
  if (error.codeName !== "TASK_FAILED") throw error;
  console.log(error.cause, "because", error.reason);
}
// readme]
console.log(await (await charge.submit("busy")).result());

// [readme backlog
try {
  await total.options({ maxWaiting: 1 }).submit([1, 2]);
} catch (error) {
  if (error.codeName !== "QUEUE_FULL") throw error;
  console.log("try again later");
}
// readme]

console.log(await (await store.countWords.submit(["one two", "three"])).result());
console.log(await (await buildInvoice.submit("ann")).result());
console.log(await (await store.sendMail.submit("ann@example.com")).result());
console.log(await (await app.remote("addVat").submit(100)).result());
console.log(await (await store.yearOf.submit(new Date(0))).result());
const client = await Client.connect(process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181");
console.log(await app.job(await new Schedules(client, "/store").run("cleanUp")).result());

await (await store.notify.submit("shop.example")).result();
console.log(JSON.stringify(store.auditLog.at(-1)));

// [readme add-schedule
await app.addSchedule("invoice-ann", buildInvoice, { cron: "0 6 1 * *", args: ["ann"] });
console.log((await app.schedules()).map((schedule) => schedule.name));
await app.removeSchedule("invoice-ann");
// readme]
await Promise.all([client.close(), app.close(), calendar.close()]);
