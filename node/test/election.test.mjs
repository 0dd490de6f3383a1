import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, LeaderElection, Server } from "../index.mjs";
import { connect, failing, room } from "./fixtures.mjs";

test("election: one leads, the next follows with a larger token", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/election`;
  const [first, second] = [new LeaderElection(one, path), new LeaderElection(two, path)];
  assert.equal(await second.leader(), null);
  const led = await first.campaign("one");
  assert.ok(led.isHeld);
  assert.equal(typeof led.token, "bigint");
  const leader = await second.leader();
  assert.equal(leader.data.toString(), "one");
  assert.equal(leader.token, led.token);

  const campaign = second.campaign("two");
  const lost = led.lost();
  await led.resign();
  assert.equal(typeof (await lost), "string");
  assert.equal(led.isHeld, false);
  assert.ok(led.signal.aborted);
  const next = await campaign;
  assert.ok(next.token > led.token);
  assert.equal((await second.leader()).data.toString(), "two");
  await next[Symbol.asyncDispose]();
  await led.resign();
});

test("election: closing the client ends its leadership and lets the next one lead", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/election`;
  const led = await new LeaderElection(one, path).campaign();
  const campaign = new LeaderElection(two, path).campaign();
  await one.close();
  assert.ok(led.signal.aborted);
  assert.ok((await campaign).isHeld);
});

test("election: who leads is told, and each change", async (t) => {
  const client = await connect(t);
  const election = new LeaderElection(client, `${await room(client)}/election`);
  const leaders = await election.observe();
  assert.equal((await leaders.next()).value.token, 0n);
  const led = await election.campaign("me");
  const { value } = await leaders.next();
  assert.equal(value.data.toString(), "me");
  assert.equal(value.token, led.token);
  assert.equal((await election.candidates())[0].token, led.token);
  await led.resign();
  assert.equal((await leaders.next()).value.token, 0n);
  await leaders.close();
  assert.ok((await leaders.next()).done);
});

test("election: leads again after each term", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const election = new LeaderElection(one, `${await room(one)}/election`);
  const tokens = [];
  for await (const term of election.terms("me")) {
    tokens.push(term.token);
    if (tokens.length === 1) {
      await two.delete(term.path);
      await term.lost();
    }
    // The second is still held when the third is asked for.
    if (tokens.length === 3) break;
  }
  assert.ok(tokens[0] < tokens[1] && tokens[1] < tokens[2]);
  assert.equal(await election.leader(), null);
  const abort = new AbortController();
  const held = await election.campaign();
  const waiting = election.terms("too", { signal: abort.signal }).next();
  while ((await election.candidates()).length < 2);
  abort.abort();
  await assert.rejects(waiting, failing("CANCELLED"));
  await held.resign();
});

test("election: a term on a session of its own", async (t) => {
  let server = await Server.start({ tickTimeMs: 250 });
  t.after(() => server.stop());
  const { address } = server;
  const client = await Client.connect(address, { sessionTimeoutMs: 500 });
  t.after(() => client.close());
  let terms = 0;
  for await (const term of new LeaderElection(client, "/election").terms()) {
    terms += 1;
    if (terms === 1) {
      await server.stop();
      // It knows no session of before.
      server = await Server.start({ listen: address, tickTimeMs: 250 });
      await term.lost();
      continue;
    }
    assert.equal(client.state, "expired");
    await term.write([{ op: "create", path: "/written" }]);
    break;
  }
  const other = await Client.connect(address);
  assert.notEqual(await other.exists("/written"), null);
  await other.close();
});

test("election: the lead goes to the highest priority", async (t) => {
  const [one, two] = [await connect(t), await connect(t)];
  const path = `${await room(one)}/election`;
  const election = (priority) => new LeaderElection(two, path, { priority });
  const term = await new LeaderElection(one, path, { priority: 1 }).campaign();
  const order = [];
  const lead = async (priority) => {
    const won = await election(priority).campaign();
    order.push(priority);
    await won.resign();
  };
  const low = lead(1);
  while ((await election(1).candidates()).length < 2);
  const high = lead(9);
  while ((await election(1).candidates()).length < 3);
  await term.resign();
  await Promise.all([low, high]);
  assert.deepEqual(order, [9, 1]);
  await assert.rejects(election(1000).campaign(), failing("INVALID_ARGUMENT"));
});
