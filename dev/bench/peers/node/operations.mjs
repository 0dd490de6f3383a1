// Times one operation on many jobs, items or members: PROGRAM ADDRESS CONCURRENCY BYTES COUNT.
//
// The variable BENCH_CASE names the operation. The output is that of `backlog.mjs`, in which the
// operation takes the place of the drain.

const [, , hosts, ...numbers] = process.argv;
const [slots, bytes, count] = numbers.map(Number);
export const address = hosts;
export const concurrency = slots;

/**
 * @callback Operation Prepares a queue or a recipe, times the operation, and checks its effect.
 * @param {string} name The name of a new queue or recipe.
 * @param {string[]} texts A distinct payload for each job, item or member.
 * @param {<T>(operation: () => Promise<T>) => Promise<T>} timed Runs the part that counts.
 * @returns {Promise<void>}
 */

/**
 * Times an operation and prints the report. A smaller run warms up the JIT compiler.
 *
 * @param {{version?: string, durability: string}} system
 * @param {Record<string, Operation>} operations
 */
export async function measure(system, operations) {
  const operation = operations[process.env.BENCH_CASE];
  const texts = Array.from({ length: count }, (_, index) => `k${index}`.padEnd(bytes, "x"));
  const report = { ...system, tasks: count };
  const seconds = () => Number(process.hrtime.bigint()) / 1e9;
  await operation("warmup", texts.slice(0, Math.ceil(count / 10)), (run) => run());
  await operation("bench", texts, async (run) => {
    console.log("drain started");
    report.drain_started = seconds();
    const value = await run();
    report.drain_ended = seconds();
    console.log("drain ended");
    return value;
  });
  console.log(JSON.stringify(report));
}
