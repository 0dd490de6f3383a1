// Registers a service instance, and looks up the addresses of all instances.
import { Client, PersistentNode, TreeCache } from "pinfold";

const client = await Client.connect(process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181");
// [readme register
const node = await PersistentNode.start(client, "/services/web-1", { data: "10.0.0.7:80" });
// readme]
await node.kept();

// [readme discover
const services = await TreeCache.start(client, "/services", { maxDepth: 1 });

async function addresses() {
  const names = await services.children("/services"); // contacts no server
  const nodes = await Promise.all(names.map((name) => services.get(`/services/${name}`)));
  return nodes.flatMap((node) => (node?.data ? [node.data.toString()] : []));
}
// readme]

console.log("addresses:", ...(await addresses()));
await client.close();
