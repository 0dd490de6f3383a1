import { createHash } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { App, Client, watchOwners } from "pinfold";

// [readme
const app = new App("/documents/jobs");
const store = app.remote("store", { needs: (shard) => [shard] });
let owners = new Map();

function shardOf(key) {
  return `s${createHash("sha256").update(key).digest()[0] % 8}`;
}

function follow(latest) {
  owners = latest;
}

async function get(key) {
  const shard = shardOf(key);
  for (let tries = 0; tries < 60; tries++) {
    if (owners.has(shard)) {
      const url = `http://${owners.get(shard).data}/${shard}/${encodeURIComponent(key)}`;
      const response = await fetch(url, { signal: AbortSignal.timeout(2000) }).catch(() => null);
      if (response?.ok) return response.text();
      if (response?.status === 404) return null;
    }
    await sleep(500); // The shard is moving.
  }
  throw new Error(`no server answers for ${shard}`);
}

const client = await Client.fromEnv();
await watchOwners(client, "/documents/shards", follow, { wait: true });
const [key, text] = process.argv.slice(2);
if (text !== undefined) await (await store.submit(shardOf(key), key, text)).result();
console.log(await get(key));
// readme]
await Promise.all([client.close(), app.close()]);
