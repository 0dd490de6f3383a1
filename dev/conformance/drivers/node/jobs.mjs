// The driver for the conformance cases of jobs in Node. DRIVERS.md describes the protocol.
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setImmediate, setTimeout } from "node:timers/promises";
import { withEager, withRecording } from "../../../../node/dist/testing.js";
import { App, Client, currentTask, FatalError, Partitioner } from "../../../../node/index.mjs";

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

/** Converts a record to the names of the API table. */
function describe(record) {
  const snake = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  return Object.fromEntries(Object.entries(record).map(([name, value]) => [snake(name), value]));
}

/** Puts an App into a test mode for the rest of its life. */
function enterMode(app, mode) {
  const withMode = mode === "eager" ? withEager : withRecording;
  return new Promise((entered, failed) => {
    withMode(app, () => new Promise(() => entered()))().catch(failed);
  });
}

/** Starts a partitioner's run with one item, whose work calls `provide`. */
async function startOwner({ hosts, root }, provide) {
  const client = await Client.connect(hosts);
  const member = await Partitioner.start(client, `${root}/group`, { id: "a", items: ["item"] });
  const stopping = new AbortController();
  const ending = { has_ended: false, error: null };
  let latest;
  const work = (_item, hold) => {
    latest = hold;
    return provide(hold);
  };
  member.run(work, { signal: stopping.signal }).then(
    () => Object.assign(ending, { has_ended: true }),
    (error) => Object.assign(ending, { has_ended: true, error: error.codeName }),
  );
  return {
    close: () => client.close(),
    describe: () => ({ is_held: latest?.isHeld ?? false, ...ending }),
    async stop(isLost) {
      stopping.abort();
      if (isLost) await client.delete(latest.path);
    },
  };
}

/** Returns the operations on one App. */
async function open(opened, { grace_ms: graceMs, ...options } = {}) {
  const app = new App(opened.root, { hosts: opened.hosts, ...named(options) });
  if (opened.mode !== "server") await enterMode(app, opened.mode);
  const tasks = new Map();
  const submitted = new Map();
  const runs = [];
  const repair = new AbortController();
  const owners = [];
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
    async hang() {
      const { signal } = currentTask();
      if (!signal.aborted) await once(signal, "abort");
    },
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
    delegate: (job) => app.job(job).output,
    unlimited(n) {
      const { maxAttempts, isLastAttempt } = currentTask();
      return maxAttempts === Infinity && !isLastAttempt ? handlers.flaky(n) : handlers.fatal();
    },
    part(name) {
      runs.push(name);
      if (!name.endsWith("Error") || repair.signal.aborted) return name;
      throw Object.assign(new Error("broken"), { name });
    },
    async fan_out(attempts) {
      runs.push("fan_out");
      const plan = attempts[currentTask().attempt - 1];
      const parts = await Promise.all(plan.parts.map((name) => tasks.get("part").submit(name)));
      if (plan.combine) {
        const combined = await tasks.get("echo").submit(parts.map((job) => job.output));
        if (plan === attempts.at(-1)) return combined.output;
      }
      throw new Flaky();
    },
    async stuck() {
      runs.push("start");
      if (!repair.signal.aborted) await once(repair.signal, "abort");
      runs.push("end");
      return runs;
    },
  };
  const taskOf = ({ task: name, options }) => {
    const task = tasks.get(name) ?? app.remote(name);
    return options ? task.options(named(options)) : task;
  };
  const targetOf = (args) => (args.task ? taskOf(args) : app);
  const jobOf = (args) => (!args.task && submitted.get(args.job)) || targetOf(args).job(args.job);
  const submit = async (args) => {
    const job = await taskOf(args).submit(...(args.args ?? []));
    submitted.set(job.id, job);
    return { id: job.id, existed: job.existed };
  };
  const define = ({ name, handler = name, options, aliases, schedule }) => {
    const all = { ...named(options), aliases, schedule: schedule && named(schedule) };
    tasks.set(name, app.task(name, handlers[handler], all));
  };
  return {
    opened,
    /** Replaces a placeholder with one of the App's objects, as a reviver for `JSON.parse`. */
    resolve(_key, value) {
      if (value?.$job) return submitted.get(value.$job);
      if (value?.$output) return submitted.get(value.$output).output;
      if (value?.$outcome) return submitted.get(value.$outcome).outcome;
      return value?.$task ? taskOf({ ...value, task: value.$task }) : value;
    },
    async close() {
      await Promise.all(owners.map((owner) => owner.close()));
      await app.close({ graceMs: 0 });
    },
    task: define,
    async work({ concurrency = 4 }) {
      for (const name of Object.keys(handlers)) if (!tasks.has(name)) define({ name });
      if (opened.mode === "server") worker = await app.worker({ concurrency, graceMs });
    },
    stop: () => worker.stop(),
    async own({ ability }) {
      owners.push(await startOwner(opened, (hold) => worker.provide(ability, hold)));
    },
    disown: (args) => owners.at(-1).stop(args?.is_lost),
    owned: () => owners.at(-1).describe(),
    repair: () => repair.abort(),
    runs() {
      const counts = {};
      for (const name of runs) counts[name] = (counts[name] ?? 0) + 1;
      return { runs: counts };
    },
    submit,
    async run(args) {
      const reply = await submit(args);
      return { ...reply, value: await submitted.get(reply.id).result() };
    },
    async submit_many(args) {
      const jobs = await taskOf(args).submitMany(args.calls);
      for (const job of jobs) submitted.set(job.id, job);
      return { ids: jobs.map((job) => job.id), existed: jobs.map((job) => job.existed) };
    },
    result: async (args) => ({ value: await jobOf(args).result(named(args.with)) }),
    async info(args) {
      for (; ; await setTimeout(10)) {
        const info = await jobOf(args).info();
        if (info.state === (args.state ?? info.state)) return describe(info);
      }
    },
    status: async (args) => ({ waits_for: (await jobOf(args).status()).waitsFor }),
    workflow: (args) => jobOf(args).workflow(),
    async cancel(args) {
      const { reason, ...options } = args.with ?? {};
      const job = jobOf(args);
      return { changed: await (reason ? job.cancel(reason, options) : job.cancel(options)) };
    },
    retry: async (args) => ({ changed: await jobOf(args).retry() }),
    forget: async (args) => ({ changed: await jobOf(args).forget() }),
    run_now: async (args) => ({ changed: await jobOf(args).runNow() }),
    jobs: async (query) => ({ ids: (await app.jobs(named(query))).map(({ id }) => id) }),
    async counts(args) {
      const { workers: _workers, ...counts } = describe(await targetOf(args).counts());
      const nonzero = Object.entries(counts).filter(([, count]) => count);
      return { counts: Object.fromEntries(nonzero) };
    },
    find: async (args) => ({ id: (await taskOf(args).find(args.key))?.id ?? null }),
    pause: (args) => targetOf(args).pause(),
    resume: (args) => targetOf(args).resume(),
    set_limit: (args) => taskOf(args).setLimit(args.with ? named(args.with) : null),
    purge: async (args) => ({ count: await taskOf(args).purge(args.state, named(args.with)) }),
    retry_failed: async (args) => ({ count: await taskOf(args).retryFailed(named(args.with)) }),
    run_delayed: async (args) => ({ count: await taskOf(args).runDelayed(named(args.with)) }),
    add_schedule: (args) => app.addSchedule(args.name, args.task, named(args.schedule)),
    remove_schedule: async ({ name }) => ({ changed: await app.removeSchedule(name) }),
    schedules: async () => ({ schedules: (await app.schedules()).map(describe) }),
  };
}

const sessions = new Map();
let warnings = 0;
process.removeAllListeners("warning").on("warning", () => warnings++);
// The eager mode logs each failed job, and the cases fail many on purpose.
console.error = () => {};

async function answer({ do: verb, client, root, hosts, mode, id, op, args }) {
  const session = sessions.get(client);
  if (verb === "open") {
    sessions.set(client, await open({ root, hosts, mode }));
    return { state: "connected" };
  }
  if (verb === "close") return session.close().then(() => ({ closed: true }));
  try {
    warnings = 0;
    if (op === "app") sessions.set(client, await open(session.opened, args));
    const resolved = JSON.parse(JSON.stringify(args), session.resolve);
    const reply = await (op === "app" ? session.close() : session[op](resolved));
    // Node delivers a warning in a later tick.
    await setImmediate();
    return { id, ok: { ...reply, warnings } };
  } catch (error) {
    const { codeName, message, reason, errorType } = error;
    return { id, error: { name: codeName, message, reason, error_type: errorType } };
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  if (command.do === "exit") break;
  process.stdout.write(
    `${JSON.stringify({ client: command.client, ...(await answer(command)) })}\n`,
  );
}
