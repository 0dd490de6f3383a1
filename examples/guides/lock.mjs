// Updates a report while it holds a lock.
import { Client, ensurePath, Lock } from "pinfold";

const client = await Client.connect(process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181");
await ensurePath(client, "/report");
// [readme
const hold = await new Lock(client, "/locks/report").acquire({ timeoutMs: 30_000 });
try {
  await hold.write([{ op: "set", path: "/report", data: "draft" }]); // fails if the lock is lost
} finally {
  await hold.release();
}
// readme]
console.log(`report: ${(await client.get("/report")).data}`);
await client.close();
