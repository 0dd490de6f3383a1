// Tests that using a client while it is closing never crashes the process.
import assert from "node:assert/strict";
import { test } from "node:test";
import { extended } from "./extended.mjs";
import { run } from "./fixtures.mjs";

/**
 * Runs a child program and returns its output. The program watches a list of services and then
 * closes its client.
 */
async function runServiceWatcher(listener) {
  const { ended } = run(`
    const server = await Server.start();
    const client = await Client.connect(server.address);
    await client.create("/services");
    async function list() {
      const { names } = await client.getChildren("/services", ${listener});
      console.log(names.join());
    }
    await list();
    await client.create("/services/me", "", { mode: "ephemeral" });
    await client.sync("/services");
    await client.close();
    await server.stop();
    console.log("closed");
  `);
  return await ended;
}

extended("closing does not trigger a listener for the session's own ephemeral znode", async () => {
  // Closing the client deletes the session's ephemeral znode. This deletion must not trigger the
  // listener, because the listener would then try to read from a closed client.
  for (const listener of ["() => void list()", "list", "async () => { await list(); }"]) {
    const { stdout, stderr, status } = await runServiceWatcher(listener);
    assert.deepEqual({ stderr, status }, { stderr: "", status: 0 }, listener);
    assert.match(stdout, /^\n(me\n)?closed\n$/, listener);
  }
});

test("closing the client during an async listener does not crash the process", async () => {
  const { ended } = run(`
    const server = await Server.start();
    const client = await Client.connect(server.address);
    let closed;
    await client.get("/", async () => {
      closed = client.close();
      await client.get("/");
    });
    await client.set("/", "x");
    await closed;
    await server.stop();
    console.log("closed");
  `);
  assert.deepEqual(await ended, { stdout: "closed\n", stderr: "", status: 0, signal: null });
});
