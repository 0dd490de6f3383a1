// Tests that closing a client does not release the hold of a `run` in the middle of a step.
import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaderElection, Lock, Partitioner } from "../../index.mjs";
import { connect, hosts, room, run as runScript } from "../fixtures.mjs";

/** The functions that run `work` in each recipe. They resolve when the run has ended. */
const RUNS = {
  term: (client, path, work) => new LeaderElection(client, path).run(work),
  item: async (client, path, work) => {
    const member = await Partitioner.start(client, path, { id: "a", items: ["item"] });
    await member.run((_, hold) => work(hold));
  },
};

for (const [name, run] of Object.entries(RUNS)) {
  test(`a closed client keeps its ${name} until the step has ended`, async (t) => {
    const client = await connect(t, { sessionTimeoutMs: 40_000 });
    const rival = await connect(t);
    const path = await room(rival);
    const lock = await new Lock(client, `${path}/lock`).acquire();

    let held;
    await run(client, `${path}/recipe`, async (hold) => {
      const earlierCall = client.exists(path);
      await client.close();
      assert.ok(await earlierCall);
      assert.equal(hold.isHeld, false);
      assert.equal(await rival.exists(lock.path), null);
      held = { path: hold.path, stat: await rival.exists(hold.path) };
    });
    assert.ok(held?.stat, "the hold was released during the step");
    while (await rival.exists(held.path));
  });
}

for (const exit of ["", "process.exit()"]) {
  test(`${exit || "an ordinary exit"} ends the term of a closed client`, async (t) => {
    const rival = await connect(t);
    const path = await room(rival);
    const script = `
      const client = await Client.connect(process.argv[1], { sessionTimeoutMs: 40_000 });
      new LeaderElection(client, process.argv[2]).run(async () => {
        await client.close();
        ${exit}
        await new Promise(() => {});
      });`;
    const { status, stderr } = await runScript(script, hosts, path).ended;
    assert.equal(status, 0, stderr);
    await new LeaderElection(rival, path).campaign("", { signal: AbortSignal.timeout(20_000) });
  });
}
