// Tests of the outbox that need no database. `test/databases` has the others.
import assert from "node:assert/strict";
import { test } from "node:test";
import { withEager, withRecording } from "../../dist/testing.js";
import { App } from "../../index.mjs";
import { failing } from "../fixtures.mjs";

const unused = { query: () => assert.fail("no statement should run") };

function shop() {
  const [app, sent] = [new App("/shop"), []];
  app.outbox(unused, { dialect: "postgresql" });
  app.onSubmit((_, metadata) => void Object.assign(metadata, { request: "r-1" }));
  return { app, sent, send: app.task("send", async (id) => void sent.push(id)) };
}

test("the test modes record and run the jobs of submitIn", async () => {
  const { app, sent, send } = shop();
  await withRecording(app, async ({ jobs }) => {
    await send.options({ delayMs: 5 }).submitIn(unused, 1);
    const [{ name, args, metadata, options }] = jobs;
    assert.deepEqual([name, args, metadata, options.delayMs], ["send", [1], { request: "r-1" }, 5]);
  })();
  await withEager(app, () => send.submitIn(unused, 2))();
  assert.deepEqual(sent, [2]);
});

test("invalid arguments and options are rejected before any statement", async () => {
  const { send } = shop();
  const invalid = (message) => failing("INVALID_ARGUMENT", { message });
  await assert.rejects(send.submitIn(1), invalid(/client must be a database client/));
  await assert.rejects(send.submitIn(unused, Number.NaN), invalid(/NaN/));
  await assert.rejects(send.submitIn(unused, "x".repeat(1e6)), invalid(/"send".* is 1000000/));
  await assert.rejects(send.options({ replace: true }).submitIn(unused, 1), invalid(/needs a key/));
  const aborted = send.options({ signal: AbortSignal.abort() });
  await assert.rejects(aborted.submitIn(unused, 1), failing("CANCELLED"));
});

test("submitIn rejects a pool, also in the test modes", async () => {
  const { app, sent, send } = shop();
  const pool = { ...unused, idleCount: 0 };
  const error = failing("INVALID_ARGUMENT", { message: /pool\.connect\(\)/ });
  const check = () => assert.rejects(send.submitIn(pool, 1), error);
  await check();
  await withRecording(app, check)();
  await withEager(app, check)();
  assert.deepEqual(sent, []);
});

test("an outbox must be declared, with a valid table and dialect", async () => {
  const app = new App("/shop");
  const missing = failing("INVALID_STATE", { message: /call app\.outbox/ });
  await assert.rejects(app.remote("send").submitIn(unused), missing);
  await withRecording(app, () => assert.rejects(app.remote("send").submitIn(unused), missing))();
  assert.throws(() => app.outbox("postgres://"), /database must be a database client/);
  assert.throws(() => app.outbox(unused, { table: "a.b.c" }), failing("INVALID_ARGUMENT"));
  assert.throws(() => app.outbox(unused, { dialect: "oracle" }), /postgresql or sqlite/);
  assert.match(app.outbox(unused, { table: 'a"b' }).schema, /^CREATE TABLE IF NOT EXISTS "a""b"/);
  assert.throws(() => app.outbox(unused, { table: "other" }), /must have the same table/);
});
