// Tests values that come from another vm context or from another copy of the package.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { FatalError, PinfoldError, RetryError } from "../../index.mjs";
import { connect, room } from "../fixtures.mjs";

/** Evaluates the package's JavaScript a second time, as a second installation would. */
function loadCopy() {
  const require = createRequire(import.meta.url);
  for (const file of Object.keys(require.cache)) {
    if (file.endsWith(".js")) delete require.cache[file];
  }
  return require("../..");
}

test("a Uint8Array from another vm context is accepted", async (t) => {
  const client = await connect(t);
  const path = await room(client);
  await client.set(path, runInNewContext("new Uint8Array([1, 2, 3]).subarray(1)"));
  assert.deepEqual((await client.get(path)).data, Buffer.from([2, 3]));
});

test("a second copy explains why it rejects a client, and shares the error classes", async (t) => {
  const [client, copy] = [await connect(t), loadCopy()];
  assert.notEqual(copy.PinfoldError, PinfoldError);
  assert.throws(
    () => new copy.Lock(client, "/lock"),
    (error) => error instanceof PinfoldError && /another copy/.test(error.message),
  );
  assert.ok(new copy.FatalError() instanceof FatalError);
  assert.ok(!(new copy.FatalError() instanceof RetryError));
  class Special extends FatalError {}
  assert.ok(new Special() instanceof Special && !(new FatalError() instanceof Special));
});
