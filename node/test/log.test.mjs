import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Worker as Thread } from "node:worker_threads";
import { Client, Server, TaskQueue, Worker } from "../index.mjs";
import { connect, room, run } from "./fixtures.mjs";

test("a lost connection is reported by a log event", async (t) => {
  const server = await Server.start();
  const client = await Client.connect(server.address);
  t.after(() => client.close());
  const records = [];
  const lost = new Promise((resolve) => {
    client.on("log", (record) => {
      records.push(record);
      if (record.source === "client" && record.level === "warning") resolve(record);
    });
  });
  await server.stop();
  assert.match((await lost).message, /connection/);
  assert.ok(records.every(({ level }) => level !== "debug"));
});

test("log events reach the main thread and every worker thread", async (t) => {
  const server = await Server.start();
  const code = `
    import { parentPort, workerData } from "node:worker_threads";
    const { Client } = await import(workerData.module);
    const client = await Client.connect(workerData.address);
    client.on("log", ({ level }) => level === "warning" && parentPort.postMessage("warned"));
    parentPort.postMessage("listening");
  `;
  const module = new URL("../index.mjs", import.meta.url).href;
  const url = new URL(`data:text/javascript,${encodeURIComponent(code)}`);
  const threads = [1, 2].map(() => {
    const thread = new Thread(url, { workerData: { module, address: server.address } });
    t.after(() => thread.terminate());
    return thread;
  });
  const nextMessages = () => Promise.all(threads.map((thread) => once(thread, "message")));
  assert.deepEqual(await nextMessages(), [["listening"], ["listening"]]);
  const client = await Client.connect(server.address);
  t.after(() => client.close());
  const main = new Promise((resolve) => {
    client.on("log", ({ level }) => level === "warning" && resolve("warned"));
  });
  const warnings = nextMessages();
  await server.stop();
  assert.deepEqual([await main, await warnings], ["warned", [["warned"], ["warned"]]]);
  // The remaining thread must still receive records after the other thread has exited.
  const [first, second] = threads;
  await first.terminate();
  const again = once(second, "message");
  const next = await Server.start({ listen: server.address });
  await next.stop();
  assert.deepEqual(await again, ["warned"]);
});

test("NODE_DEBUG=pinfold writes the log to stderr", async (t) => {
  process.env.NODE_DEBUG = "pinfold";
  t.after(() => delete process.env.NODE_DEBUG);
  const { ended } = run(`
    const server = await Server.start();
    const client = await Client.connect(server.address);
    await client.close();
    await server.stop();
  `);
  const { stderr, status } = await ended;
  assert.equal(status, 0);
  assert.match(stderr, /^PINFOLD \d+: \w+ client: /m);
});

/** Resolves to the message of the next warning that matches the regular expression `text`. */
function warning(client, text) {
  return new Promise((resolve) => {
    const listener = ({ level, message }) => {
      if (level !== "warning" || !text.test(message)) return;
      client.off("log", listener);
      resolve(message);
    };
    client.on("log", listener);
  });
}

test("stalled workers and tasks log a warning", async (t) => {
  const [client, other] = [await connect(t), await connect(t)];
  const at = await room(client);
  const texts = [/no master is running/, /needs a unique name/, /a submitted job is still waiting/];
  const warnings = Promise.all(texts.map((text) => warning(client, text)));
  const abort = new AbortController();
  const options = { id: "host", signal: abort.signal };
  const worker = await Worker.start(client, `${at}/app`, options, () => "");
  const duplicate = Worker.start(other, `${at}/app`, options, () => "");
  const task = await new TaskQueue(client, `${at}/unserved`).submit("x");
  const [noMaster, sameId, unserved] = await warnings;
  assert.match(noMaster, new RegExp(`"host".*${at}/app`));
  assert.match(sameId, new RegExp(`${at}/app/.*host`));
  assert.match(unserved, new RegExp(`${task}.*${at}/unserved`));
  abort.abort();
  await assert.rejects(duplicate, { codeName: "CANCELLED" });
  await worker.stop();
});

test("a client without a listener does not warn of a lost connection", async () => {
  const { ended } = run(`
    const server = await Server.start();
    const client = await Client.connect(server.address);
    const interrupted = new Promise((resolve) => client.once("state", resolve));
    await server.stop();
    await interrupted;
    await client.close();
  `);
  const { stderr, status } = await ended;
  assert.equal(status, 0);
  assert.doesNotMatch(stderr, /PinfoldWarning/);
});
