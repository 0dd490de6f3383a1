// Tests of old releases of Node. `cargo x test frameworks` runs this file, with the directories of
// their programs in OLDEST_NODE and UNSUPPORTED_NODE.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { delimiter } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { program, project } from "../app/project.mjs";
import { hosts } from "../fixtures.mjs";

const { OLDEST_NODE, UNSUPPORTED_NODE } = process.env;
const run = promisify(execFile);

const cwd = project({
  "tasks.mjs": `
    import { App } from "pinfold";
    export const app = new App(process.env.ROOT);
    export const add = app.task("add", (x, y) => x + y);`,
  "caller.mjs": `
    import { add } from "./tasks.mjs";
    console.log(await (await add.submit(2, 3)).result());`,
  "polyfill.cjs": `
    String.prototype.isWellFormed = function () {
      return !/\\p{Surrogate}/u.test(this);
    };
    String.prototype.toWellFormed = function () {
      return this.replace(/\\p{Surrogate}/gu, "\\uFFFD");
    };`,
});
const WORK = ["work", "tasks.mjs", "--processes", "1"];
let count = 0;

/** Returns the options of a process that finds `node` in `directory`, and has a new queue. */
function using(directory, variables = {}) {
  assert.ok(directory, "OLDEST_NODE or UNSUPPORTED_NODE is not set");
  const PATH = directory + delimiter + process.env.PATH;
  const ROOT = `/runtimes-${process.pid}-${++count}`;
  return { cwd, env: { ...process.env, PATH, ROOT, PINFOLD_HOSTS: hosts, ...variables } };
}

async function assertRunsJob(t, options) {
  const worker = spawn(program, WORK, { ...options, stdio: ["ignore", "ignore", "inherit"] });
  const exited = once(worker, "exit");
  t.after(() => worker.kill() && exited);

  const { stdout } = await Promise.race([
    run("node", ["caller.mjs"], { ...options, signal: t.signal }),
    exited.then(([code]) => assert.fail(`the worker exited with the status ${code}`)),
  ]);
  assert.equal(stdout, "5\n");
}

test("the oldest Node submits and runs a job", (t) => assertRunsJob(t, using(OLDEST_NODE)));

test("on Node 18, a program and a worker fail with the name of the minimum", async () => {
  const options = using(UNSUPPORTED_NODE);
  const error = { stderr: /Node 20 or later is required, but this is v18\./ };
  await assert.rejects(run("node", ["tasks.mjs"], options), error);
  await assert.rejects(run(program, WORK, options), error);
});

test("Node 18 is not refused if a polyfill is loaded first", (t) =>
  assertRunsJob(t, using(UNSUPPORTED_NODE, { NODE_OPTIONS: "--require ./polyfill.cjs" })));
