// Tests that a client loses its leadership and its locks when its session expires.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { LeaderElection, Lock } from "pinfold";
import { withServer } from "pinfold/testing";

test(
  "another client is elected when the session expires",
  withServer(async ({ server, client, connect }) => {
    const first = await new LeaderElection(client, "/leader").campaign();
    const lost = once(first.signal, "abort");
    await server.expireSession(client.sessionId);
    await lost;

    const second = await new LeaderElection(await connect(), "/leader").campaign();
    assert.ok(second.token > first.token);
  }),
);

// [readme
test(
  "the lock is lost",
  withServer(async ({ server, client }) => {
    const hold = await new Lock(client, "/lock").acquire();
    await Promise.all([once(hold.signal, "abort"), server.expireSession(client.sessionId)]);
    assert.equal(hold.isHeld, false);
  }),
);
// readme]
