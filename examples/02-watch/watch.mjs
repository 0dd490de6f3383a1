import { EventEmitter, once } from "node:events";
import { Client, Server, watchData } from "pinfold";

const server = process.argv[2] ? null : await Server.start();
const hosts = server?.address ?? process.argv[2];
const client = await Client.connect(hosts);
const other = await Client.connect(hosts);

await client.create("/config", "v1");
console.log("created /config");

// `watchData` calls back with the current value, and again after every change.
const config = new EventEmitter();
const first = once(config, "value");
const values = await watchData(client, "/config", (data) => config.emit("value", data));
console.log(`watching /config = ${await first}`);

// A one-shot watch is armed by the read itself, so no change between them is missed.
const [change, second] = [once(config, "change"), once(config, "value")];
await client.get("/config", (event) => config.emit("change", event));
await other.set("/config", "v2");
const [event] = await change;
console.log(`event: ${event.kind} ${event.path}`);
console.log(`now /config = ${await second}`);
await values.close();

// A lasting watch is an async iterator.
const watch = await client.addWatch("/tree", "persistent_recursive");
await other.create("/tree");
await other.create("/tree/a");
await other.set("/tree/a", "1");
await other.delete("/tree/a");
for await (const { kind, path } of watch) {
  if (path === "/tree") continue;
  console.log(`event: ${kind} ${path}`);
  if (kind === "deleted") break;
}

await client.delete("/tree");
await client.delete("/config");
console.log("done");
await other.close();
await client.close();
await server?.stop();
