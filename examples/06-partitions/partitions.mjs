// Consumes three partitions. The second consumer continues from the first one's checkpoints.

import { Client, deleteTree, ensurePath, Partitioner, Server } from "pinfold";

const server = process.argv[2] ? null : await Server.start();
const client = await Client.connect(server?.address ?? process.argv[2], { renewSession: true });
const items = ["p0", "p1", "p2"];

// Processes each partition up to the offset `end`.
async function consume(id, end) {
  const member = await Partitioner.start(client, "/consumers", { id, items, even: true });
  const stop = new AbortController();
  const finished = new Set();
  let processed = 0;

  async function work(item, hold) {
    const path = `/offsets/${item}`;
    await ensurePath(client, path);
    for (let offset = Number(`${(await client.get(path)).data}`); offset < end; offset++) {
      if (!hold.isHeld) return;
      processed++;
      // The server rejects this write if the partition has another owner.
      await hold.write([{ op: "set", path, data: String(offset + 1) }]);
    }

    // A service would instead wait for more records, until a signal stops it.
    if (finished.add(item).size === items.length) stop.abort();
    await hold.lost();
  }

  // `run` calls its function for each partition that this member owns.
  await member.run(work, { signal: stop.signal, stopOnSignals: true });
  console.log(`${id} processed ${processed} records`);
}

await consume("A", 3);
await consume("B", 5);
await deleteTree(client, "/offsets");
console.log("done");
await client.close();
await server?.stop();
