// Tests that cancel calls at random moments, and a short leak check. For longer runs, set
// PINFOLD_CANCELS=10000 or run `long/resources.mjs` directly.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Lock, LockingQueue, Queue } from "../index.mjs";
import { extended } from "./extended.mjs";
import { connect, hosts, room } from "./fixtures.mjs";

const COUNT = Number(process.env.PINFOLD_CANCELS ?? 60);
/** The number of concurrent calls. */
const CONCURRENCY = 25;
/** The longest session timeout allowed, so that a busy machine does not expire the session. */
const SESSION = { sessionTimeoutMs: 40_000 };

/**
 * Makes `COUNT` calls and tries to cancel half of them, each after a random number of event loop
 * iterations. Resolves to the results of the calls that succeeded.
 */
async function cancelRandomly(call) {
  const results = [];
  let remaining = COUNT;
  let cancelled = 0;
  const caller = async () => {
    while (remaining > 0) {
      remaining -= 1;
      const abort = new AbortController();
      const { signal } = abort;
      let settled = false;
      const outcome = call(signal).then(
        (value) => results.push(value),
        (error) => {
          assert.equal(error.codeName, "CANCELLED");
          assert.equal(error.cause, signal.reason);
          cancelled += 1;
        },
      );
      const done = outcome.finally(() => (settled = true));
      if (Math.random() < 0.5) await done;
      else for (let turns = Math.random() * 50; turns > 0; turns -= 1) await turn();
      // A settled call must remove its abort listener, because the signal may outlive the call.
      if (settled) assert.deepEqual(getEventListeners(signal, "abort"), []);
      abort.abort();
      await done;
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, caller));
  assert.ok(
    cancelled > 0 && results.length > 0,
    `${cancelled} cancelled, ${results.length} succeeded`,
  );
  assert.equal(cancelled + results.length, COUNT);
  return results;
}

test("cancelled takes neither lose nor duplicate queue items", async (t) => {
  const [client, other] = [await connect(t, SESSION), await connect(t, SESSION)];
  const path = `${await room(client)}/queue`;
  const queue = new Queue(client, path);
  const items = [];
  const put = () => queue.put(`${items.push(items.length) - 1}`);
  await Promise.all(Array.from({ length: CONCURRENCY }, put));
  const taken = await cancelRandomly(async (signal) => {
    const item = await queue.take({ signal });
    await put();
    return item;
  });
  const rest = new Queue(other, path);
  for (let item = await rest.tryTake(); item; item = await rest.tryTake()) taken.push(item);
  const numbers = taken.map(({ data }) => Number(data)).sort((a, b) => a - b);
  assert.deepEqual(numbers, items);
});

extended("cancelled acquires do not block the lock", async (t) => {
  const client = await connect(t, SESSION);
  const lock = new Lock(client, `${await room(client)}/lock`);
  let holders = 0;
  await cancelRandomly(async (signal) => {
    const hold = await lock.acquire({ signal });
    holders += 1;
    assert.equal(holders, 1);
    await turn();
    holders -= 1;
    await hold.release();
  });
  await (await lock.acquire()).release();
  assert.deepEqual(await lock.participants(), []);
});

extended("cancelled consumes leave the item available to other consumers", async (t) => {
  const client = await connect(t, SESSION);
  const queue = new LockingQueue(client, `${await room(client)}/queue`);
  await queue.put("one");
  await cancelRandomly(async (signal) => (await queue.consume({ signal })).release());
  const last = await queue.consume();
  assert.equal(`${last.data}`, "one");
  await last.complete();
  assert.equal(await queue.length(), 0);
});

const script = fileURLToPath(new URL("long/resources.mjs", import.meta.url));

extended("heavy use does not leak threads, file descriptors or memory", async () => {
  const run = promisify(execFile)(process.execPath, ["--expose-gc", script, hosts, "0.005"]);
  // If the script finds a leak, the promise rejects with the script's output.
  assert.match((await run).stdout, /operations.*watches.*connects.*workers/s);
});
