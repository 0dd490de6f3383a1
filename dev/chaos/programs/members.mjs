// The Node member of the outages scenario. See ../src/outages/partitions.rs for the protocol.
import { openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Partitioner } from "../../../node/index.mjs";

const items = Array.from({ length: 64 }, (_, number) => `p${number}`);
const stepMs = 400;
const [hosts, id, ledgerPath] = process.argv.slice(2);
const ledger = openSync(ledgerPath, "a");
const client = await Client.connect(hosts, { renewSession: true });

function record(event, item, token, timeNs) {
  writeSync(ledger, `${event} ${item} ${id} ${token} ${timeNs}\n`);
}

async function work(item, hold) {
  const path = `/checkpoints/${item}`;
  try {
    const { data } = await client.get(path);
    let checkpoint = Number(`${data ?? ""}`);
    for (;;) {
      const beganNs = process.hrtime.bigint();
      if (!hold.isHeld) return;
      record("step", item, hold.token, beganNs);
      await sleep(stepMs);
      await hold.write([{ op: "set", path, data: `${++checkpoint}` }]);
    }
  } finally {
    record("end", item, hold.token, process.hrtime.bigint());
  }
}

const partitioner = await Partitioner.start(client, "/shards", { id, items, even: true });
await partitioner.run(work, { stopOnSignals: true });
await client.close();
