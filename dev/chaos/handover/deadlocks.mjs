// The App with which test_waits.py examines a notice. Its handlers hang on a lock, and take notes.
import { appendFileSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { App, Client, currentTask, Lock } from "pinfold";

export const app = new App("/waits", { sessionTimeoutMs: 6_000 });

const connect = () => Client.fromEnv({ sessionTimeoutMs: 30_000 });
const client = await connect();

/** Resolves once this process has its notice. It is unset until "stall" has started. */
let notice;

function note(event, value) {
  appendFileSync("notes", `${event} ${value}\n`);
}

/** Acquires a lock, and waits for it again, which never ends. */
async function deadlock(client, path) {
  const lock = new Lock(client, path);
  await lock.acquire();
  await lock.acquire();
}

async function waitForContenders(path, count) {
  for (;;) {
    let onChange;
    const changed = new Promise((resolve) => (onChange = resolve));
    const { names } = await client.getChildren(path, onChange);
    if (names.length === count) return;
    await changed;
  }
}

app.task("hang", () => deadlock(client, "/ledger"));

// One wait of this job shows the notice by leaving its queue. The other cannot leave, because the
// test pauses its session's link, and so the notice lasts as long as it may.
app.task("stall", async () => {
  note("stall", process.pid);
  if (currentTask().attempt > 1) return;

  const path = `/${process.pid}`;
  const paused = await connect();
  await client.create(path);
  const waits = [deadlock(client, path), deadlock(paused, `${path}-paused`)];
  await waitForContenders(path, 2);

  notice = waitForContenders(path, 1).then(() => note("notice", process.pid));
  note("session", paused.sessionId);
  await Promise.all(waits);
});

app.task("neighbour", async (number) => {
  note("neighbour", number);
  if (!notice) return;
  await notice;

  // The child has written the result two turns of the event loop after the return.
  void setImmediate()
    .then(() => setImmediate())
    .then(() => note("returned", number));
});
