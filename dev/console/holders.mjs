// Tests of the page for elections, locks and partitioners, whose clients run in Python.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { hostname } from "node:os";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import {
  button,
  checkAndCapture,
  HOSTILE,
  logIn,
  open,
  page,
  serverAddress,
  submitLogin,
  waitForOutput,
  waitForText,
} from "./harness.mjs";

const row = (path) => page.getByRole("listitem").filter({ hasText: path });

/** Opens the page with the row of `path` expanded, and waits until it shows `state`. */
async function expand(path, state) {
  await open(`holders${path}`);
  await row(path).locator("summary").getByText(state).waitFor();
}

export function holderTests() {
  let clients;

  before(async () => {
    const program = fileURLToPath(new URL("holders.py", import.meta.url));
    const built = dirname(process.env.PINFOLD_PROGRAM);
    execFileSync(join(built, "xtask"), ["build", "python"]);
    const python = join(built, "../venv/bin/python");
    const stdio = ["pipe", "pipe", "inherit"];
    clients = spawn(python, [program, serverAddress(), HOSTILE], { stdio });
    await waitForOutput(clients, clients.stdout, /(ready)/);
    await open("holders");
    await logIn();
  });
  after(async () => {
    clients.stdin.end();
    await once(clients, "exit");
  });

  test("the list names the holders, and starts with the stuck moves", async () => {
    await open("holders");
    await row("/billing/leader").getByText(`${hostname()}-${clients.pid}`).waitFor();
    await row("/pool").getByText("1 waiting").waitFor();
    await row("/regions").getByText("Settled").waitFor();
    const paths = await page.locator("summary .name").allInnerTexts();
    assert.deepEqual(paths.slice(0, 3), ["/consumers", "/devices", "/billing/leader"]);
    await checkAndCapture("holders");

    await row("/pool").getByText("/pool").click();
    await page.getByLabel("Clients of /pool").getByText("Waits").waitFor();
    await row("/regions").getByText("/regions").click();
    await page.getByRole("img", { name: "3 items by owner, 0 moving" }).waitFor();
    await checkAndCapture("holders-3");
    assert.equal(await page.locator("main button").count(), 0, "the page changes nothing");
  });

  test("a partitioner shows its moving items, and finds the owner of any item", async () => {
    await expand("/consumers", /\d+ moving/);
    await page.getByRole("img", { name: /^64 items by owner, [1-9]/ }).waitFor();
    await page.getByLabel("Items of /consumers").getByText("web-4").first().waitFor();
    await page.getByRole("row", { name: /^web-1 .* to release/ }).waitFor();
    await checkAndCapture("holders-64");

    await expand("/devices", /\d+ moving/);
    await page.getByRole("img", { name: /^5,000 items by owner/ }).waitFor();
    await checkAndCapture("holders-5000");
    await page.getByLabel("Find an item").fill("device-4999");
    await page.getByRole("row", { name: /^device-4999 gateway-\d/ }).waitFor();
  });

  test("the picture leaves out the words that all items start with", async () => {
    for (const [name, prefix, labels] of [
      ["teens", "shard", ["10", "11", "19"]],
      ["nested", "eu-", ["orders-", "orders-retry"]],
      ["camel", "orders", ["East", "Europe"]],
      ["letter", "", ["america", "asia"]],
      ["single", "", ["orders-events-0"]],
      ["numbers", "orders-events-", Array.from({ length: 24 }, (_, at) => String(at))],
    ]) {
      const path = `/names/${name}`;
      await expand(path, "Settled");
      const picture = row(path).getByRole("img");
      await picture.getByTitle(`${prefix}${labels[0]}: web-`).waitFor();
      assert.deepEqual(await picture.locator("span").allInnerTexts(), labels);
      const caption = await row(path).getByText("The division is").innerText();
      assert.equal(/start with (.*)\.$/.exec(caption)?.[1] ?? "", prefix);
    }
    await checkAndCapture("holders-names");
  });

  test("paths, IDs, items and data stay text", async () => {
    await open("holders");
    await page.getByLabel("Filter by path").fill("onerror");
    await row("/pool").waitFor({ state: "detached" });
    await page.getByText(`/${HOSTILE}`, { exact: true }).click();
    await page.getByTitle(`item ${HOSTILE}: member ${HOSTILE}`).waitFor();
    await page.getByText(`/${HOSTILE}/lock`, { exact: true }).click();
    await waitForText(`data ${HOSTILE}`);
    await checkAndCapture("holders-text");
  });

  test("the sessions have names", async () => {
    await open("sessions");
    await waitForText(`${hostname()}-${clients.pid}`);
    await waitForText(`name ${HOSTILE}`);
    await checkAndCapture("holders-sessions");
  });

  test("a team sees its own lock, but no address", async () => {
    await open("holders/team-locks/nightly");
    await button("Log out").click();
    await submitLogin("locks:four");
    await page.getByLabel("Clients of /team-locks/nightly").getByText("Holds").waitFor();
    assert.doesNotMatch(await page.innerText("main"), /127\.0\.0\.1/);
    await button("Log out").click();
  });
}
