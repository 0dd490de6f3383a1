import { Client, watchChildren } from "pinfold";

const hosts = process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181";
const client = await Client.connect(hosts, { renewSession: true });
await watchChildren(client, "/master", (names) => console.log(`candidates: ${names.length}`));
