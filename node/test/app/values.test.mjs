// Tests that a handler receives the value that was submitted, and that callers are protected.
import assert from "node:assert/strict";
import { test } from "node:test";
import { withEager, withRecording } from "../../dist/testing.js";
import { App, Client, LeaderElection, Server, TaskQueue } from "../../index.mjs";
import { extended } from "../extended.mjs";
import { connect, failing, hosts } from "../fixtures.mjs";

const HOUR_MS = 3_600_000;
let count = 0;

function newApp(t, options) {
  const app = new App(`/values-${process.pid}-${count++}`, { hosts, ...options });
  t.after(() => app.close({ graceMs: 0 }));
  return app;
}

const serializer = {
  Date: { matches: (it) => it instanceof Date, encode: Number, decode: (ms) => new Date(ms) },
  Map: { matches: (it) => it instanceof Map, encode: (it) => [...it], decode: (it) => new Map(it) },
  BigInt: { matches: (it) => typeof it === "bigint", encode: String, decode: BigInt },
};

const TEXTS = [
  "",
  "__proto__",
  "toJSON",
  "value",
  "$pinfold.type",
  '"\t:',
  "\ud800",
  "1".repeat(20),
];
const LEAVES = [null, true, 0, -0, 0.1, 2 ** 60, 1e300, 5n ** 40n, new Date(1), ...TEXTS];
const UNSUPPORTED = [NaN, Infinity, new Set(), () => {}, new Uint8Array(1), Array(1)];

/** Returns a nested value. `next(n)` returns a pseudo-random integer below `n`. */
function generate(next, depth) {
  const pick = (list) => list[next(list.length)];
  const many = (item) => Array.from({ length: next(4) }, item);
  const inner = () => generate(next, depth - 1);
  if (depth === 0) return next(30) === 0 ? pick(UNSUPPORTED) : pick(LEAVES);
  return pick([
    inner,
    () => many(inner),
    () => Object.fromEntries(many(() => [pick(TEXTS), inner()])),
    () => new Map(many(() => [inner(), inner()])),
  ])();
}

extended("a generated value arrives unchanged, or submit rejects it", async (t) => {
  const app = newApp(t, { serializer });
  const echo = app.task("echo", (value) => value);
  await app.worker();
  let state = 1;
  const next = (limit) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % limit;
  };
  const outcomes = Array.from({ length: 300 }, async () => {
    const value = generate(next, 3);
    const job = await echo
      .submit(value)
      .catch(({ codeName }) => assert.equal(codeName, "INVALID_ARGUMENT"));
    if (job) assert.deepEqual(await job.result(), value);
    return job;
  });
  const delivered = (await Promise.all(outcomes)).filter(Boolean).length;
  assert.ok(delivered > 150 && delivered < 300, `${delivered} of 300 values were delivered`);
});

test("an argument that JSON would truncate is rejected, but a result is stored", async (t) => {
  class Rows extends Array {}
  const app = newApp(t);
  const query = app.task("query", (_value) => Object.assign(Rows.of(1), { count: 1 }));
  await assert.rejects(query.submit({ [Symbol("or")]: 1 }), /the key Symbol\(or\)/);
  await assert.rejects(query.submit({ rows: Rows.of(1) }), /at \.rows is an instance of Rows/);
  await assert.rejects(query.submit(/a/.exec("a")), /an array with the property index/);
  await app.worker();
  assert.deepEqual(await (await query.submit(null)).result(), [1]);
});

test("submit calls each getter once", async (t) => {
  const app = newApp(t);
  let calls = 0;
  const counter = {
    get count() {
      return ++calls;
    },
  };
  const job = await app.remote("count").submit([counter, counter]);
  assert.deepEqual((await job.info()).args, [[{ count: 1 }, { count: 2 }]]);
});

test("an argument is stored as the text of JSON.stringify, whatever its keys", async (t) => {
  const app = newApp(t);
  const keys = [...TEXTS.filter((it) => it !== "$pinfold.type"), ...Array(300).keys()];
  const rows = keys.map((key) => ({ absent: undefined, [key]: [key, 1e21, {}], "": [] }));
  const value = [...rows, Object.assign(Object.create(null), ...rows)];
  const { id } = await app.remote("store").submit(value);
  const { data } = await (await connect(t)).get(`${app.root}/tasks/${id}`);
  assert.ok(data.toString().endsWith(JSON.stringify({ args: [value] })));
});

test("the marked scalars of Python have their plain form", async (t) => {
  const app = newApp(t);
  const price = { "$pinfold.type": "python.Decimal", value: "9.99" };
  const time = "2027-03-27T09:00:00+01:00";
  const at = { "$pinfold.type": "python.datetime", value: time, zone: "Europe/Berlin" };
  const queue = new TaskQueue(await connect(t), app.root);
  const id = await queue.submit(JSON.stringify({ args: [price, { at }] }), { name: "list" });
  assert.deepEqual((await app.job(id).info()).args, ["9.99", { at: time }]);

  app.task("list", (...values) => values);
  await app.worker();
  assert.deepEqual(await app.job(id).result(), ["9.99", { at: time }]);
});

test("options take a Date and fractions of a millisecond", async (t) => {
  const app = newApp(t);
  const task = app.task("task", () => 1, { schedule: { everyMs: HOUR_MS + 0.5 } });
  await app.worker();
  const later = await task.options({ notBeforeMs: new Date(Date.now() + HOUR_MS) }).submit();
  const soon = await task.options({ delayMs: 0.5, timeLimitMs: HOUR_MS / 7 }).submit();
  assert.equal(await soon.result({ timeoutMs: HOUR_MS / 7 }), 1);
  assert.match((await later.status()).waitsFor, /not due/);
  const { delayed, oldestWaitingMs } = await new TaskQueue(await connect(t), app.root).metrics();
  assert.deepEqual([delayed, oldestWaitingMs], [1n, -1n]);
  for (const name of ["notBeforeMs", "delayMs", "submitTimeoutMs"]) {
    assert.throws(
      () => task.options({ [name]: new Date(NaN) }),
      new RegExp(`options.${name} must`),
    );
  }
});

test("a task refuses the job of another task", async (t) => {
  const app = newApp(t);
  const [thumbnail, reset] = ["thumbnail", "reset"].map((name) => app.task(name, () => "link"));
  await app.worker();
  const [done, waiting] = [
    await reset.submit(),
    await reset.options({ delayMs: HOUR_MS }).submit(),
  ];
  await done.result();
  const refused = failing("NO_NODE", { message: /is not a job of task thumbnail/ });
  for (const method of ["result", "status", "progress", "cancel"]) {
    for (const { id } of [done, waiting])
      await assert.rejects(thumbnail.job(id)[method](), refused);
  }
  assert.equal((await reset.job(waiting.id).status()).state, "waiting");
});

test("timeouts hold while the server does not respond", async (t) => {
  const server = await Server.start();
  const ping = newApp(t, { hosts: server.address, submitTimeoutMs: 200 }).remote("ping");
  t.after(() => server.stop());
  const job = await ping.options({ submitTimeoutMs: 60_000 }).submit();
  await server.pauseLink();
  const uncertain = failing("TIMEOUT", { outcome: "maybe_applied" });
  await assert.rejects(ping.submit(), uncertain);
  await assert.rejects(ping.submitMany([[1], [2]]), uncertain);
  await assert.rejects(ping.job(job.id).result({ timeoutMs: 200 }), /no server responds/);
  await server.restoreLink();
});

test("a leader's signal aborts with isHeld, although the event loop was blocked", async (t) => {
  const server = await Server.start({ tickTimeMs: 100 });
  const client = await Client.connect(server.address, { sessionTimeoutMs: 1_000 });
  t.after(() => client.close().finally(() => server.stop()));
  const { signal } = await new LeaderElection(client, "/leader").campaign();
  let events = 0;
  signal.addEventListener("abort", () => events++);
  assert.equal(signal.aborted, false);
  await server.pauseLink();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_100);
  assert.throws(() => signal.throwIfAborted(), failing("CLAIM_LOST"));
  assert.deepEqual([signal.aborted, events], [true, 1]);
  server.restoreLink();
});

test("the test modes accept the same options as the servers", async (t) => {
  const app = newApp(t);
  const durations = [
    "delay",
    "notBefore",
    "heartbeat",
    "initialBackoff",
    "maxBackoff",
    "scheduleToStart",
  ];
  const valid = [
    { maxAttempts: 0, backoffFactor: 1, key: "k".repeat(250), needs: ["n".repeat(2048)] },
    { limitKey: "k".repeat(255), maxStarts: 1, periodMs: 366 * 24 * HOUR_MS },
    { key: "", limitKey: "", maxRunning: 0, maxStarts: 0, periodMs: 0, priority: -1 },
  ];
  const invalid = [
    ...durations.map((name) => ({ [`${name}Ms`]: -1 })),
    ...[0.5, Infinity, NaN].map((backoffFactor) => ({ backoffFactor })),
    { key: "k".repeat(251) },
    { needs: [""] },
    { needs: ["n".repeat(2049)] },
    { limitKey: "a" },
    { limitKey: "é".repeat(128), maxRunning: 1 },
    { maxStarts: 1 },
    { periodMs: 1 },
    { maxStarts: 1, periodMs: 367 * 24 * HOUR_MS },
  ];
  const check = async () => {
    const submit = async (options) => app.remote("send", options).submit();
    for (const options of valid) await submit(options);
    for (const options of invalid) {
      await assert.rejects(submit(options), failing("INVALID_ARGUMENT"), JSON.stringify(options));
    }
    await assert.rejects(submit({ maxStarts: 1 }), /cannot submit task "send"/);
    const aborted = app.remote("send").options({ signal: AbortSignal.abort() });
    await assert.rejects(aborted.submit(), failing("CANCELLED"));
  };
  await check();
  await withRecording(app, check)(t);
});

test("eager mode runs only the last call of a batch that replaces a key", async (t) => {
  const [app, seen] = [newApp(t), []];
  const save = app.task("save", (value) => seen.push(value), { key: "a", replace: true });
  await withEager(app, () => save.submitMany([[1], [2]]))(t);
  assert.deepEqual(seen, [2]);
});

test("a payload must be UTF-8, and may have a byte order mark", async (t) => {
  const app = newApp(t);
  app.task("echo", (value) => value);
  await app.worker();
  const queue = new TaskQueue(await connect(t), app.root);
  const submit = async (text, encoding) =>
    app.job(await queue.submit(Buffer.from(text, encoding), { name: "echo" })).result();
  const call = '{"args": ["Müller"]}';
  assert.equal(await submit(`\ufeff${call}`, "utf8"), "Müller");
  await assert.rejects(submit(call, "latin1"), /task "echo" is not UTF-8/);
  await assert.rejects(submit(`\ufeff${call}`, "utf16le"), /task "echo" is not UTF-8/);
});
