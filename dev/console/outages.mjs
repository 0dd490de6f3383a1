// Tests what the console says and keeps while its server hangs, is down or restarts.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import {
  ADMIN,
  button,
  checkAndCapture,
  dialog,
  freePorts,
  logIn,
  page,
  pinfold,
  startServer,
  submitLogin,
  superUser,
  useOwnPage,
  waitForText,
} from "./harness.mjs";
import { id } from "./jobs.mjs";
import { importQueue, times, waiting } from "./queues.mjs";

/** Starts a server that can be restarted at the same address, and a page for it. */
async function startOwnServer(context, name) {
  const [port] = await freePorts(1);
  const server = {
    start: async (login = ADMIN) =>
      Object.assign(server, await startServer(name, [superUser(login)], port)),
    stop: () => server.child.kill("SIGKILL") && once(server.child, "exit"),
    run: (...args) => pinfold(...args, "--hosts", server.hosts),
  };
  await useOwnPage(context);
  context.after(server.stop);
  return server.start();
}

async function openEditor(server) {
  server.run("create", "/note", "old");
  await page.goto(`${server.url}#tree/note`);
  await logIn();
  await page.getByText("Edit", { exact: true }).click();
  await page.getByLabel("New data").fill("draft");
  await page.getByLabel("Child name").fill("typed");
}

async function assertDraftIsSaved(server) {
  assert.equal(await page.getByLabel("New data").inputValue(), "draft");
  assert.equal(await page.getByLabel("Child name").inputValue(), "typed");
  await button("Set").click();
  await waitForText("The data was set.");
  assert.equal(server.run("get", "/note"), "draft");
}

export function outageTests() {
  test("neither a read nor a change waits for ever for a server that hangs", async (t) => {
    const server = await startOwnServer(t, "hanging");
    importQueue("/jobs", [waiting("resize")], server.hosts);
    await page.goto(`${server.url}#board/jobs?job=${id(0)}`);
    await logIn();
    await button(`Cancel ${id(0)}`).click();
    await button("Confirm").click({ trial: true });
    server.child.kill("SIGSTOP");
    await button("Confirm").click();
    await waitForText("The server does not answer. The change may or may not have been applied.");
    const notice = page.getByText(/does not answer\. The page shows old data, from \d\d:\d\d:\d\d/);
    await notice.waitFor();
    await checkAndCapture("hanging");
    server.child.kill("SIGCONT");
    await notice.waitFor({ state: "detached" });
  });

  test("the editor keeps a draft and the error of its Set through a restart", async (t) => {
    const server = await startOwnServer(t, "restarted");
    await openEditor(server);
    await server.stop();
    await button("Set").click();
    const notice = page.getByText("The page shows old data");
    await notice.waitFor();
    await server.start();
    await notice.waitFor({ state: "detached" });
    await waitForText("The change may or may not have been applied.");
    await assertDraftIsSaved(server);
  });

  test("a changed password ends the login, and the draft returns with the next one", async (t) => {
    const server = await startOwnServer(t, "renewed");
    await openEditor(server);
    await server.stop();
    await server.start("admin:renewed");
    await waitForText("The server no longer accepts your login.");
    assert.doesNotMatch(await page.innerText("header"), /Logged in/);
    await submitLogin("admin:renewed");
    await assertDraftIsSaved(server);
  });

  test("a bulk dialog and a workflow that are opened in an outage recover", async (t) => {
    const server = await startOwnServer(t, "recovering");
    importQueue("/jobs", times(3, waiting("resize")), server.hosts);
    await page.goto(`${server.url}#board/jobs?tab=waiting`);
    await logIn();
    await button("Cancel all 3").waitFor();
    await server.stop();
    await button("Cancel all 3").click();
    await dialog().getByText("The server cannot be reached.").waitFor();
    await server.start();
    await button("Confirm").click();
    await waitForText("3 jobs were cancelled.");
    assert.equal(await dialog().getByRole("alert").count(), 0);
    await button("Close").click();

    await server.stop();
    await page.goto(`${server.url}#board/jobs?workflow_of=${id(1)}`);
    await page.getByRole("heading", { name: "Workflows that need" }).waitFor();
    await waitForText("The server cannot be reached.");
    await server.start();
    await page.getByRole("heading", { name: `Workflow resize ${id(1)}` }).waitFor();
  });
}
