import { once } from "node:events";
import { createServer } from "node:http";
import querystring from "node:querystring";
import Database from "better-sqlite3";
import { App, Client, Partitioner } from "pinfold";

// [readme
const items = Array.from({ length: 8 }, (_, number) => `s${number}`);
const app = new App("/documents/jobs");
const owned = new Map();

function store(shard, key, text) {
  const { database, hold } = owned.get(shard);
  const fenced = database.prepare("REPLACE INTO documents SELECT ?, ? FROM fence WHERE token = ?");
  if (!fenced.run(key, text, hold.token).changes) throw new Error(`${shard} has a newer owner`);
}
app.task("store", store, { needs: (shard) => [shard] });

async function own(shard, hold) {
  const database = new Database(`${shard}.db`);
  try {
    database.exec("CREATE TABLE IF NOT EXISTS documents (key TEXT PRIMARY KEY, text TEXT)");
    database.exec("CREATE TABLE IF NOT EXISTS fence AS SELECT 0 AS token");
    database.prepare("UPDATE fence SET token = max(token, ?)").run(hold.token);
    owned.set(shard, { database, hold });
    await worker.provide(shard, hold);
  } finally {
    owned.delete(shard);
    database.close();
  }
}
// readme]

/** Answers `GET /SHARD/KEY`. */
function answer(request, response) {
  const [, shard, key] = request.url.split("/").map((part) => querystring.unescape(part));
  const { database, hold } = owned.get(shard) ?? {};
  if (!hold?.isHeld) return response.writeHead(503).end();
  const row = database.prepare("SELECT text FROM documents WHERE key = ?").get(key ?? "");
  return response.writeHead(row ? 200 : 404).end(row?.text);
}

const http = createServer(answer).listen(0, "127.0.0.1").unref();
await once(http, "listening");
const [id, data] = [process.argv[2], `127.0.0.1:${http.address().port}`];

// [readme run
const [worker, client] = await Promise.all([app.worker(), Client.fromEnv()]);
const member = await Partitioner.start(client, "/documents/shards", {
  id,
  items,
  even: true,
  data,
});
await member.run(own, { stopOnSignals: true }).finally(async () => {
  await client.close();
  await app.close();
});
// readme]
