import { setTimeout as sleep } from "node:timers/promises";
import { Client, ensurePath, Partitioner } from "pinfold";

const items = Array.from({ length: 12 }, (_, number) => `p${number}`);
const hosts = process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181";
const client = await Client.connect(hosts, { renewSession: true });

async function processRecords(_item, offset) {
  await sleep(200); // Read and handle the records after the offset.
  return offset + 1;
}

async function consume(item, hold) {
  const path = `/offsets/${item}`;
  await ensurePath(client, path);
  let offset = Number((await client.get(path)).data.toString());
  console.log(`${item} starts at ${offset}`);
  while (hold.isHeld) {
    offset = await processRecords(item, offset);
    await hold.write([{ op: "set", path, data: String(offset) }]);
  }
}

const id = process.argv[2];
const member = await Partitioner.start(client, "/consumers", { id, items, even: true });
await member.run(consume, { stopOnSignals: true }).finally(() => client.close());
