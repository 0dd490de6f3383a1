// Tests of `maxWaiting`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { withServer } from "../../dist/testing.js";
import { App, TaskQueue } from "../../index.mjs";
import { failing } from "../fixtures.mjs";

test(
  "submit rejects while the backlog has reached maxWaiting",
  withServer(async ({ server, client }) => {
    const app = new App("/shop", { hosts: server.address, maxWaiting: 2 });
    try {
      const send = app.remote("send");
      const [first] = await send.submitMany([[1], [2]]);
      await assert.rejects(send.submit(3), failing("QUEUE_FULL"));
      await first.cancel();
      await send.submit(3);
      await send.options({ maxWaiting: 3 }).submit(4);
    } finally {
      await app.close();
    }
    const queue = new TaskQueue(client, "/shop", { maxWaiting: 3 });
    await assert.rejects(queue.submit("a"), failing("QUEUE_FULL"));
    await assert.rejects(queue.submitMany(["a"]), failing("QUEUE_FULL"));
    await queue.submit("a", { maxWaiting: 0 });
    assert.throws(() => new App("/shop", { maxWaiting: -1 }), /maxWaiting/);
  }),
);

test(
  "submitMany stores a whole batch or nothing",
  withServer(async ({ server }) => {
    const app = new App("/shop", { hosts: server.address, maxWaiting: 10 });
    try {
      const send = app.remote("send", { key: (user) => String(user).slice(0, 9) });
      const calls = Array.from({ length: 15 }, (_, user) => [user]);
      await assert.rejects(send.submitMany(calls), {
        codeName: "QUEUE_FULL",
        outcome: "not_applied",
      });
      await assert.rejects(send.submitMany([[1], ["x".repeat(1e6)]]), failing("INVALID_ARGUMENT"));
      await assert.rejects(send.submitMany([[1, "a"], [2], [1, "b"]]), failing("INVALID_ARGUMENT"));
      assert.equal((await app.counts()).waiting, 0);
      const [first, other, repeated] = await send.submitMany([[1, "a"], [2], [1, "a"]]);
      assert.deepEqual([repeated.id === first.id, other.id === first.id], [true, false]);
      assert.deepEqual((await first.info()).args, [1, "a"]);
      assert.deepEqual(await send.submitMany([]), []);
    } finally {
      await app.close();
    }
  }),
);
