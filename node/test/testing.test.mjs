// Tests of `withServer`, written as a user would test a service that runs on one host at a time.
import "./environment.mjs";
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { withServer } from "../dist/testing.js";
import { Client, LeaderElection } from "../index.mjs";

/** Simulates work that continues until `signal` aborts. */
const work = (signal) => sleep(60_000, "done", { signal });

test(
  "the work stops when leadership is lost",
  withServer(async ({ server, client }) => {
    const leadership = await new LeaderElection(client, "/service").campaign();
    const stopped = assert.rejects(work(leadership.signal), { name: "AbortError" });
    await server.expireSession(client.sessionId);
    await stopped;
  }),
);

/** Campaigns repeatedly, and emits an event when each term begins and ends. */
async function serve(client, host, events) {
  for await (const term of new LeaderElection(client, "/service").terms(host)) {
    events.emit("change", `${host} begins`);
    await term.lost();
    events.emit("change", `${host} stops`);
  }
}

test(
  "a partitioned host stops working before another host begins",
  withServer(
    async ({ server, client, connect }) => {
      const [events, changes] = [new EventEmitter(), []];
      events.on("change", (change) => changes.push(change));
      const begins = once(events, "change");
      void serve(client, "one", events);
      await begins;
      const other = await connect();
      void serve(other, "two", events);
      const election = new LeaderElection(other, "/service");
      while ((await election.candidates()).length < 2);
      await server.pauseLink(client.sessionId);
      while (changes.length < 3) await once(events, "change");
      assert.deepEqual(changes, ["one begins", "one stops", "two begins"]);
    },
    { server: { tickTimeMs: 250 }, client: { sessionTimeoutMs: 1_500 } },
  ),
);

const clients = [];
after(() => {
  for (const { state } of clients) assert.equal(state, "closed");
});

test(
  "a session survives injected link faults, a clock step and a crash",
  withServer(async ({ server, client, connect }) => {
    clients.push(client, await connect({ sessionTimeoutMs: 5_000 }));
    assert.ok(client instanceof Client);
    assert.equal(clients[1].sessionTimeoutMs, 5_000);
    const { sessionId } = client;
    const state = async (wanted) => {
      while (client.state !== wanted) await once(client, "state");
    };
    await server.cutLink(sessionId);
    await state("suspended");
    await server.restoreLink(sessionId);
    await state("connected");
    await server.delayLink(1);
    await server.stepClock(86_400_000);
    const { stat } = await client.create("/tomorrow");
    assert.ok(stat.created - Date.now() > 80_000_000);
    await server.crash();
    await state("suspended");
    await server.restart();
    await state("connected");
    assert.equal(client.sessionId, sessionId);
    assert.notEqual(await client.exists("/tomorrow"), null);
  }),
);

test(
  "invalid fault injection calls are rejected",
  withServer(async ({ server }) => {
    const rejected = { codeName: "INVALID_ARGUMENT" };
    await assert.rejects(server.delayLink(-1), rejected);
    await assert.rejects(server.stepClock(Number.NaN), rejected);
    await assert.rejects(server.expireSession("me"), rejected);
    await assert.rejects(server.expireSession(5), { codeName: "SERVER" });
    await server.stop();
    await assert.rejects(server.restart(), { codeName: "SERVER" });
  }),
);
