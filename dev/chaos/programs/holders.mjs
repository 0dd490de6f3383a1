// The Node holder of the outages scenario. See ../src/outages/holders.rs for the protocol.
import { setTimeout as sleep } from "node:timers/promises";
import {
  Client,
  Counter,
  LeaderElection,
  Lock,
  LockingQueue,
  Partitioner,
  PinfoldError,
} from "../../../node/index.mjs";

const items = ["a", "b", "c"];
const stepMs = 150;
const interruptedStepMs = 1_500;
const retryDelayMs = 100;
const stepsPerTurn = 3;
const stepsPerBurst = 20;
const burstWrites = 200;
const batchCalls = 2;
const pausedBatchCalls = 30;

let steps = 0;
let batches = 0;
let isPauseRequested = false;
let pauses = 0;

process.on("SIGUSR2", () => {
  isPauseRequested = true;
});

const client = await Client.connect(process.argv[2], {
  sessionTimeoutMs: 1_000,
  renewSession: true,
});
const queue = new LockingQueue(client, "/holders/queue");

function entry(resource, token, event) {
  const data = `${resource} node ${token} ${event}`;
  return { op: "create", path: "/holders/journal/entry-", data, mode: "persistent_sequential" };
}

function logError(resource, error) {
  if (!(error instanceof PinfoldError)) throw error;
  console.error(new Date(), `${resource}: ${error.message}`);
}

async function repeat(resource, action) {
  for (;;) {
    await action().catch((error) => logError(resource, error));
    await sleep(retryDelayMs);
  }
}

async function readCheckpoint(resource) {
  const { data } = await client.get(`/holders/checkpoints/${resource}`);
  return Number(`${data ?? ""}`);
}

/** Raises `progress.value` and stores it with `write`, either once or in a burst. */
async function advance(resource, token, progress, write) {
  const path = `/holders/checkpoints/${resource}`;
  const length = ++steps % stepsPerBurst === 0 ? burstWrites : 1;
  const writes = Array.from({ length }, () => {
    const value = ++progress.value;
    return write([{ op: "set", path, data: `${value}` }, entry(resource, token, value)]);
  });
  await Promise.all(writes);
}

function pauseIfRequested() {
  if (!isPauseRequested) return;
  isPauseRequested = false;
  pauses++;
  process.kill(process.pid, "SIGSTOP");
}

/** Makes counter and queue calls without waiting for them, and records their session. */
async function startBatch(resource, hold) {
  const batch = ++batches;
  const isPausing = isPauseRequested;
  const counter = new Counter(client, `/holders/counters/node-${resource}`);

  for (let index = 0; index < (isPausing ? pausedBatchCalls : batchCalls); index++) {
    const call = batch * 1000 + index;
    counter.set(call).catch((error) => logError("counter", error));
    queue.put(`node-${call}`).catch((error) => logError("put", error));
  }

  const path = `/holders/batches/node-${batch}`;
  await hold.write([
    { op: "create", path },
    { op: "create", path: `${path}/session`, mode: "ephemeral" },
  ]);
  if (isPausing) pauseIfRequested();
}

/** Does the work of the lock's holder or of the leader. */
async function takeTurn(resource, hold) {
  const progress = { value: await readCheckpoint(resource) };
  await startBatch(resource, hold);

  for (let step = 0; step < stepsPerTurn && hold.isHeld; step++) {
    await sleep(stepMs);
    await advance(resource, hold.token, progress, (ops) => hold.write(ops));
  }
}

async function lockOnce(lock) {
  const hold = await lock.acquire();
  try {
    await takeTurn("lock", hold);
  } finally {
    await hold.release();
  }
}

async function consumeOnce() {
  const item = await queue.consume();
  try {
    const resource = `queue:${item.data}`;
    await item.write([entry(resource, item.token, "started")]);
    await sleep(stepMs / 3);
    await item.complete([entry(resource, item.token, "completed")]);
  } finally {
    await item.release();
  }
}

async function workOnPartition(shards, item, token, signal) {
  const resource = `partition:${item}`;
  let progress;
  while (!signal.aborted) {
    const pausesBefore = pauses;
    await sleep(2 * stepMs);
    if (pauses !== pausesBefore) await sleep(interruptedStepMs);

    try {
      progress ??= { value: await readCheckpoint(resource) };
      await advance(resource, token, progress, (ops) => shards.write(item, ops));
    } catch (error) {
      logError(resource, error);
    }
  }
}

async function joinPartitioner() {
  for (;;) {
    try {
      return await Partitioner.start(client, "/holders/shards", { id: "node", items });
    } catch (error) {
      logError("partitioner", error);
      await sleep(retryDelayMs);
    }
  }
}

async function keepPartitioning() {
  const shards = await joinPartitioner();
  const workers = new Map();

  async function stop(item) {
    const worker = workers.get(item);
    workers.delete(item);
    worker?.stopping.abort();
    await worker?.done;
  }

  async function start(item, token) {
    if (workers.has(item)) {
      const doubled = entry(`partition:${item}`, token, "doubled");
      await client.multi([doubled]).catch((error) => logError("journal", error));
      await stop(item);
    }
    const stopping = new AbortController();
    workers.set(item, { stopping, done: workOnPartition(shards, item, token, stopping.signal) });
  }

  for await (const { kind, item, token } of shards) {
    if (kind === "partition_gained") {
      await start(item, token);
    } else if (kind === "partition_revoked" || kind === "partition_lost") {
      await stop(item);
      await shards.release(item);
    }
  }
  throw new Error("the partitioner has stopped");
}

const lock = new Lock(client, "/holders/lock");
const election = new LeaderElection(client, "/holders/election");
await Promise.all([
  repeat("lock", () => lockOnce(lock)),
  repeat("election", () => election.run((term) => takeTurn("election", term))),
  repeat("queue", consumeOnce),
  keepPartitioning(),
]);
