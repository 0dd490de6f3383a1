// A producer, a relay or a worker for `test_outbox_faults.py`. See `outbox_orders.py`.

import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { App, currentTask } from "pinfold";

const { ROLE, QUEUE = "", KILL_AT, KILL_FROM = "0" } = process.env;
export const app = new App(QUEUE, { sessionTimeoutMs: 2000 });
const pool = new pg.Pool().on("error", () => {});
let isArmed = ROLE === "relay";

/** @param {string} line */
function say(line) {
  writeSync(1, `${line}\n`);
}

/** @param {string} step */
function reach(step) {
  if (!isArmed || step !== KILL_AT) return;
  say(`killed ${step}`);
  process.kill(process.pid, "SIGKILL");
}

/**
 * Finds the steps of a relay in its statements, each of which commits by itself.
 * @param {string} sql
 * @param {unknown[]} parameters
 */
async function query(sql, parameters) {
  const isDeletion = sql.startsWith("DELETE");
  if (isDeletion) reach("before deleting");
  const result = await pool.query(sql, parameters);
  if (isDeletion) {
    reach("after deleting");
  } else if (sql.includes("payload") && !sql.includes("error") && result.rowCount) {
    reach("after reading");
    setTimeout(reach, Math.random() * 5, "while storing");
  }
  return result;
}

if (ROLE !== "worker") app.outbox({ query }, { dialect: "postgresql" });
// A relay runs no jobs, so that its death delays none.
app.task(ROLE === "relay" ? "unused" : "ship", (order) => say(`ran ${order} ${currentTask().id}`));

/**
 * @param {pg.Client} client
 * @param {string} order
 * @param {number} number
 */
async function place(client, order, number) {
  await client.query("INSERT INTO outbox_orders VALUES ($1)", [order]);
  reach("after ordering");
  await app.remote("ship", number % 3 === 0 ? { keepResultMs: false } : {}).submitIn(client, order);
  reach("after submitting");
}

/**
 * @param {pg.Client} client
 * @param {number} number
 */
async function transact(client, number) {
  const order = `node-${number}`;
  await client.query("BEGIN");
  if (number % 10 === 1) await client.query("SAVEPOINT part");
  await place(client, order, number);
  if (number % 10 === 1) await client.query("RELEASE part");
  if (number % 10 === 2) {
    await client.query("SAVEPOINT part");
    await place(client, `${order}-undone`, number);
    await client.query("ROLLBACK TO part");
  }
  await client.query(number % 10 === 0 ? "ROLLBACK" : "COMMIT");
  reach("after committing");
}

/** @param {number} first */
async function produce(first) {
  let client;
  for (let number = first; ; number++) {
    isArmed = number >= Number(KILL_FROM);
    say(`began ${number}`);
    const started = performance.now();
    try {
      if (!client) {
        client = new pg.Client().on("error", () => {});
        await client.connect();
      }
      await transact(client, number);
      say(`succeeded ${(performance.now() - started) / 1000}`);
    } catch (error) {
      say(`failed ${error}`);
      client = undefined;
      await sleep(200);
    }
    // Leave time for the step to be reached, or for an outage to pass.
    if (isArmed) await sleep(20);
  }
}

if (process.argv[1]?.endsWith("outbox_orders.mjs")) {
  await (ROLE === "producer" ? produce(Number(process.argv[2])) : app.work());
}
