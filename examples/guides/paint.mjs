// Sets the color to the first command-line argument, or to blue if there is none.
import { Client, ensurePath } from "pinfold";

const client = await Client.connect(process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181");
await ensurePath(client, "/color");
const stat = await client.set("/color", process.argv[2] ?? "blue");
console.log(`changes so far: ${stat.version}`);
await client.close();
