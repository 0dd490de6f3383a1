// Measures a task queue: PROGRAM ADDRESS CONCURRENCY BYTES TASKS [SINGLES].
//
// The program submits TASKS tasks in bulk, drains them with one worker, and then runs SINGLES tasks
// one at a time. It checks every result, and prints its report as one line of JSON. It also prints
// a line at the start of each submit, and at the start and the end of each drain, at which the
// harness reads the CPU time.

import { create, handle } from "./values.mjs";

const BATCH = 1000;
const MAX_WARMUP_TASKS = 5000;
/** @type {(tasks: number) => number} */
const warmupTasks = (tasks) => Math.min(Math.ceil(tasks / 10), MAX_WARMUP_TASKS);

const [, program, hosts, ...rest] = process.argv;
const numbers = rest.map(Number);
if (![3, 4].includes(numbers.length) || !numbers.every((it) => Number.isInteger(it) && it > 0)) {
  console.error(`usage: ${program} ADDRESS CONCURRENCY BYTES TASKS [SINGLES] (positive integers)`);
  process.exit(2);
}
const [, bytes, tasks, singles = 0] = numbers;
export const address = hosts;
export const concurrency = numbers[0];

/**
 * @typedef {object} MeasuredQueue A queue with the handler of `values.mjs`.
 * @property {(payloads: unknown[]) => Promise<unknown>} [warmUp] Runs tasks in a worker that has a
 *   process of its own, and suspends it until the drain.
 * @property {(payloads: unknown[]) => Promise<string[]>} submit Submits tasks and returns the IDs.
 * @property {() => Promise<unknown>} [prepare] Prepares the drain. Its time does not count.
 * @property {(count: number) => Promise<void>} drain Starts the worker, and waits until `count`
 *   results are stored. The worker keeps running.
 * @property {(ids: string[]) => Promise<string[]>} results Reads stored results.
 * @property {(payload: string) => Promise<string>} [run] Submits a task and waits for its result.
 * @property {() => Promise<void>} close Stops the worker.
 */

/**
 * Measures a queue and prints the report. A shorter run on another queue warms up the JIT compiler.
 *
 * @param {{version?: string, durability: string}} system
 * @param {(name: string) => MeasuredQueue} openQueue
 */
export async function measure(system, openQueue) {
  const name = `bench-${process.pid}`;
  await runPhases(openQueue(`${name}-warmup`), warmupTasks(tasks), Math.ceil(singles / 5));
  console.log(JSON.stringify({ ...system, ...(await runPhases(openQueue(name), tasks, singles)) }));
}

/** @type {(queue: MeasuredQueue, tasks: number, singles: number) => Promise<object>} */
async function runPhases(queue, tasks, singles) {
  const batches = [];
  for (let first = 0; first < tasks; first += BATCH) {
    const length = Math.min(BATCH, tasks - first);
    batches.push(Array.from({ length }, (_, offset) => create(first + offset, bytes)));
  }
  await queue.warmUp?.(batches.flat().slice(0, warmupTasks(tasks)));
  const ids = [];
  console.log("submit started");
  const submit = await time(async () => {
    for (const batch of batches) ids.push(await queue.submit(batch));
  });
  await queue.prepare?.();
  console.log("drain started");
  const drain = await time(() => queue.drain(tasks));
  console.log("drain ended");
  for (const [index, batch] of batches.entries()) {
    const results = await queue.results(ids[index]);
    for (const [offset, payload] of batch.entries()) check(payload, results[offset]);
  }
  const latencies = [];
  for (let index = 0; index < singles; index += 1) {
    const payload = create(index, bytes);
    const started = performance.now();
    check(payload, await queue.run(payload));
    latencies.push((performance.now() - started) * 1e3);
  }
  await queue.close();
  latencies.sort((a, b) => a - b);
  return {
    tasks,
    submitted_per_second: tasks / (submit.ended - submit.started),
    drain_started: drain.started,
    drain_ended: drain.ended,
    single_p50_us: latencies[Math.floor(singles * 0.5)],
    single_p99_us: latencies[Math.floor(singles * 0.99)],
  };
}

/** @type {(phase: () => Promise<void>) => Promise<{started: number, ended: number}>} */
async function time(phase) {
  const seconds = () => Number(process.hrtime.bigint()) / 1e9;
  const started = seconds();
  await phase();
  return { started, ended: seconds() };
}

/** @type {(payload: unknown, result: string) => void} */
function check(payload, result) {
  const expected = handle(payload);
  if (result !== expected) throw new Error(`a task returned ${result} instead of ${expected}`);
}
