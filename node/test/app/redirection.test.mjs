// Tests which servers an App uses while a fixture runs a server.
import assert from "node:assert/strict";
import { test } from "node:test";
import { withApp, withServer } from "../../dist/testing.js";
import { App, TaskQueue } from "../../index.mjs";
import { connect, hosts, room } from "../fixtures.mjs";

process.env.PINFOLD_HOSTS = hosts;

/** Returns an App, and a function that counts its waiting jobs on the server of a client. */
async function setUp(t, options) {
  const usual = await connect(t);
  const app = new App(`${await room(usual)}/mail`, options);
  t.after(() => app.close());
  const waiting = async (client) => (await new TaskQueue(client, app.root).counts()).waiting;
  return { app, send: app.remote("send"), usual, waiting };
}

const clientOf = (app) => app.connection.use(async (client) => client);

test("an App uses the test's server only during the test", async (t) => {
  const { app, send, usual, waiting } = await setUp(t);
  await send.submit();
  const before = await clientOf(app);
  let during;
  await withServer(async ({ client }) => {
    await send.submitMany([[1], [2]]);
    assert.equal(await waiting(client), 2);
    during = await clientOf(app);
  })();
  assert.equal(during.state, "closed");
  await send.submit();
  assert.equal(await waiting(usual), 2);
  assert.equal(await clientOf(app), before);
});

test("a redirected App drops only its security options", async (t) => {
  const { app } = await setUp(t, { tlsCaFile: "/absent", sessionTimeoutMs: 7_000 });
  await withServer(async () => {
    await app.remote("send").submit();
    assert.equal((await clientOf(app)).sessionTimeoutMs, 7_000);
  })();
});

test("an App with hosts is not redirected", async (t) => {
  const { send, usual, waiting } = await setUp(t, { hosts });
  await withServer(() => send.submit())();
  assert.equal(await waiting(usual), 1);
});

test("the handlers of concurrent tests reach their own servers through one App", async (t) => {
  const { app, send, usual, waiting } = await setUp(t);
  let [arrivals, start] = [0, undefined];
  const bothRunning = new Promise((resolve) => (start = resolve));
  const run = (count, earlier) => {
    const shop = new App("/shop");
    const order = shop.task("order", async () => void (await send.submit()));
    return withApp(shop, async ({ client }) => {
      if (++arrivals === 2) start();
      await bothRunning;
      for (let index = 0; index < count; index++) await (await order.submit()).result();
      const own = await clientOf(app);
      await earlier;
      assert.deepEqual([own.state, await waiting(client)], ["connected", count]);
    })();
  };
  const first = run(1);
  await Promise.all([first, run(2, first)]);
  assert.equal(await waiting(usual), 0);
});
