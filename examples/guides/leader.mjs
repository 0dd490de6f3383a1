// A service that works only while it is the leader. Run several copies.
import { setTimeout } from "node:timers/promises";
import { Client, LeaderElection } from "pinfold";

const client = await Client.connect(process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181");
process.once("SIGINT", () => client.close()); // resigns, and ends the loop
console.log(`process ${process.pid} is a candidate`);

// [readme election
for await (const term of new LeaderElection(client, "/guide/leader").terms()) {
  console.log(`leading with token ${term.token}`);
  while (term.isHeld) {
    await setTimeout(100); // Do the leader's work here, in short steps.
  }
  console.log("lost leadership");
}
// readme]
