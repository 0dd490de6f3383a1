// Tests of applications that are slow to read their partitions and leaders.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { LeaderElection, Partitioner } from "../../index.mjs";
import { connect, room } from "../fixtures.mjs";

/** The observer may still be reading the last changes when the application resumes. */
const MAX_STALE_LEADERS = 2;

/** Waits until the only item has a token above `after`, without reading events. */
async function heldToken(shards, after = 0n) {
  for (;;) {
    const [partition] = await shards.held();
    if (partition?.token > after) return partition.token;
    await sleep(10);
  }
}

/** Wins ten short terms, and then a long one with the data "last". */
async function leadInTurn(election) {
  for (let count = 0; count < 10; count++) {
    const term = await election.campaign();
    await election.leader();
    await term.resign();
  }
  await election.campaign("last");
}

test("calls of a lost partition do not affect its next ownership", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  const checkpoint = [{ op: "set", path, data: "checkpoint" }];
  const shards = await Partitioner.start(client, path, { id: "me", items: ["a"] });
  const first = (await shards.next()).value.token;
  await client.delete(`${path}/claims/a`);
  const second = await heldToken(shards, first);

  assert.equal((await shards.next()).value.kind, "partition_lost");
  await assert.rejects(shards.write("a", checkpoint), { codeName: "CLAIM_LOST" });
  await shards.release("a");
  assert.equal(await heldToken(shards), second);

  assert.equal((await shards.next()).value.token, second);
  await shards.write("a", checkpoint);
  await shards.release("a");
  assert.ok((await heldToken(shards)) > second);
});

test("a slow reader skips to the latest leader", async (t) => {
  const client = await connect(t);
  const election = new LeaderElection(client, `${await room(client)}/election`);
  const leaders = await election.observe();
  await leadInTurn(election);
  let stale = 0;
  while (`${(await leaders.next()).value.data}` !== "last") stale += 1;
  assert.ok(stale <= MAX_STALE_LEADERS, `${stale} stale leaders`);
});

test("a slow listener skips to the latest leader", async (t) => {
  const client = await connect(t);
  const election = new LeaderElection(client, `${await room(client)}/election`);
  const steps = new EventEmitter();
  const [called, resumed, done] = ["call", "resume", "last"].map((name) => once(steps, name));
  const listener = t.mock.fn(({ data }) => {
    steps.emit(`${data}` === "last" ? "last" : "call");
    return resumed;
  });
  await election.observe(listener);
  await called;
  await leadInTurn(election);
  steps.emit("resume");
  await done;
  assert.ok(listener.mock.callCount() <= 2 + MAX_STALE_LEADERS);
});
