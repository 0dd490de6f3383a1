import { Client, ensurePath, LeaderElection, Server } from "pinfold";

const server = process.argv[2] ? null : await Server.start();
const hosts = server?.address ?? process.argv[2];
const connect = () => Client.connect(hosts, { renewSession: true });
const clients = [await connect(), await connect()];
const [electionOfA, electionOfB] = clients.map((client) => new LeaderElection(client, "/election"));
await ensurePath(clients[1], "/report");

// `run` calls its function when elected, and again after a loss. It resigns when that returns.
// A service would loop while `term.isHeld`.
const first = await electionOfA.run(
  async (term) => {
    console.log("A leads");
    console.log(`leader is ${(await electionOfB.leader())?.data}`);
    return term.token;
  },
  { data: "A", stopOnSignals: true },
);
console.log("A resigned");

await electionOfB.run(
  async (term) => {
    console.log("B leads");
    // The server rejects this write if B is no longer the leader.
    await term.write([{ op: "set", path: "/report", data: "from B" }]);
    // The token fences off a former leader: storage that has seen a larger one refuses it.
    console.log(`token grew: ${term.token > (first ?? 0n)}`);
  },
  { data: "B", stopOnSignals: true },
);

await clients[1].delete("/report");
console.log("done");
await Promise.all(clients.map((client) => client.close()));
await server?.stop();
