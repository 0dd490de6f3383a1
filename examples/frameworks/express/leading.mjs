// A web service in which one process at a time does the background work.
import { setTimeout } from "node:timers/promises";
import express from "express";
import { Client, LeaderElection } from "pinfold";

const hosts = process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181";
const port = Number(process.env.PORT ?? 3000);

async function lead(term) {
  while (term.isHeld) {
    console.log(`working with token ${term.token}`);
    await setTimeout(1000, null, { signal: term.signal });
  }
}

const client = await Client.connect(hosts, { renewSession: true });
const election = new LeaderElection(client, "/web/leader");
const server = express()
  .get("/leader", (_request, response) => response.json(election.isLeader))
  .listen(port, "127.0.0.1")
  .on("listening", () => console.log(`listening on port ${server.address().port}`));
try {
  await election.run(lead, { stopOnSignals: true });
} finally {
  server.close();
  await client.close();
}
