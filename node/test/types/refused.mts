// This file is compiled but never run. Each marked line is a mistake that the types must reject.
import { Client, Master, type PinfoldError, TaskQueue, TreeCache, Worker } from "pinfold";

export async function calls(client: Client): Promise<void> {
  // @ts-expect-error data cannot be a number
  void client.set("/x", 7);
  // @ts-expect-error a version cannot be a BigInt
  void client.delete("/x", 1n);
  // @ts-expect-error the mode is unknown
  void client.create("/x", "", { mode: "eternal" });
  // @ts-expect-error the option is unknown
  void client.create("/x", "", { ephemeral: true });
  // @ts-expect-error a read takes a listener, not a flag
  void client.get("/x", true);
  // @ts-expect-error the data may be null
  (await client.get("/x")).data.toString();
  // @ts-expect-error a state is a string
  client.on("state", (state: number) => state);
  // @ts-expect-error a worker requires a handler
  void Worker.start(client, "/app", { id: "w" });
}

export function constructors(client: Client): unknown[] {
  return [
    // @ts-expect-error call Client.connect
    new Client(),
    // @ts-expect-error call Worker.start
    new Worker(),
    // @ts-expect-error call Master.start
    new Master(client, "/app", { id: "m" }),
    // @ts-expect-error call TreeCache.start
    new TreeCache(client, "/x"),
  ];
}

export async function values(client: Client, error: PinfoldError): Promise<void> {
  const queue = new TaskQueue(client, "/app");
  // @ts-expect-error the state is called "done", not "completed"
  if ((await queue.status("t-1"))?.state === "completed") return;
  // @ts-expect-error the cause is unknown
  if ((await queue.deadLetters())[0]?.cause === "error") return;
  // @ts-expect-error the error code is unknown
  if (error.codeName === "NO_NOD") return;
  for await (const event of await TreeCache.start(client, "/x")) {
    // @ts-expect-error a cache does not emit task events
    if (event.kind === "task_dead") return;
    // @ts-expect-error a node_removed event has no token
    if (event.kind === "node_removed" && event.token === 5n) return;
  }
}
