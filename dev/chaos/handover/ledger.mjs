// The Node App of test_waits.py. A cancellation does not end its wait for the lock.
import { App, Client, Lock } from "pinfold";

export const app = new App("/waits");
const client = await Client.fromEnv();

app.task("append", async () => {
  const hold = await new Lock(client, "/ledger").acquire();
  await hold.release();
});
