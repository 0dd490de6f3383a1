// The program of docs/coordination/znodes.md.

// [readme connect
import { EventEmitter, once } from "node:events";
import { Client, deleteTree, PinfoldError } from "pinfold";

const client = await Client.connect(process.env.PINFOLD_HOSTS ?? "127.0.0.1:2181");
// readme]

// [readme basics
await client.create("/demo");
await client.create("/demo/color", "red");
await client.set("/demo/color", "green");
const { data, stat } = await client.get("/demo/color");
console.log(`${data} ${stat.version}`); // green 1
console.log(...(await client.getChildren("/demo")).names); // color

await client.delete("/demo/color");
console.log((await client.exists("/demo/color")) ? "present" : "absent"); // absent
// readme]

// [readme kinds
await client.create("/demo/web-1", "10.0.0.7:80", { mode: "ephemeral" });

await client.create("/demo/orders");
const order = await client.create("/demo/orders/o-", "tea", { mode: "persistent_sequential" });
console.log(order.path); // /demo/orders/o-0000000000
// readme]

// [readme versions
await client.create("/demo/stock", "10");
while (true) {
  const stock = await client.get("/demo/stock");
  const left = `${Number(stock.data) - 1}`;
  try {
    await client.set("/demo/stock", left, stock.stat.version);
    console.log(left); // 9
    break;
  } catch (error) {
    // BAD_VERSION means that another client has written in between.
    if (!(error instanceof PinfoldError && error.codeName === "BAD_VERSION")) throw error;
  }
}
// readme]

// [readme multi
await client.multi([
  { op: "check", path: "/demo/stock", version: 1 },
  { op: "delete", path: order.path },
  { op: "create", path: "/demo/shipped", data: "tea" },
]);
// readme]

// [readme watch
const events = new EventEmitter();
const changed = once(events, "change");
await client.get("/demo/stock", (event) => events.emit("change", event));
await client.set("/demo/stock", "20");
const [event] = await changed;
console.log(event.kind, event.path); // data_changed /demo/stock
// readme]

// [readme close
await deleteTree(client, "/demo");
await client.close();
// readme]
