// This file is compiled but never run. It checks the types that App infers, and each marked line is
// a mistake that the types must reject.
import {
  App,
  currentTask,
  type Job,
  JobFailedError,
  JobFailure,
  RetryError,
  type Task,
} from "pinfold";
import { withApp } from "pinfold/testing";

export const app = new App("/shop", { hosts: "localhost:2181", sessionTimeoutMs: 5_000 });
export const add = app.task("add", async (x: number, y: number) => x + y, { maxAttempts: 5 });
export const find = app.task("find", (name: string, limit?: number) => (limit ? name : undefined), {
  limitKey: (name) => name.toLowerCase(),
  key: (name: string) => name,
  schedule: [{ cron: "@daily", args: ["ann"] }],
});
export const poll = app.task(
  "poll",
  async () => {
    await currentTask().report({ token: String(currentTask().token) });
    throw new RetryError(1_000);
  },
  { schedule: { everyMs: 1_000 } },
);
export const scale = app.task("scale", (x: number, factor = 2) => x * factor, {
  key: (x, factor = 2) => (x * factor).toFixed(),
});
export const log = app.task("log", (line) => String(line), { schedule: { everyMs: 1, args: [1] } });
export function define<Args extends unknown[]>(handler: (...args: Args) => void): Task<Args, void> {
  return app.task("generic", handler);
}
export const dated = new App("/dated", {
  serializer: {
    Date: {
      matches: (value) => value instanceof Date,
      encode: (date: Date) => date.toISOString(),
      decode: (text: string) => new Date(text),
    },
  },
});
export const resize = app.remote<(path: string) => Promise<{ width: number }>>("resize");
export const total = app.task("total", async (numbers: number[]): Promise<number> => {
  return (await add.submit(numbers.length, 1)).output;
});
export async function repair(): Promise<number | undefined> {
  await add.setLimit({ maxRunning: 5, maxStarts: null });
  // @ts-expect-error: a job is never in the state "dead"
  await resize.purge("dead");
  return (await add.find("key"))?.result();
}
export const alert = app.task("alert", (failure: JobFailure) => failure.reason);
export const adds = withApp(app, ({ worker }) => worker.stop());

export async function accepted(error: unknown): Promise<unknown[]> {
  const sum: number = await (await add.submit(1, 2)).result();
  const direct: Promise<number> = add(1, 2);
  const found: Job<string | null> = await find.options({ priority: 5 }).submit("ann");
  const { width } = await (await resize.submit("cat.png")).result({ timeoutMs: 1_000 });
  const parts = await add.submitMany([[1, 2]]);
  await total.options({ after: parts, onFailure: alert }).submit(parts.map((part) => part.output));
  await app.jobs({ state: "failed", task: add });
  await scale.options({ notBeforeMs: new Date() }).submit(1);
  await log.submit({ any: "value" });
  await app.remote("untyped").submit(1, "two");
  const again: number = await app.job<number>(found.id).result();
  const isLate = error instanceof JobFailedError && error.cause === "deadline";
  return [sum, direct, width, again, isLate];
}

export async function refused(): Promise<unknown> {
  // @ts-expect-error an argument has the wrong type
  await add.submit("1", 2);
  // @ts-expect-error an argument does not have the type of its default value
  await scale.submit(1, "2");
  // @ts-expect-error an argument is missing
  await add.options({ priority: 5 }).submit(1);
  // @ts-expect-error each call is a list of the task's arguments
  await add.submitMany([[1, "2"]]);
  // @ts-expect-error a remote task has the given signature
  await resize.submit(7);
  // @ts-expect-error the option is called maxAttempts
  app.task("a", () => 1, { attempts: 5 });
  // @ts-expect-error the key function gets the task's arguments
  app.task("b", (id: number) => id, { limitKey: (id: string) => id });
  // @ts-expect-error the schedule must pass the task's arguments
  app.task("c", (id: number) => id, { schedule: { cron: "@daily" } });
  // @ts-expect-error an output has the type of the result
  await total.submit([(await find.submit("ann")).output]);
  // @ts-expect-error the task of onFailure receives a JobFailure
  add.options({ onFailure: total });
  // @ts-expect-error the result is a number
  const text: string = await (await add.submit(1, 2)).result();
  return text;
}

export async function units(): Promise<number> {
  const options = { submitOnce: true, onFailure: app.task("page", () => {}) };
  const sum = app.task(
    "sum",
    (all: (number | JobFailure)[]) => all.map((it) => (it instanceof JobFailure ? 0 : it)),
    options,
  );
  const part = await add.submit(1, 2);
  const report: Job<number[]> = await sum.submit([part.outcome]);
  // @ts-expect-error an outcome can be a failure
  await total.submit([part.outcome]);
  // @ts-expect-error the option is only for the definition
  sum.options({ submitOnce: true });
  await report.cancel({ workflow: true });
  return (await report.workflow()).done;
}

export async function policies(): Promise<unknown> {
  const other = new App("/other", {
    taskDefaults: { maxAttempts: Infinity, retryOn: [TypeError] },
  });
  const call = other.task("call", (id: number) => id, { retryOn: (error) => error.code === 1 });
  other.middleware(async (task, next) => [task.args.length, await next()]);
  await other.addSchedule("a", call.options({ priority: 1 }), { cron: "@daily", args: [1] });
  await other.addSchedule("b", "remote", { everyMs: 100 });
  await app.addSchedule("c", poll, { everyMs: 100 });
  await app.addSchedule("d", log, { everyMs: 100, args: ["line"] });
  // @ts-expect-error the schedule must pass the task's arguments
  await other.addSchedule("e", call, { cron: "@daily", args: ["1"] });
  // @ts-expect-error the option is only for the definition
  call.options({ retryOn: [TypeError] });
  return (await other.schedules())[0]?.nextAt;
}
