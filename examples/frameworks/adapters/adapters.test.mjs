// Commits and rolls back a job through each adapter, and relays it through the same one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { PrismaPg } from "@prisma/adapter-pg";
import knex from "knex";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import { App, Server } from "pinfold";
import postgres from "postgres";
import { fromKnex, fromKysely, fromPostgres, fromPrisma } from "./adapters.mjs";
import prisma from "./prisma-client/index.js";

/** Each function returns the adapter, the client, how to run a transaction and how to close. */
const LIBRARIES = {
  prisma() {
    const db = new prisma.PrismaClient({ adapter: new PrismaPg({}) });
    return [fromPrisma, db, (work) => db.$transaction(work), () => db.$disconnect()];
  },
  knex() {
    const db = knex({ client: "pg", connection: { user: process.env.PGUSER } });
    return [fromKnex, db, (work) => db.transaction(work), () => db.destroy()];
  },
  kysely() {
    const db = new Kysely({ dialect: new PostgresDialect({ pool: new pg.Pool() }) });
    return [fromKysely, db, (work) => db.transaction().execute(work), () => db.destroy()];
  },
  postgres() {
    const db = postgres();
    return [fromPostgres, db, (work) => db.begin(work), () => db.end()];
  },
};

for (const [name, open] of Object.entries(LIBRARIES)) {
  test(`the pool of ${name} is not taken for a transaction`, async (t) => {
    const [adapt, db, , close] = open();
    t.after(() => close());
    assert.throws(() => adapt(db), /expected a transaction/);
  });

  test(`a commit in ${name} gives one job, and a rollback none`, async (t) => {
    const [[adapt, db, transaction, close], server] = [open(), await Server.start()];
    const app = new App("/shop", { hosts: server.address });
    t.after(async () => {
      await app.close();
      await Promise.all([close(), server.stop()]);
    });
    await app.outbox(adapt(db, { isPool: true }), { table: `${name}_outbox` }).createTable();
    let send;
    const sent = new Promise((resolve) => {
      send = app.task("send", (text) => resolve(text), { key: (text) => text });
    });
    await app.worker();
    const failing = async (tx) => {
      await send.submitIn(adapt(tx), "rolled back");
      throw new Error("out of stock");
    };
    await assert.rejects(transaction(failing), /out of stock/);
    await transaction((tx) => send.submitIn(adapt(tx), "committed? $1"));
    assert.equal(await sent, "committed? $1");
    assert.equal((await app.jobs()).length, 1);
  });
}
