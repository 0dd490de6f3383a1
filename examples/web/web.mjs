// A web front end that starts reports in the background and shows their progress.
//
// Run it with `node web.mjs`.
//
// Job IDs are consecutive, so anyone can guess one. The browser that starts a report receives a
// signed cookie, which it needs to see or cancel that report. Set REPORTS_SECRET to keep the
// cookies valid across restarts and machines. An application with accounts would store each job's
// owner.
import { createHmac, randomUUID, timingSafeEqual } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { PinfoldError } from "pinfold";
import { buildReport } from "./reports.mjs";

const PAGE = readFileSync(new URL("index.html", import.meta.url));
const MAX_ROWS = 10_000;
const SECRET = process.env.REPORTS_SECRET || randomUUID();

function ownerCookie(id) {
  return `owner=${createHmac("sha256", SECRET).update(id).digest("hex")}`;
}

function isOwner(request, id) {
  const expected = Buffer.from(ownerCookie(id));
  const cookies = (request.headers.cookie ?? "").split("; ").map((cookie) => Buffer.from(cookie));
  return cookies.some((one) => one.length === expected.length && timingSafeEqual(one, expected));
}

async function start(request) {
  const rows = (await json(request).catch(() => null))?.rows;
  if (!Number.isInteger(rows) || rows < 1 || rows > MAX_ROWS) {
    return [400, { error: `rows must be an integer from 1 to ${MAX_ROWS}` }];
  }
  const { id } = await buildReport.options({ submitTimeoutMs: 5_000 }).submit(rows);
  const cookie = `${ownerCookie(id)}; Path=/reports/${id}; HttpOnly; SameSite=Strict`;
  return [202, { id }, { "Set-Cookie": cookie }];
}

async function show(job) {
  const { state, reason } = await job.status();
  const progress = await job.progress();
  const result = state === "done" ? await job.result() : null;
  return [200, { state, progress, result, error: state === "dead" ? reason : null }];
}

async function cancel(job) {
  return [200, { cancelled: await job.cancel("cancelled by the user") }];
}

async function route(request) {
  const { method, url } = request;
  const id = /^\/reports\/([^/]+)$/.exec(url)?.[1];
  if (method === "GET" && url === "/") return [200, PAGE];
  if (method === "POST" && url === "/reports") return start(request);
  if (method === "GET" && id && isOwner(request, id)) return show(buildReport.job(id));
  if (method === "DELETE" && id && isOwner(request, id)) return cancel(buildReport.job(id));
  return [404, { error: "no such page" }];
}

function describe(error) {
  if (!(error instanceof PinfoldError)) throw error;
  const isUnknown = error.codeName === "NO_NODE" || error.codeName === "INVALID_ARGUMENT";
  return [isUnknown ? 404 : 503, { error: error.message }];
}

const server = createServer(async (request, response) => {
  const [status, content, headers] = await route(request).catch(describe);
  const type = content === PAGE ? "text/html; charset=utf-8" : "application/json";
  response.writeHead(status, { "Content-Type": type, ...headers });
  response.end(content === PAGE ? PAGE : JSON.stringify(content));
});
server.listen(Number(process.env.PORT ?? 8000), "127.0.0.1", () => {
  console.log(`serving on http://127.0.0.1:${server.address().port}`);
});
