// Tests a task of store.mjs in three ways.
import assert from "node:assert/strict";
import { test } from "node:test";
import { withApp, withEager, withRecording } from "pinfold/testing";
import { app, total } from "./store.mjs";

// [readme worker
test(
  "adds the prices on a worker",
  withApp(app, async () => {
    assert.equal(await (await total.submit([1, 2])).result(), 3);
  }),
);
// readme]

// [readme modes
test(
  "adds the prices",
  withEager(app, async () => {
    assert.equal(await (await total.submit([1, 2])).result(), 3);
  }),
);

test(
  "submits the total",
  withRecording(app, async ({ jobs }) => {
    await total.submit([1, 2]);
    assert.deepEqual([jobs[0].name, jobs[0].args], ["total", [[1, 2]]]);
  }),
);
// readme]
