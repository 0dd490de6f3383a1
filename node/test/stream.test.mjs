// Tests of the queue of unread events in an `EventStream`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EventStream } from "../index.mjs";
import { extended } from "./extended.mjs";

function streamOf(...events) {
  const stream = new EventStream();
  for (const event of events) stream.push(event);
  return stream;
}

const take = async (stream) => (await stream.next()).value;

test("events that arrive between reads keep their order, and close drops them all", async () => {
  const stream = streamOf(1, 2, 3);
  assert.equal(await take(stream), 1);
  for (const event of [4, 5]) stream.push(event);
  assert.deepEqual([await take(stream), await take(stream), await take(stream)], [2, 3, 4]);
  stream.push(6);
  await stream.close();
  assert.equal((await stream.next()).done, true);
});

extended("reading a long backlog costs no more for each event than reading a short one", () => {
  const microsecondsToRead = (streams, length) => {
    const backlogs = Array.from({ length: streams }, () => streamOf());
    for (const stream of backlogs) for (let event = 0; event < length; event++) stream.push(event);
    const start = process.cpuUsage();
    for (const stream of backlogs) for (let left = length; left > 0; left--) void stream.next();
    const { user, system } = process.cpuUsage(start);
    return user + system;
  };
  const [short, long] = [microsecondsToRead(200, 1000), microsecondsToRead(1, 200_000)];
  assert.ok(long < 10 * short + 100_000, `${long} µs for one backlog, and ${short} µs for 200`);
});
