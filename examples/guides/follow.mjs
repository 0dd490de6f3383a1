// Prints a setting and the number of candidates, at the start and after every change.
import { Client, watchChildren, watchData } from "pinfold";

const hosts = process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181";
const client = await Client.connect(hosts, { renewSession: true });
await watchData(client, "/color", (data) => console.log(`color: ${data ?? "none"}`));
await watchChildren(client, "/guide/leader", (names) => console.log(`candidates: ${names.length}`));
