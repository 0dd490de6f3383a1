// Tests how a submit checks the inputs that come from `task.job(id)`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Server } from "../../index.mjs";

const ONE_WAY_MS = 100;

/** Starts a server, and returns it with two tasks and the IDs of `count` jobs of the first. */
async function withParts(t, count, options) {
  const server = await Server.start();
  const app = new App("/inputs", { hosts: server.address, ...options });
  t.after(() => app.close().finally(() => server.stop()));
  const [part, total] = [app.remote("part"), app.remote("total")];
  const jobs = await part.submitMany(Array.from({ length: count }, (_, index) => [index]));
  const outputsOf = (ids) => ids.map((id) => part.job(id).output);
  return { server, total, ids: jobs.map(({ id }) => id), outputsOf };
}

test("inputs are checked in fewer round trips than there are inputs", async (t) => {
  const { server, total, ids, outputsOf } = await withParts(t, 100);
  await server.delayLink(ONE_WAY_MS);
  const signal = AbortSignal.timeout(ids.length * ONE_WAY_MS);
  const warn = t.mock.method(process, "emitWarning");
  const job = await total.options({ signal }).submit(outputsOf(ids));
  assert.equal(warn.mock.callCount(), 0);
  await server.restoreLink();
  assert.equal((await job.workflow()).waiting, ids.length);
});

test("a submit's time limit covers the checks of its inputs", async (t) => {
  const { server, total, ids, outputsOf } = await withParts(t, 20);
  await server.pauseLink();
  const submitted = total.options({ submitTimeoutMs: 50 }).submit(outputsOf(ids));
  await assert.rejects(submitted, { codeName: "TIMEOUT" });
  await server.restoreLink();
});

test("the first foreign input is reported, also with a low inFlightLimit", async (t) => {
  const { total, ids, outputsOf } = await withParts(t, 41, { inFlightLimit: 64 });
  const { id } = await total.submit();
  await assert.rejects(total.submit(outputsOf([...ids, id, "t-0000009999"])), {
    codeName: "NO_NODE",
    message: new RegExp(`${id} .* is not a job of task part`),
  });
});
