// Tests of listing, following and cancelling a workflow whose handler is still running.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { withApp } from "../../dist/testing.js";
import { App, currentTask } from "../../index.mjs";
import { extended } from "../extended.mjs";
import { failing, hosts } from "../fixtures.mjs";

let count = 0;

function newApp(t) {
  const app = new App(`/parts-${process.pid}-${count++}`, { hosts });
  t.after(() => app.close({ graceMs: 0 }));
  return [app, app.remote("absent")];
}

async function untilAborted() {
  const { signal } = currentTask();
  if (!signal.aborted) await once(signal, "abort");
}

async function reach(job, isReached) {
  for await (const counts of job.watchWorkflow()) if (isReached(counts)) return;
  assert.fail("the job has finished");
}

test("the parts of a running handler are listed, followed and cancelled", async (t) => {
  const [app, absent] = newApp(t);
  let report;
  const late = new Promise((resolve) => {
    report = resolve;
  });
  async function release() {
    await absent.submit("part");
    await absent.options({ detached: true }).submit("audit");
    await untilAborted();
    report(await absent.submit("late").catch((error) => error.codeName));
  }
  const job = await app.task("release", release, { submitOnce: true }).submit();
  await absent.submit("stranger");
  await app.worker();
  await reach(job, ({ running, waiting }) => running === 1 && waiting === 2);
  const list = async (state) => (await app.jobs({ state, workflow: job })).map(({ args }) => args);
  assert.deepEqual(await list("waiting"), [["part"], ["audit"]]);

  assert.ok(await job.cancel({ workflow: true }));
  assert.equal(await late, "CLAIM_LOST");
  assert.deepEqual(await list("waiting"), [["audit"]]);
  const values = [];
  for await (const { cancelled } of job.watchWorkflow()) values.push(cancelled);
  assert.deepEqual(values, [2]);
});

extended("an output that is returned after the cancellation is cancelled", async (t) => {
  const [app, absent] = newApp(t);
  let report;
  const submitted = new Promise((resolve) => {
    report = resolve;
  });
  const release = app.task("release", async () => {
    const last = await absent.submit();
    report(last);
    await untilAborted();
    return last.output;
  });
  await app.worker();
  const job = await release.submit();
  const last = await submitted;
  await job.cancel({ workflow: true });
  await assert.rejects(last.result(), { cause: "cancelled" });
});

extended("a filter must be a job of the same queue", async (t) => {
  const [[app, absent], [other]] = [newApp(t), newApp(t)];
  const job = await absent.submit();
  await assert.rejects(other.jobs({ workflow: job }), failing("INVALID_ARGUMENT"));
  await assert.rejects(app.jobs({ workflow: 7 }), failing("INVALID_ARGUMENT"));
  await assert.rejects(app.jobs({ workflow: "t-0000000099" }), failing("NO_NODE"));
  assert.throws(() => absent.options({ detached: "yes" }), failing("INVALID_ARGUMENT"));
  const signal = AbortSignal.timeout(300);
  await assert.rejects(async () => {
    for await (const _ of job.watchWorkflow({ signal }));
  }, failing("CANCELLED"));
});

const client = new App("/client");
extended(
  "withApp starts no worker for an App without tasks",
  withApp(client, async (fixture) => {
    await client.remote("absent").submit();
    assert.throws(() => fixture.worker, /has no tasks/);
  }),
);
