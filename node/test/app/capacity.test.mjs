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
