import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { withApp } from "pinfold/testing";
import { app, outbox, placeOrder, pool } from "./orders.mjs";

await pool.query("CREATE TABLE orders (id integer PRIMARY KEY, email text NOT NULL)");
await outbox.createTable();
after(() => pool.end());

test(
  "only an order that commits gets a receipt",
  withApp(app, async () => {
    await placeOrder(1, "a@example.com");
    await assert.rejects(placeOrder(1, "duplicate@example.com"));
    while ((await outbox.stats()).rows > 0) await setTimeout(10);
    assert.equal((await app.jobs()).length, 1);
  }),
);
