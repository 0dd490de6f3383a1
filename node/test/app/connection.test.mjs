// Tests of how an App connects, and of when it keeps its process alive.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { withApp, withServer } from "../../dist/testing.js";
import { App, Server } from "../../index.mjs";
import { failing } from "../fixtures.mjs";

// With its own options, this App could not even open a client.
const app = new App("/shop", { tlsCaFile: "missing.pem" });
const add = app.task("add", async (x, y) => x + y);

test(
  "adds two numbers",
  withApp(app, async () => {
    const job = await add.submit(1, 2);
    assert.equal(await job.result(), 3);
  }),
);

test(
  "each test has an empty queue, and the App survives the expiry of its session",
  withApp(app, async ({ server, client, worker }) => {
    assert.deepEqual((await client.getChildren("/shop/results")).names, []);
    const job = await add.options({ delayMs: 200 }).submit(1, 2);
    const result = job.result();
    const { stat } = await client.get(`/shop/workers/${worker.id}`);
    await server.expireSession(stat.ephemeralOwner);
    await job.status();
    assert.equal(await result, 3);
    assert.equal(await (await add.submit(2, 2)).result(), 4);
  }),
);

test(
  "a script uses the environment, waits for its result and exits by itself",
  withApp(app, async ({ server, client }) => {
    await client.addAuth("digest", "ann:secret");
    await client.setAcl("/shop/keys", [
      { perms: 31, scheme: "auth", id: "" },
      { perms: 31 - 4, scheme: "world", id: "anyone" },
    ]);
    const script = `
      const { App } = require(${JSON.stringify(fileURLToPath(new URL("../..", import.meta.url)))});
      const add = new App("/shop").remote("add", { delayMs: 200, key: "k" + process.pid });
      add.submit(1, 2).then((job) => job.result()).then(console.log);`;
    const run = (auth) => {
      const env = { ...process.env, PINFOLD_HOSTS: server.address, PINFOLD_AUTH: auth };
      return promisify(execFile)(process.execPath, ["-e", script], { env });
    };
    assert.equal((await run("digest:ann:secret")).stdout, "3\n");
    await assert.rejects(run(""), /NO_AUTH/);
  }),
);

test(
  "an App takes its default ACL from the environment",
  withServer(async ({ server, client }) => {
    const team = new App("/team", { hosts: server.address });
    const submit = () => team.remote("add").submit();
    try {
      process.env.PINFOLD_DEFAULT_ACL = "ip:127.0.0.1:cdrw,world:anyone";
      await assert.rejects(submit(), /PINFOLD_DEFAULT_ACL/);
      process.env.PINFOLD_DEFAULT_ACL += ":r";
      const { acl } = await client.getAcl(`/team/tasks/${(await submit()).id}`);
      assert.deepEqual(acl, [
        { perms: 15, scheme: "ip", id: "127.0.0.1" },
        { perms: 1, scheme: "world", id: "anyone" },
      ]);
    } finally {
      delete process.env.PINFOLD_DEFAULT_ACL;
      await team.close();
    }
  }),
);

test("an App reports that no server answers, and connects once one does", async (t) => {
  const stopped = await Server.start();
  await stopped.crash();
  t.after(() => stopped.stop());
  const late = new App("/shop", { hosts: stopped.address, connectTimeoutMs: 100 });
  t.after(() => late.close());
  const task = late.remote("add");
  await assert.rejects(task.submit(), failing("NOT_CONNECTED", { message: /127\.0\.0\.1/ }));
  await stopped.restart();
  const submit = () =>
    task.submit().catch(({ codeName }) => assert.equal(codeName, "NOT_CONNECTED"));
  while (!(await submit()));
});

test(
  "app.work runs until SIGTERM, and finishes the running job",
  withServer(async ({ server }) => {
    const script = `
      import { once } from "node:events";
      import { App } from ${JSON.stringify(new URL("../../index.mjs", import.meta.url))};
      const app = new App("/shop", { hosts: "${server.address}" });
      const deploy = app.task("deploy", async () => {
        process.kill(process.pid, "SIGTERM");
        await once(process, "SIGTERM");
        return "finished";
      });
      const job = await deploy.submit();
      await app.work();
      console.log(await job.result());`;
    const args = ["--input-type=module", "-e", script];
    assert.equal((await promisify(execFile)(process.execPath, args)).stdout, "finished\n");
  }),
);

test(
  "an App takes over the idle session of an equal App",
  withServer(
    async ({ server }) => {
      const apps = Array.from({ length: 9 }, () => new App("/web", { hosts: server.address }));
      for (const reloaded of [...apps, apps[0]]) await reloaded.remote("greet").submit();
      const job = await apps[1].remote("greet").submit();
      const waiting = assert.rejects(job.result(), failing("TASK_FAILED"));
      // Closing one App must not affect the calls of another.
      await apps[0].close();
      await apps[2].job(job.id).cancel();
      await waiting;
      await Promise.all(apps.map((one) => one.close()));
    },
    { server: { properties: { maxClientCnxns: "4" } } },
  ),
);

test(
  "closing an App waits for its submits",
  withServer(async ({ server, client }) => {
    const closing = new App("/closing", { hosts: server.address });
    const submits = [closing.remote("add").submit(), closing.remote("add").submitMany([[], []])];
    await closing.close();
    await Promise.all(submits);
    assert.equal((await client.getChildren("/closing/tasks")).names.length, 3);
  }),
);
