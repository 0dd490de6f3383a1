// Sets the color to the first command-line argument, or to blue if there is none.
import { Client, putData } from "pinfold";

const color = process.argv[2] ?? "blue";
const client = await Client.connect(process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181");
await putData(client, "/color", color);
console.log(`the color is now ${color}`);
await client.close();
