// Tests `LeaderElection.run`, and loops over `terms()` whose leaders write.
import assert from "node:assert/strict";
import { on, once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { Client, LeaderElection, Lock, READ_ACL, Server } from "../../index.mjs";
import { connect, failing, hosts, room, run } from "../fixtures.mjs";

const write = (term, path = "/") => term.write([{ op: "set", path, data: "written" }]);

async function candidate(t) {
  const client = await connect(t);
  const path = await room(client);
  return { client, path, election: new LeaderElection(client, `${path}/election`) };
}

/** Returns a candidate on a server of its own, for tests that inject faults. */
async function isolatedCandidate(t, options) {
  const server = await Server.start();
  const client = await Client.connect(server.address, options);
  t.after(() => client.close().then(() => server.stop()));
  return { server, client, election: new LeaderElection(client, "/election") };
}

test("run resigns and passes on the outcome of its work", async (t) => {
  const { election, path } = await candidate(t);
  assert.equal(`${(await election.run(() => election.leader(), { data: "me" })).data}`, "me");
  assert.deepEqual(await election.candidates(), []);
  await assert.rejects(
    election.run((term) => write(term, `${path}/absent`)),
    failing("NO_NODE"),
  );
  assert.deepEqual(await election.candidates(), []);
  assert.equal(await election.run((term) => term.resign().then(() => "resigned")), "resigned");
});

test("run absorbs the errors of a loss, and no others", async (t) => {
  const afterLoss = async (react) => {
    const { client, election } = await candidate(t);
    let count = 0;
    return election.run(async (term) => {
      if (++count === 1) await client.delete(term.path).then(() => react(term));
      return count;
    });
  };
  const reactions = [
    (term) => term.lost(),
    (term) => write(term),
    (term) => Promise.any([write(term), write(term)]),
    (term) => write(term).catch((cause) => Promise.reject(new Error("failed", { cause }))),
    // This has the shape of a `SuppressedError`, which Node 20 lacks.
    (term) => write(term).catch((error) => Promise.reject({ error, suppressed: error })),
    ({ signal }) => sleep(3_600_000, null, { signal }),
  ];
  assert.deepEqual(await Promise.all(reactions.map(afterLoss)), [2, 2, 2, 2, 2, 2]);
  await assert.rejects(
    afterLoss((term) => term.lost().then(() => JSON.parse(""))),
    SyntaxError,
  );
});

test("run and terms survive a connection that is lost during a write", async (t) => {
  const { server, election } = await isolatedCandidate(t, { renewSession: true });
  let count = 0;
  const work = async (term) => {
    if (++count % 2 === 0) return count;
    await server.pauseLink();
    const cut = sleep(100).then(() => server.cutLink());
    return write(term).finally(() => cut.then(() => server.restoreLink()));
  };
  assert.equal(await election.run(work), 2);
  for await (const term of election.terms()) {
    if (await work(term).catch(() => assert.ok(term.signal.aborted))) break;
  }
  assert.equal(count, 4);
});

test("SIGTERM lets the leader finish its step before it resigns", async (t) => {
  const { path } = await candidate(t);
  const { ended } = run(
    `const [hosts, path] = process.argv.slice(1);
    const client = await Client.connect(hosts);
    const election = new LeaderElection(client, path);
    await election.run(async (term) => {
      process.kill(process.pid, "SIGTERM");
      await term.lost();
      await term.write([{ op: "set", path, data: "last" }]);
      console.log("finished", term.isHeld);
    }, { stopOnSignals: true });
    console.log(await election.leader(), process.listenerCount("SIGINT"));
    await client.close();`,
    hosts,
    path,
  );
  const stdout = "finished false\nnull 0\n";
  assert.deepEqual(await ended, { stdout, stderr: "", status: 0, signal: null });
});

test("only a signal that comes a second after the first ends the process", async (t) => {
  const { path } = await candidate(t);
  const { ended } = run(
    `const [hosts, path] = process.argv.slice(1);
    await new LeaderElection(await Client.connect(hosts), path).run(async (term) => {
      process.kill(process.pid, "SIGTERM");
      await term.lost();
      process.kill(process.pid, "SIGTERM");
      console.log("alive");
      await new Promise(() => setInterval(() => process.kill(process.pid, "SIGTERM"), 100));
    }, { stopOnSignals: true });`,
    hosts,
    path,
  );
  assert.deepEqual(await ended, { stdout: "alive\n", stderr: "", status: null, signal: "SIGTERM" });
});

test("aborted I/O is absorbed only after a loss", async (t) => {
  const { client, election } = await candidate(t);
  const leads = [];
  const work = async (term) => {
    if (leads.length === 0) await Promise.all([client.delete(term.path), term.lost()]);
    leads.push(election.isLeader);
    throw Object.assign(new Error("aborted"), { code: "ECONNRESET" });
  };
  await assert.rejects(election.run(work), { code: "ECONNRESET" });
  assert.deepEqual([...leads, election.isLeader], [false, true, false]);
});

test("a timeout on a silent connection ends only the term", async (t) => {
  const { server, election } = await isolatedCandidate(t, { renewSession: true });
  let count = 0;
  const work = async (term) => {
    if (++count > 1) return count;
    await server.pauseLink();
    term.lost().then(() => server.restoreLink());
    const limit = AbortSignal.timeout(1500);
    await Promise.race([write(term), once(limit, "abort")]);
    limit.throwIfAborted();
  };
  assert.equal(await election.run(work), 2);
});

test("a stop absorbs a cancellation, but not a rejected write", async (t) => {
  const { client, election, path } = await candidate(t);
  const afterStop = (react) => {
    const stop = new AbortController();
    const work = (term) => {
      stop.abort();
      return react(term);
    };
    return election.run(work, { signal: stop.signal });
  };
  await afterStop(({ signal }) => signal.throwIfAborted());
  await afterStop(({ signal }) => new Lock(client, `${path}/lock`).acquire({ signal }));
  await assert.rejects(
    afterStop((term) => write(term, `${path}/absent`)),
    failing("NO_NODE"),
  );
});

test("a waiting run ends when its signal aborts or its client closes", async (t) => {
  const { election, path } = await candidate(t);
  await election.campaign();
  const [other, stop] = [await connect(t), new AbortController()];
  const running = [
    election.run(assert.fail, { signal: stop.signal }),
    new LeaderElection(other, `${path}/election`).run(assert.fail),
  ];
  while ((await election.candidates()).length < 3);
  stop.abort();
  await other.close();
  assert.deepEqual(await Promise.all(running), [undefined, undefined]);
  while ((await election.candidates()).length > 1);
  assert.equal(await election.run(assert.fail, { signal: stop.signal }), undefined);
});

test("aborting terms notifies the current term before it is resigned", async (t) => {
  const { election } = await candidate(t);
  const stop = new AbortController();
  const terms = election.terms("", { signal: stop.signal });
  const { value: term } = await terms.next();
  stop.abort();
  assert.ok(term.signal.aborted);
  assert.equal((await election.leader()).token, term.token);
  await assert.rejects(terms.next(), failing("CANCELLED"));
  assert.equal(await election.leader(), null);
});

test("with an expired client, run rejects and terms warns", async (t) => {
  const { server, client, election } = await isolatedCandidate(t);
  const work = t.mock.fn((term) => server.expireSession(client.sessionId).then(() => term.lost()));
  await assert.rejects(election.run(work), failing("SESSION_EXPIRED", { message: /renewSession/ }));
  assert.equal(work.mock.callCount(), 1);
  const warnings = on(process, "warning");
  await election.terms().next();
  for await (const [{ message }] of warnings) if (/renew_?session/i.test(message)) break;
});

test("run rejects what it cannot do", async (t) => {
  const { client, election, path } = await candidate(t);
  await assert.rejects(election.run("me"), failing("INVALID_ARGUMENT"));
  await assert.rejects(election.run(assert.fail, { stopOnSignal: 1 }), failing("INVALID_ARGUMENT"));
  await client.setAcl(path, READ_ACL);
  await assert.rejects(election.run(assert.fail), failing("NO_AUTH"));
  const code = `const [module, hosts] = require("node:worker_threads").workerData;
    import(module).then(({ Client, LeaderElection }) =>
      new LeaderElection(Client.open(hosts), "/election").run(() => {}, { stopOnSignals: true }));`;
  const workerData = [new URL("../../index.mjs", import.meta.url).href, hosts];
  const [error] = await once(new Worker(code, { eval: true, workerData }), "error");
  assert.match(error.message, /main thread/);
});

test("only work that outlives its loss is logged", async (t) => {
  const { client, election, path } = await candidate(t);
  const records = on(client, "log");
  const acquire = (name) => new Lock(client, `${path}/${name}`).acquire();
  const [left, unscoped, scoped] = await Promise.all(["left", "unscoped", "scoped"].map(acquire));
  // `await using` starts by reading this method. Node 20 lacks the syntax.
  const [leave] = [left, scoped].map((hold) => hold[Symbol.asyncDispose]);
  const stop = new AbortController();
  const work = async (term) => {
    for (const hold of [left, unscoped, scoped, term]) {
      await Promise.all([client.delete(hold.path), hold.lost()]);
      if (hold === left) await leave();
    }
    const expected = [
      `still running.*${scoped.path}`,
      `still running.*${term.path}`,
      `released.*${unscoped.path}`,
    ];
    for await (const [{ level, message }] of records) {
      if (level !== "error" || !message.includes(path)) continue;
      assert.match(message, new RegExp(expected.shift()));
      if (expected.length === 1) {
        // A timer can fire slightly early.
        await sleep(100);
        await assert.rejects(unscoped.release(), failing("CLAIM_LOST"));
      }
      if (expected.length === 0) return stop.abort();
    }
  };
  await election.run(work, { signal: stop.signal });
});

test("a single attempt acquires a free lock, and can time out", async (t) => {
  const { server, client } = await isolatedCandidate(t);
  const lock = new Lock(client, "/lock");
  await server.delayLink(5);
  const hold = await lock.acquire({ timeoutMs: 0 });
  await assert.rejects(lock.acquire({ timeoutMs: 0 }), failing("TIMEOUT"));
  assert.equal(await lock.tryAcquire({ timeoutMs: 3_600_000 }), null);
  await hold.release();
  await server.pauseLink();
  await assert.rejects(lock.tryAcquire({ timeoutMs: 50 }), failing("TIMEOUT"));
  await server.restoreLink();
  assert.ok((await lock.acquire()).isHeld);
});

test("an application can keep its own isLeader flag", async (t) => {
  class Elector extends LeaderElection {
    constructor(client, path) {
      super(client, path);
      this.isLeader = false;
    }
  }
  const { client, path, election } = await candidate(t);
  const elector = new Elector(client, path);
  assert.equal(await elector.run(() => elector.isLeader), false);
  elector.isLeader = true;
  assert.deepEqual([{ ...elector }, election.isLeader], [{ isLeader: true }, false]);
});
