// Tests of `pinfold work` with modules that `NODE_OPTIONS` preloads, and with JSX files.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, realpathSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { App } from "../../index.mjs";
import { extended } from "../extended.mjs";
import { hosts } from "../fixtures.mjs";
import { program, project } from "./project.mjs";

const tasks = (result) =>
  `new (require("pinfold").App)(process.env.ROOT).task("get", () => ${result});`;

const AGENTS = {
  prints: 'console.log("started"); process.on("exit", () => console.log("stopped"));',
  "fills the pipes": 'for (const log of [console.log, console.error]) log("x".repeat(2 ** 20));',
  "keeps a timer": "setInterval(() => {}, 1000);",
  // The subprocess ends when the project is deleted.
  "starts a subprocess": `require("node:child_process")
    .spawn("sh", ["-c", "while [ -e agent.cjs ]; do sleep 0.1; done"], { stdio: "inherit" });`,
};

const JSX_LOADER =
  'for (const x of [".jsx", ".tsx"]) require.extensions[x] = require.extensions[".js"];';

let roots = 0;

/** Starts a worker that is stopped at the end of the test. */
function work(t, dir, nodeOptions, ...args) {
  const root = `/start-up-${process.pid}-${roots++}`;
  const env = { ...process.env, PINFOLD_HOSTS: hosts, NODE_OPTIONS: nodeOptions, ROOT: root };
  const stdio = ["ignore", "ignore", "pipe"];
  // A start runs Node up to three times, which can exceed the default limit on a loaded machine.
  const command = ["work", "-p1", "--import-timeout=2m", ...args];
  const worker = spawn(program, command, { cwd: dir, env, stdio });
  let log = "";
  worker.stderr.on("data", (text) => (log += text));
  const ended = once(worker, "close").then(([status]) => ({ status, log }));

  const app = new App(root, { hosts });
  t.after(() => {
    worker.kill();
    return Promise.all([ended, app.close()]);
  });
  return {
    ended,
    /** Resolves to the result of a new job, or to the worker's end. */
    get: async () => Promise.race([(await app.remote("get").submit()).result(), ended]),
    async untilReady(count) {
      const signal = AbortSignal.timeout(60_000);
      while (log.split("INFO ready").length <= count) await once(worker.stderr, "data", { signal });
    },
  };
}

for (const [habit, agent] of Object.entries(AGENTS)) {
  const dir = project({
    "agent.cjs": `globalThis.agent = "loaded"; ${agent}`,
    "tasks.cjs": tasks("globalThis.agent"),
    "syntax.mjs": "export const a = 1;\nconst = 2;",
  });

  const declare = habit === "prints" ? test : extended;

  declare(`a worker runs with a preloaded module that ${habit}`, async (t) => {
    assert.equal(await work(t, dir, "--require ./agent.cjs", "tasks.cjs").get(), "loaded");
  });

  declare(`a syntax error is located despite a preloaded module that ${habit}`, async (t) => {
    const { status, log } = await work(t, dir, "--require ./agent.cjs", "syntax.mjs").ended;
    assert.equal(status, 125);
    assert.match(log, /syntax\.mjs:2/);
  });
}

test("a preloaded module that fails is not blamed on the package", async (t) => {
  const dir = project({ "tasks.cjs": tasks("1") });
  const { status, log } = await work(t, dir, "--import absent-loader", "tasks.cjs").ended;
  assert.equal(status, 125);
  assert.match(log, /failed to start.*absent-loader/s);
  assert.doesNotMatch(log, /install the current pinfold/);
});

extended("a wrapper's filter can pass Node's output on after Node has exited", async (t) => {
  const dir = project({ "tasks.cjs": tasks("1") });
  const filter = "while kill -0 $$ 2>/dev/null; do sleep 0.05; done; exec cat";
  const wrapper = `#!/usr/bin/env bash\nexec > >(${filter})\nexec "${process.execPath}" "$@"\n`;
  writeFileSync(join(dir, "node.sh"), wrapper, { mode: 0o755 });
  assert.equal(await work(t, dir, "", "tasks.cjs", "--node", "./node.sh").get(), 1);
});

for (const extension of ["jsx", "tsx"]) {
  const file = `tasks.${extension}`;
  const declare = extension === "tsx" ? test : extended;

  declare(`a .${extension} file is found, started and reloaded`, async (t) => {
    const dir = project({ "loader.cjs": JSX_LOADER, [file]: tasks("1") });
    const worker = work(t, dir, "--require ./loader.cjs", "tasks", "--reload");
    assert.equal(await worker.get(), 1);
    await worker.untilReady(1);

    // A rename is a single change, so no child can import half of it.
    writeFileSync(join(dir, "draft"), tasks("2"));
    renameSync(join(dir, "draft"), join(dir, file));
    await worker.untilReady(2);
    assert.equal(await worker.get(), 2);
  });

  declare(`a .${extension} file without a loader gets the advice to use tsx`, async (t) => {
    const { log } = await work(t, project({ [file]: tasks("1") }), "", file).ended;
    assert.match(log, /Node cannot run JSX; .*--import tsx/);
  });
}

extended("a component does not hide the directory of the same name", async (t) => {
  const dir = project({ "jobs.tsx": "export const Jobs = () => <ul />;" });
  mkdirSync(join(dir, "jobs"));
  writeFileSync(join(dir, "jobs/index.js"), tasks('"index"'));
  assert.equal(await work(t, dir, "", "jobs").get(), "index");
});

test("a worker that starts in a deleted directory names that directory", async () => {
  const dir = join(realpathSync(project({})), "release");
  mkdirSync(dir);
  const script = 'rmdir "$1" && exec "$0" work tasks.cjs';
  const worker = spawn("sh", ["-c", script, program, dir], { cwd: dir });
  let log = "";
  worker.stderr.on("data", (text) => (log += text));
  assert.deepEqual(await once(worker, "close"), [125, null]);
  assert.ok(log.includes(`directory ${dir} has been deleted`), log);
});
