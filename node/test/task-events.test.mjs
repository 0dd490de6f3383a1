// The objects and events that a worker and a master create for every task.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Master, TaskQueue, Worker } from "../index.mjs";
import { connect, room } from "./fixtures.mjs";

test("a listener that is added to a busy master receives the events of later tasks", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/queue`;
  const queue = new TaskQueue(client, root);
  const master = await Master.start(client, root);
  await Worker.start(client, root, {}, () => "");
  await queue.result(await queue.submit(""));
  master.removeAllListeners();
  const events = [];
  const completed = new Promise((resolve) => {
    master.on("event", ({ kind, task }) => {
      events.push(`${kind} ${task}`);
      if (kind === "task_completed" && events.includes(`task_assigned ${task}`)) resolve(task);
    });
  });
  const task = await queue.submit("");
  assert.equal(await completed, task);
});

test("a copy or a proxy of an assignment has its signal and isHeld", async (t) => {
  const client = await connect(t);
  const root = `${await room(client)}/queue`;
  const queue = new TaskQueue(client, root);
  await Master.start(client, root);
  await Worker.start(client, root, {}, (assignment) =>
    [{ ...assignment }, new Proxy(assignment, {}), Object.create(assignment)].map(
      ({ signal, isHeld }) => signal === assignment.signal && !signal.aborted && isHeld,
    ),
  );
  const { result } = await queue.result(await queue.submit(""));
  assert.equal(result.toString(), "[true,true,true]");
});
