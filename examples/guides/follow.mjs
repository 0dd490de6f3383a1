// Prints the current value of a setting, and prints it again after every change.
import { Client, ensurePath, TreeCache } from "pinfold";

const client = await Client.connect(process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181");
await ensurePath(client, "/color");
for await (const change of await TreeCache.start(client, "/color", { maxDepth: 0 })) {
  if (change.path) console.log(`color: ${change.data}`);
}
