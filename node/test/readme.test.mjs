// Tests a JSON worker that completes, rejects and gives back tasks.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FatalError, GiveBackError, Master, TaskQueue, Worker } from "../index.mjs";
import { connect, room } from "./fixtures.mjs";

test("tasks", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/app`;
  const master = await Master.start(client, root, { id: "m1" });
  // Gets the payload from JSON, and what it answers is the result as JSON.
  const double = Worker.json((number, assignment) => {
    if (typeof number !== "number") throw new FatalError("no number"); // another attempt is no use
    if (number >= 2 ** 31) throw new GiveBackError(); // for another worker; it does not count
    return assignment.signal.aborted ? null : number * 2; // aborts when the task is another's
  });
  const worker = await Worker.start(client, root, { id: "w1", capacity: 4 }, double);

  const queue = new TaskQueue(client, root);
  const task = await queue.submitJson(21, { maxAttempts: 5, startToCloseMs: 60_000 });
  const { result } = await queue.result(task); // a Buffer
  assert.equal(JSON.parse(result), 42);
  const signal = AbortSignal.timeout(30_000);
  const bad = await queue.submitJson("21");
  await assert.rejects(queue.result(bad, { signal }), /no number/);
  const large = await queue.submitJson(2 ** 31);
  const other = await Worker.start(client, root, { id: "w2" }, () => "large");
  await worker.pause();
  assert.equal((await queue.result(large, { signal })).attempt, 1);
  for (const recipe of [other, worker, master]) await recipe.stop();
});
