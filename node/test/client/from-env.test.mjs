// Tests of `Client.fromEnv`, and of the fixture that redirects it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { withServer } from "../../dist/testing.js";
import { App, Client, Lock } from "../../index.mjs";
import { connect, failing, hosts, room } from "../fixtures.mjs";

/** Sets environment variables until the test ends. */
function setVariables(t, variables) {
  Object.assign(process.env, variables);
  t.after(() => {
    for (const name of Object.keys(variables)) delete process.env[name];
  });
}

async function fromEnv(t, options) {
  const client = await Client.fromEnv(options);
  t.after(() => client.close());
  return client;
}

test("the variables protect the znodes of a lock", async (t) => {
  setVariables(t, {
    PINFOLD_HOSTS: hosts,
    PINFOLD_AUTH: "digest:shop:secret",
    PINFOLD_DEFAULT_ACL: "auth::cdrwa",
  });
  // `connect` reads no variable.
  const stranger = await connect(t);
  const hold = await new Lock(await fromEnv(t), `${await room(stranger)}/lock`).acquire();
  await assert.rejects(stranger.get(hold.path), failing("NO_AUTH"));
});

test("options override the variables, and bad input is named", async (t) => {
  setVariables(t, { PINFOLD_WORK_HOSTS: "@/nonexistent", PINFOLD_AUTH: "malformed" });
  await assert.rejects(Client.fromEnv({ hosts }), /PINFOLD_AUTH/);
  await assert.rejects(Client.fromEnv({ sessionTimeout: 1 }), /sessionTimeout/);
  const client = await fromEnv(t, { hosts, auth: [] });
  assert.ok(await client.exists("/"));
});

test("null leaves an option to its variable", async (t) => {
  setVariables(t, { PINFOLD_HOSTS: hosts, PINFOLD_TLS_CA: "/nonexistent/ca.pem" });
  await assert.rejects(fromEnv(t, { tlsCaFile: null }), /nonexistent\/ca\.pem/);

  await assert.rejects(async () => {
    const app = new App("/unused", { tlsCaFile: null });
    t.after(() => app.close());
    await app.remote("add").submit();
  }, /nonexistent\/ca\.pem/);
});

test("a key that is given instead of its path is not quoted", async (t) => {
  setVariables(t, { PINFOLD_TLS_CERT: "-----BEGIN PRIVATE KEY-----\nhunter2\n" });
  const isHidden = ({ message }) => message.includes("not a path") && !message.includes("hunter2");
  await assert.rejects(Client.fromEnv(), isHidden);
  await assert.rejects(new App("/shop").remote("add").submit(), isHidden);
});

test("the fixture redirects a renewing client until the test ends", async (t) => {
  setVariables(t, { PINFOLD_HOSTS: hosts });
  const inFixture = withServer(async ({ server, client: witness }) => {
    const client = await Client.fromEnv({ tlsCaFile: "/nonexistent", sessionTimeoutMs: 7_000 });
    assert.equal(client.sessionTimeoutMs, 7_000);

    const states = client.states();
    await server.expireSession(client.sessionId);
    for await (const state of states) if (state === "expired") break;
    await client.create("/redirected");
    await client.close();
    assert.ok(await witness.exists("/redirected"));
  });
  await inFixture();
  assert.equal(await (await fromEnv(t)).exists("/redirected"), null);
});

test("concurrent tests each get their own server", async () => {
  let arrivals = 0;
  let start;
  const bothRunning = new Promise((resolve) => (start = resolve));
  const body = async ({ client: witness }) => {
    if (++arrivals === 2) start();
    await bothRunning;
    const client = await Client.fromEnv();
    await client.create("/own").finally(() => client.close());
    assert.ok(await witness.exists("/own"));
  };
  await Promise.all([withServer(body)(), withServer(body)()]);
});
