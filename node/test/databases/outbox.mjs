// Tests of the outbox on real databases. `cargo x test frameworks` runs this file, with the drivers
// on NODE_PATH and with PostgreSQL's address in PGHOST.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { App, ensurePath, Server } from "../../index.mjs";
import { program, project } from "../app/project.mjs";
import { connect, failing, hosts } from "../fixtures.mjs";
import { until } from "../polling.mjs";

const require = createRequire(import.meta.url);
const [pg, Sqlite] = [require("pg"), require("better-sqlite3")];
const directory = project({});
let count = 0;

/** Each driver opens the relay's `database`, and a `client` for transactions. */
const DRIVERS = {
  async "node-postgres"() {
    const [database, client] = [new pg.Pool(), new pg.Client()];
    await client.connect();
    const sql = async (text) => (await client.query(text)).rows;
    return { database, client, sql, close: () => Promise.all([database.end(), client.end()]) };
  },
  async "better-sqlite3"() {
    const client = new Sqlite(":memory:");
    return { database: client, client, sql: wrap(client).query, close: () => client.close() };
  },
  async "a query method on a shared connection to SQLite"() {
    const sqlite = new Sqlite(":memory:");
    const client = wrap(sqlite);
    return { database: client, client, sql: client.query, close: () => sqlite.close() };
  },
  async "a query method on SQLite"() {
    const both = [0, 1].map(() => new Sqlite(join(directory, `${count}.db`)));
    both[0].pragma("journal_mode = WAL");
    for (const one of both) one.pragma("synchronous = OFF");
    for (const one of both) one.pragma("busy_timeout = 0");
    const [database, client] = both.map(wrap);
    return { database, client, sql: client.query, close: () => both.map((one) => one.close()) };
  },
};

function wrap(sqlite) {
  const query = async (text, parameters = []) => {
    const statement = sqlite.prepare(text);
    return statement.reader ? statement.all(parameters) : statement.run(parameters);
  };
  return { query };
}

/** Returns an App with an outbox, and a task `send` that no worker runs. */
async function shop(t, driver, options) {
  const [root, table] = [`/outbox-${process.pid}-${++count}`, `out'box ${process.pid} ${count}`];
  const [app, opened] = [new App(root, { hosts, ...options }), await DRIVERS[driver]()];
  t.after(() => app.close().then(opened.close));
  const outbox = app.outbox(opened.database, { table });
  await outbox.createTable();
  app.task("idle", () => {});
  const stored = async () => (await app.jobs({ limit: 1000 })).map((job) => job.args[0]);
  const waiting = (rows) => until(async () => (await outbox.stats()).rows === rows);
  return { ...opened, app, outbox, table, send: app.remote("send"), stored, waiting };
}

for (const driver of Object.keys(DRIVERS)) {
  describe(driver, () => {
    test("a commit gives one job, and a rollback none", async (t) => {
      const { app, client, sql, send, stored, waiting } = await shop(t, driver);
      await app.worker();
      await sql("BEGIN");
      await send.submitIn(client, "rolled back");
      // The relay polls several times while the row is uncommitted.
      await setTimeout(300);
      await sql("ROLLBACK");
      await sql("BEGIN");
      await sql("SAVEPOINT inner_part");
      await send.submitIn(client, "undone");
      await sql("ROLLBACK TO inner_part");
      await send.submitIn(client, "é😀\0'");
      await sql("COMMIT");
      await waiting(0);
      assert.deepEqual(await stored(), ["é😀\0'"]);
    });

    test("a missing table is reported with the remedy", async (t) => {
      const { client, sql, send, table } = await shop(t, driver);
      await sql(`DROP TABLE "${table}"`);
      const error = failing("INVALID_STATE", { message: /call outbox\.createTable\(\)/ });
      await assert.rejects(send.submitIn(client, 1), error);
    });

    test("an invalid row is kept with its error, and blocks no other", async (t) => {
      const { app, outbox, client, sql, table, send, stored, waiting } = await shop(t, driver);
      await send.submitIn(client, 1);
      await sql(`UPDATE "${table}" SET options = '{"priority":'`);
      await send.submitIn(client, app.job("t-0000000999").output);
      await send.submitIn(client, 3);
      assert.ok((await outbox.stats()).oldestAgeMs < 60_000);
      await app.worker();
      await waiting(0);
      assert.deepEqual(await outbox.stats(), { rows: 0, failed: 2, oldestAgeMs: null });
      const errors = await sql(`SELECT error FROM "${table}" ORDER BY seq`);
      assert.match(errors.map((it) => it.error).join(), /invalid options.*999 does not exist/);
      await sql(`UPDATE "${table}" SET options = '{}', error = NULL WHERE seq = 1`);
      await waiting(0);
      assert.deepEqual(await stored(), [3, 1]);
    });

    test("rows wait at maxWaiting, and only later rows with their key wait for them", async (t) => {
      const { app, client, sql, send, stored, waiting } = await shop(t, driver);
      const limited = send.options({ maxWaiting: 2 });
      await sql("BEGIN");
      for (let index = 0; index < 600; index++) await limited.submitIn(client, index);
      await limited.options({ key: "k", replace: true }).submitIn(client, "old");
      await send.options({ key: "k", replace: true }).submitIn(client, "new");
      await send.submitIn(client, "free");
      await sql("COMMIT");
      await app.worker();
      await waiting(600);
      assert.deepEqual(await stored(), [0, 1, "free"]);
    });
  });
}

describe("any database", () => {
  const open = (t, options) => shop(t, "node-postgres", options);

  test("a row that returns after its job has been deleted gives no second job", async (t) => {
    const { app, client, sql, table, waiting } = await open(t);
    const runs = [];
    const once = app.task("once", (id) => void runs.push(id), { keepResultMs: 1 });
    await once.submitIn(client, 1);
    await once.options({ key: "k" }).submitIn(client, 2);
    await once.options({ key: "k" }).submitIn(client, 3);
    await sql(`CREATE TEMPORARY TABLE backup AS SELECT * FROM "${table}"`);
    await app.worker();
    await until(async () => runs.length === 2 && (await app.jobs()).length === 0);
    await sql(`INSERT INTO "${table}" SELECT * FROM backup`);
    await waiting(0);
    assert.deepEqual([runs.sort(), await app.jobs()], [[1, 2], []]);
  });

  test("a row that commits after later ones is relayed", async (t) => {
    const { app, database, client, sql, send, stored, waiting } = await open(t);
    await app.worker();
    await sql("BEGIN");
    await send.submitIn(client, "first");
    const other = await database.connect();
    await send.submitIn(other, "second");
    other.release();
    await waiting(0);
    await sql("COMMIT");
    await waiting(0);
    assert.deepEqual(await stored(), ["second", "first"]);
  });

  test("a relay on the application's own connection ignores its open transaction", async (t) => {
    const { app, client, sql, table, send, stored } = await open(t);
    const other = new App(app.root, { hosts });
    other.outbox(client, { table });
    other.task("idle", () => {});
    await other.worker();
    await sql("BEGIN");
    await send.submitIn(client, 1);
    await setTimeout(500);
    await sql("ROLLBACK");
    await other.close();
    assert.deepEqual(await stored(), []);
  });

  test("keys, outputs, onFailure and hooks work as for any job", async (t) => {
    const { app, client, send, waiting } = await open(t);
    const [seen, hooked] = [[], []];
    app.onSubmit((name, metadata) => void Object.assign(metadata, { n: `${hooked.push(name)}` }));
    const note = app.task("note", (value) => void seen.push(value.reason ?? value));
    const fail = app.task("fail", () => assert.fail("no"), { maxAttempts: 1, onFailure: note });
    const input = await app.task("seven", () => 7).submit();
    await note.submitIn(client, input.output);
    await fail.submitIn(client);
    const debounced = send.options({ key: "k", replace: true, delayMs: 3_600_000 });
    for (let index = 0; index < 70; index++) await debounced.submitIn(client, index);
    await app.worker();
    await waiting(0);
    await until(() => seen.length === 2);
    assert.match(seen.sort().join(), /^7,.*no/);
    const jobs = (await app.jobs({ task: "send" })).map((it) => [it.state, it.args, it.metadata]);
    assert.deepEqual([jobs, hooked.length], [[["delayed", [69], { n: "73" }]], 73]);
  });

  test("two Apps share a table, and one App has two databases", async (t) => {
    const { app, database, client, table, send, stored, waiting } = await open(t);
    const [other, sqlite] = [new App(`${app.root}-other`, { hosts }), new Sqlite(":memory:")];
    const theirs = other.outbox(database, { table });
    await app.outbox(sqlite, { table }).createTable();
    await other.remote("send").submitIn(client, "theirs");
    await send.submitIn(client, "a");
    await send.submitIn(sqlite, "b");
    await app.worker();
    await waiting(0);
    await until(async () => (await stored()).length === 2);
    assert.deepEqual([(await stored()).sort(), (await theirs.stats()).rows], [["a", "b"], 1]);
  });

  test("a standby takes over from a leader that cannot reach the database", async (t) => {
    const { app, client, table, send, stored, waiting } = await open(t);
    const [cutOff, reader] = [new App(app.root, { hosts }), await connect(t)];
    t.after(() => cutOff.close());
    cutOff.outbox({ query: () => new Promise(() => {}) }, { table });
    cutOff.task("idle", () => {});
    await cutOff.worker();
    const relays = `${app.root}/outbox/relays`;
    await until(async () => (await reader.getAllChildrenNumber(relays).catch(() => 0)) === 2);
    await app.worker();
    await send.submitIn(client, 1);
    await waiting(0);
    assert.deepEqual(await stored(), [1]);
  });

  test("a relay replaces a connection that hangs, even in a pool of one", async (t) => {
    const { app, client, table, send, waiting } = await open(t);
    const [other, pool] = [new App(app.root, { hosts }), new pg.Pool({ max: 1 })];
    const { pid } = (await pool.query("SELECT pg_backend_pid() AS pid")).rows[0];
    process.kill(pid, "SIGSTOP");
    t.after(() => process.kill(pid, "SIGCONT") && other.close().then(() => pool.end()));
    other.outbox(pool, { table });
    other.task("idle", () => {});
    await other.worker();
    await send.submitIn(client, 1);
    await waiting(0);
  });

  test("a worker relays an outbox that a lifespan declares", async (t) => {
    const { app, database, client, table, send, waiting } = await open(t);
    const other = new App(app.root, { hosts });
    other.lifespan(() => void other.outbox(database, { table }));
    other.task("idle", () => {});
    await send.submitIn(client, 1);
    await other.worker();
    await waiting(0).finally(() => other.close());
  });

  test("several processes can create the table at once", async (t) => {
    const { outbox, sql, table } = await open(t);
    for (let round = 0; round < 5; round++) {
      await sql(`DROP TABLE "${table}"`);
      await Promise.all([0, 1, 2, 3].map(() => outbox.createTable()));
    }
    assert.equal((await outbox.stats()).rows, 0);
  });

  test("a pool is rejected, but its client is not", async (t) => {
    const { outbox, database, send } = await open(t);
    await assert.rejects(send.submitIn(database, 1), failing("INVALID_ARGUMENT"));
    const client = await database.connect();
    await send.submitIn(client, 2).finally(() => client.release());
    assert.equal((await outbox.stats()).rows, 1);
  });

  test("rows that exceed a quota wait, and smaller ones pass them", async (t) => {
    const server = await Server.start({ properties: { enforceQuota: "true" } });
    const { app, client, send, stored, waiting } = await open(t, { hosts: server.address });
    t.after(() => server.stop());
    const quota = `/zookeeper/quota${app.root}/zookeeper_`;
    const setLimit = (bytes) =>
      app.connection.use(async (admin) => {
        for (const path of [app.root, `${quota}limits`]) await ensurePath(admin, path);
        await admin.set(`${quota}limits`, `count=-1,bytes=-1=;byteHardLimit=${bytes}`);
        await ensurePath(admin, `${quota}stats`);
      });
    await setLimit(100_000);
    for (let index = 0; index < 3; index++) await send.submitIn(client, "x".repeat(200_000));
    await send.submitIn(client, "small");
    await app.worker();
    await waiting(3);
    assert.deepEqual(await stored(), ["small"]);
    await setLimit(10_000_000);
    await waiting(0);
  });

  test("an error in a synchronous transaction rolls it back", async (t) => {
    const { outbox, client, send } = await shop(t, "better-sqlite3");
    const submitAll = client.transaction((values) => values.map((it) => send.submitIn(client, it)));
    assert.throws(() => submitAll([1, Number.NaN]), failing("INVALID_ARGUMENT"));
    submitAll([1, 2]);
    assert.equal((await outbox.stats()).rows, 2);
  });

  test("pinfold work counts rows in an outage, and relays past a blocked child", async (t) => {
    const [port, http] = [await freePort(), await freePort()];
    const address = `127.0.0.1:${port}`;
    const { app, client, table, waiting } = await open(t, { hosts: address });
    const cwd = project({
      "tasks.js": `
        const app = new (require("pinfold").App)("${app.root}");
        app.outbox(new (require("pg").Pool)(), { table: "${table}" });
        app.task("block", () => { for (;;); }, { exclusive: true });
        app.task("exit", () => process.kill(process.pid, "SIGKILL"));`,
    });
    const args = ["work", "tasks.js", "-p", "3", "--grace", "0s", "--http", `127.0.0.1:${http}`];
    const env = { ...process.env, PINFOLD_HOSTS: address, PINFOLD_LOG: "off" };
    await app.remote("block").submitIn(client);
    const worker = spawn(program, args, { cwd, env, stdio: "inherit" });
    t.after(() => worker.kill("SIGKILL") && once(worker, "exit"));
    const metrics = () => fetch(`http://127.0.0.1:${http}/metrics`).then((it) => it.text(), String);
    await until(async () => /^pinfold_outbox_rows\{.*\} 1$/m.test(await metrics()));
    assert.match(await metrics(), /^pinfold_outbox_oldest_age_seconds\{queue=.*\} \d+\.\d+$/m);
    assert.match(await metrics(), /^pinfold_outbox_up\{.*\} 1$/m);
    assert.match(await metrics(), /^pinfold_outbox_failed_rows\{.*\} 0$/m);
    const server = await Server.start({ listen: address });
    t.after(() => server.stop());
    await until(async () => (await app.counts()).running === 1);
    for (const name of ["block", "exit", "send"]) {
      await app.remote(name, { maxAttempts: 1 }).submitIn(client);
      await waiting(0);
    }
    assert.equal((await app.jobs()).length, 4);
  });
});

/** Each library opens its `pool`, and passes `work` the client of a `transaction`. */
const LIBRARIES = {
  async TypeORM() {
    const { DataSource } = require("typeorm");
    const pool = await new DataSource({ type: "postgres" }).initialize();
    return { pool, transaction: (work) => pool.transaction(work), close: () => pool.destroy() };
  },
  async "pg-promise"() {
    const pool = require("pg-promise")()({});
    return { pool, transaction: (work) => pool.tx(work), close: () => pool.$pool.end() };
  },
  async "typeorm-transactional"() {
    const library = require("typeorm-transactional");
    library.initializeTransactionalContext({ storageDriver: library.StorageDriver.AUTO });
    const { pool, close } = await LIBRARIES.TypeORM();
    library.addTransactionalDataSource(pool);
    // The pool itself joins the transaction of its caller.
    return { pool, transaction: (work) => library.runInTransaction(() => work(pool)), close };
  },
};

for (const [name, open] of Object.entries(LIBRARIES)) {
  test(`with ${name}, only a committed transaction gives a job`, async (t) => {
    const [app, { pool, transaction, close }] = [new App("/shop", { hosts }), await open()];
    t.after(() => app.close().then(close));
    const outbox = app.outbox(pool, { table: `public.out"box ${process.pid} ${++count}` });
    const send = app.remote("send");
    const missing = failing("INVALID_STATE", { message: /call outbox\.createTable\(\)/ });
    await assert.rejects(
      transaction((client) => send.submitIn(client, "early")),
      missing,
    );
    await outbox.createTable();

    const refusal = failing("INVALID_ARGUMENT", { message: /cannot use a pool/ });
    await assert.rejects(send.submitIn(pool, "outside"), refusal);
    const fail = async (client) => {
      await send.submitIn(client, "rolled back");
      throw new Error("out of stock");
    };
    await assert.rejects(transaction(fail), /out of stock/);
    assert.equal((await outbox.stats()).rows, 0);
    await transaction((client) => send.submitIn(client, "committed"));
    assert.equal((await outbox.stats()).rows, 1);
  });
}

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}
