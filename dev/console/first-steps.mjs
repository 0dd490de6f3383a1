// Tests what a new user sees: an empty server, and the steps of the README.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import {
  button,
  checkAndCapture,
  consoleUrl,
  logIn,
  page,
  pinfold,
  startServer,
  submitLogin,
  waitForOutput,
  waitForText,
} from "./harness.mjs";

const ROOT = new URL("../../", import.meta.url);
const README = readFileSync(new URL("README.md", ROOT), "utf8");
const BUILT = dirname(process.env.PINFOLD_PROGRAM);

export function emptyServerTests() {
  test("a server without an administrator shows the command that creates one", async (t) => {
    const { child, url, hosts } = await startServer("new", []);
    t.after(() => child.kill());
    await page.goto(`${url}#tree/zookeeper`);
    await waitForText("This server has no administrator");
    await checkAndCapture("no-administrator");
    const command = await page.innerText("pre");
    assert.ok(readFileSync(new URL("docs/servers/console.md", ROOT), "utf8").includes(command));
    pinfold(...command.split(" ").slice(1), "--hosts", hosts);
    await submitLogin("admin:PASSWORD");
    await page.getByRole("heading", { name: "/zookeeper" }).waitFor();
    await button("Log out").click();
    await waitForText("An administrator can read and change");
    assert.doesNotMatch(await page.innerText("main"), /pinfold acl|quota/);
  });

  test("the console suggests a first step, and then shows its result", async (t) => {
    await page.goto(consoleUrl);
    await logIn();
    await waitForText("pinfold create /greeting hello");
    await checkAndCapture("empty");
    pinfold("create", "/greeting", "hello");
    t.after(() => pinfold("delete", "/greeting"));
    await page.getByRole("link", { name: "greeting" }).waitFor();
    await waitForText("with the server");
    assert.doesNotMatch(await page.innerText("main"), /1970|1969/);
  });
}

export function readmeTests() {
  const env = { ...process.env, NO_COLOR: "1", PINFOLD_HOSTS: "127.0.0.1:0" };
  let cwd;
  let worker;
  let address;

  /** Returns the arguments with which `sh` runs `command` after `. target/activate`. */
  const activated = (command) => ["-c", `. "$0" && ${command}`, join(BUILT, "../activate")];
  const run = (command) => execFileSync("sh", activated(command), { cwd, env, encoding: "utf8" });
  const fromReadme = (command) => {
    assert.ok(README.includes(command), `the README does not have: ${command}`);
    return command;
  };

  before(async () => {
    execFileSync(join(BUILT, "xtask"), ["build"]);
    cwd = mkdtempSync(join(tmpdir(), "pinfold-readme-"));
    for (const name of ["shop.py", "elect.c"]) {
      copyFileSync(new URL(`examples/guides/front/${name}`, ROOT), join(cwd, name));
    }
    const work = activated(`exec ${fromReadme("pinfold work shop:app --dev")}`);
    worker = spawn("sh", work, { cwd, env, stdio: ["ignore", "ignore", "pipe"] });
    const log = await waitForOutput(worker, worker.stderr, /^(.*) ready /s);
    [, env.PINFOLD_HOSTS] = /serving on ([\d.:]+)/.exec(log);
    [, address] = /open the console at (\S+)/.exec(log);
  });

  after(async () => {
    if (worker?.kill()) {
      await once(worker, "exit");
    }
    rmSync(cwd, { recursive: true });
  });

  test("the programs need only their own commands", () => {
    assert.equal(run(fromReadme("python shop.py")), "3\n");
    assert.equal(run(fromReadme("cc elect.c -lpinfold -o elect && ./elect")), "m1 is the master\n");
  });

  test("a job fails, and succeeds after a retry in the console", async () => {
    run(fromReadme("python -c 'import shop; shop.read_order.submit()'"));
    await page.goto(address);
    const retry = page.getByRole("button", { name: /^Retry .* with FileNotFoundError/ });
    await page.getByRole("button", { name: /^Retry .* with File/, disabled: false }).waitFor();
    await checkAndCapture("readme");
    run(fromReadme("echo tea > order.txt"));
    await retry.click();
    await button("Confirm").click();
    await waitForText("1 job was retried.");
    await button("Close").click();
    await page.getByLabel("1 done of read_order", { exact: true }).waitFor();
  });

  test("the password leaves the address, and lasts through a reload until the logout", async () => {
    await page.goto("about:blank");
    await page.goto(address.replace("#?", "#board/shop?tab=workers&"));
    await page.getByRole("region", { name: "Workers" }).waitFor();
    assert.equal(new URL(page.url()).hash, "#board/shop?tab=workers");
    await page.reload();
    await page.getByRole("region", { name: "Workers" }).waitFor();
    await button("Log out").click();
    await page.reload();
    await button("Log in").waitFor();
  });

  test("a job is cancelled in the console", async () => {
    const job = run("pinfold queue submit /shop x --delay 1h").trim();
    await page.goto(address.replace("#?", `#board/shop?job=${job}&`));
    await page.getByRole("heading", { name: job }).waitFor();
    await page.getByRole("button", { name: /^Cancel/ }).click();
    await button("Confirm").click();
    await waitForText("was cancelled.");
    assert.match(run(`pinfold queue status /shop ${job}`), /cancelled/);
  });
}
