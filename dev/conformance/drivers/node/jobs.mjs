// The driver for the conformance cases of jobs in Node. DRIVERS.md describes the protocol.
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setImmediate, setTimeout } from "node:timers/promises";
import { App, currentTask, FatalError } from "../../../../node/index.mjs";

class Flaky extends Error {
  name = "Flaky";
}

/** Converts options from the names of the API table. */
function named(options = {}) {
  const convert = ([name, value]) => {
    const camel = name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
    if (name === "task_defaults") return [camel, named(value)];
    if (value?.argument !== undefined) return [camel, (...args) => args[value.argument]];
    return [
      name === "start_to_close_ms" ? "timeLimitMs" : camel,
      value === "inf" ? Infinity : value,
    ];
  };
  return Object.fromEntries(Object.entries(options).map(convert));
}

/** Returns the operations on one App. */
function open(root, hosts, options) {
  const [app, tasks] = [new App(root, { hosts, ...named(options) }), new Map()];
  let worker;
  const handlers = {
    echo: (value) => value,
    add: (x, y) => x + y,
    flaky(n) {
      if (currentTask().attempt < n) throw new Flaky();
      return currentTask().attempt;
    },
    fatal() {
      throw new FatalError("fatal");
    },
    hang: async () => void (await once(currentTask().signal, "abort")),
    context: () => ({ max_attempts: currentTask().maxAttempts, metadata: currentTask().metadata }),
    forward: async (value) => (await app.remote("echo").submit(value)).output,
    async parent(value) {
      const [isFirst, entries] = [currentTask().attempt === 1, Object.entries(value).sort()];
      const job = await app
        .remote("echo")
        .submit(Object.fromEntries(isFirst ? entries.reverse() : entries));
      if (isFirst) throw new Flaky();
      return job.id;
    },
  };
  const taskOf = ({ task: name, options }) => {
    const task = tasks.get(name) ?? app.remote(name);
    return options ? task.options(named(options)) : task;
  };
  const withOutputs = (args = []) =>
    args.map((it) => (it?.$output ? app.job(it.$output).output : it));
  const define = ({ name, handler = name, options, aliases, schedule }) => {
    const all = { ...named(options), aliases, schedule: schedule && named(schedule) };
    tasks.set(name, app.task(name, handlers[handler], all));
  };
  return {
    root,
    hosts,
    close: () => app.close({ graceMs: 0 }),
    task: define,
    async work({ concurrency = 4 }) {
      for (const name of Object.keys(handlers)) if (!tasks.has(name)) define({ name });
      worker = await app.worker({ concurrency });
    },
    stop: () => worker.stop(),
    async submit(args) {
      const { id, existed } = await taskOf(args).submit(...withOutputs(args.args));
      return { id, existed };
    },
    async submit_many(args) {
      const jobs = await taskOf(args).submitMany(args.calls.map(withOutputs));
      return { ids: jobs.map(({ id }) => id) };
    },
    result: async ({ job }) => ({ value: await app.job(job).result() }),
    async info(args) {
      for (; ; await setTimeout(10)) {
        const { name, state, attempts, cause, errorType } = await app.job(args.job).info();
        if (state === (args.state ?? state))
          return { name, state, attempts, cause, error_type: errorType };
      }
    },
    cancel: async ({ job }) => ({ changed: await app.job(job).cancel() }),
    retry: async ({ job }) => ({ changed: await app.job(job).retry() }),
    jobs: async (query) => ({ ids: (await app.jobs(named(query))).map(({ id }) => id) }),
    find: async (args) => ({ id: (await taskOf(args).find(args.key))?.id ?? null }),
    pause: (args) => taskOf(args).pause(),
    resume: (args) => taskOf(args).resume(),
    purge: async (args) => ({ count: await taskOf(args).purge(args.state) }),
    add_schedule: (args) => app.addSchedule(args.name, taskOf(args), named(args.schedule)),
    schedules: async () => ({ names: (await app.schedules()).map(({ name }) => name) }),
  };
}

const sessions = new Map();
let warnings = 0;
process.removeAllListeners("warning").on("warning", () => warnings++);

async function answer({ do: verb, client, root, hosts, id, op, args }) {
  const session = sessions.get(client);
  if (verb === "open") {
    sessions.set(client, open(root, hosts));
    return { state: "connected" };
  }
  if (verb === "close") return session.close().then(() => ({ closed: true }));
  try {
    warnings = 0;
    if (op === "app") sessions.set(client, open(session.root, session.hosts, args));
    const reply = await (op === "app" ? session.close() : session[op](args));
    // Node delivers a warning in a later tick.
    await setImmediate();
    return { id, ok: { ...reply, warnings } };
  } catch (error) {
    return { id, error: { name: error.codeName, message: error.message } };
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  if (command.do === "exit") break;
  process.stdout.write(
    `${JSON.stringify({ client: command.client, ...(await answer(command)) })}\n`,
  );
}
