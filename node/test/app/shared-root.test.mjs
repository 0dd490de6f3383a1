// Tests of the warnings of a worker that overrides what another App has stored under its root.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { App } from "../../index.mjs";
import { hosts } from "../fixtures.mjs";
import { program, project } from "./project.mjs";

const source = (options, tasks) => `
  const app = new (require("pinfold").App)(process.env.ROOT, ${options});
  const yearly = (name, hour) => ({ name, cron: "0 " + hour + " 1 1 *" });
  app.task("ping", () => {});
  ${tasks}
  if (require.main === module) app.work();`;

const dir = project({
  "billing.cjs": source(
    "{}",
    `app.task("invoice", () => {}, { schedule: yearly("nightly", 3) });
     app.task("sweep", () => {}, { schedule: yearly("weekly", 4) });`,
  ),
  "next-billing.cjs": source(
    "{ keepResultsMs: 0 }",
    `app.task("bill", () => {}, { aliases: ["invoice"], schedule: yearly("nightly", 5) });
     app.task("sweep", () => {}, { schedule: yearly("weekly", 6) });`,
  ),
  "mail.cjs": source(
    "{ keepFailedMs: 60_000 }",
    `app.task("digest", () => {}, { schedule: yearly("nightly", 5) });
     app.task("sweep", () => {});`,
  ),
});

const COMMANDS = {
  supervised: (file) => [program, "work", file, "-p1"],
  "in-process": (file) => [process.execPath, file],
};

/** Runs a worker for one job, and checks its warnings of overrides. */
async function deploy(root, [command, ...args], expected) {
  const env = { ...process.env, PINFOLD_HOSTS: hosts, ROOT: root };
  const worker = spawn(command, args, { cwd: dir, env, stdio: ["ignore", "ignore", "pipe"] });
  const closed = once(worker, "close");
  let log = "";
  worker.stderr.on("data", (text) => (log += text));
  const warnings = () => log.split("\n").filter((line) => line.includes("shares the root"));

  const app = new App(root, { hosts });
  try {
    // The worker stores its schedules and becomes the master before it gets a job.
    await (await app.remote("ping").submit()).result({ timeoutMs: 60_000 });
    const signal = AbortSignal.timeout(60_000);
    while (warnings().length < expected.length) await once(worker.stderr, "data", { signal });
  } finally {
    worker.kill();
    await Promise.all([closed, app.close()]);
  }

  assert.equal(warnings().length, expected.length, log);
  for (const pattern of expected) assert.match(log, pattern);
}

for (const [kind, command] of Object.entries(COMMANDS)) {
  test(`a second App's ${kind} worker warns of each override once`, async () => {
    const root = `/second-${kind}-${process.pid}`;
    await deploy(root, command("billing.cjs"), []);
    await deploy(root, command("mail.cjs"), [
      /replaced a schedule .*nightly.*digest.*invoice/,
      /removed a schedule .*weekly.*sweep/,
      /shortens the retention of failed jobs from forever to 60000 ms.*keepFailedMs/,
    ]);
    await deploy(root, command("mail.cjs"), []);
  });

  test(`the ${kind} worker of an ordinary deployment does not warn`, async () => {
    const root = `/deployed-${kind}-${process.pid}`;
    await deploy(root, command("billing.cjs"), []);
    await deploy(root, command("next-billing.cjs"), []);
  });
}
