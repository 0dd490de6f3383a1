// Tests the tasks of store.mjs in several ways.
import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "pinfold";
import { withApp, withEager, withRecording } from "pinfold/testing";
import { app, quote, total } from "./store.mjs";

// [readme worker
test(
  "adds the prices on a worker",
  withApp(app, async () => {
    assert.equal(await (await total.submit([1, 2])).result(), 3);
  }),
);
// readme]

// [readme stub
test(
  "adds the shipping cost",
  withApp(app, async () => {
    const stubs = new App("/store");
    stubs.task("shippingCost", async (_country) => 5);
    await stubs.worker();
    try {
      assert.equal(await (await quote(20, "NZ")).result(), 25);
    } finally {
      await stubs.close();
    }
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
