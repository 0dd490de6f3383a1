// Tests that no navigation, key or other client ends an action or drops a draft in silence.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  button,
  checkAndCapture,
  dialog,
  holdRequests,
  open,
  openAsAdmin,
  page,
  pinfold,
  useOwnPage,
  waitForText,
} from "./harness.mjs";
import { id } from "./jobs.mjs";
import { countChildren, importQueue, times, waiting } from "./queues.mjs";

/** Reloads the page, and returns `true` if the browser has asked first. */
async function asksBeforeReload() {
  let hasAsked = false;
  const onDialog = () => {
    hasAsked = true;
  };
  page.on("dialog", onDialog);
  await page.reload();
  page.off("dialog", onDialog);
  return hasAsked;
}

async function startDraft(path) {
  pinfold("create", path, "old");
  await openAsAdmin(`tree${path}`);
  await page.getByText("Edit", { exact: true }).click();
  await page.getByLabel("New data").fill("draft");
}

/** Presses Enter twice. The events carry their times, so that a slow machine cannot part them. */
async function pressEnterTwice() {
  const session = await page.context().newCDPSession(page);
  const now = Date.now() / 1000;
  for (const timestamp of [now, now + 0.15]) {
    const event = { key: "Enter", timestamp, windowsVirtualKeyCode: 13 };
    await session.send("Input.dispatchKeyEvent", { ...event, type: "keyDown", text: "\r" });
    await session.send("Input.dispatchKeyEvent", { ...event, type: "keyUp" });
  }
}

/** Runs in the page, and navigates just before the first reply from `route` is handled. */
function navigateBeforeReply(route) {
  const { json } = Response.prototype;
  Response.prototype.json = async function () {
    const value = await json.call(this);
    if (this.url.includes(`/api/${route}?`)) {
      Response.prototype.json = json;
      location.hash = "servers";
      setTimeout(() => Object.assign(window, { hashAfterReply: location.hash }));
    }
    return value;
  };
}

export function interruptionTests() {
  test("Back stops a bulk action, and the next page can continue it", async (t) => {
    for (const [root, previous, heading] of [
      ["/left", "tree/left", "Znodes"],
      ["/stayed", "board", "Queues"],
    ]) {
      importQueue(root, times(250, waiting("resize")));
      await openAsAdmin(previous);
      await open(`board${root}?tab=waiting`);
      await button("Delete all 250").click();
      const release = await holdRequests(t, "queue-action");
      await button("Confirm").click();
      await button("Stop").waitFor();
      await page.goBack();
      await page.locator("h1", { hasText: heading }).waitFor();
      release();
      await dialog().getByText("Stopped with 150 jobs left. 100 jobs were deleted.").waitFor();
      assert.equal(countChildren(`${root}/tasks`), 150);
      await button("Continue").click();
      await dialog().getByText("250 jobs were deleted.").waitFor();
      await button("Close").click();
    }
  });

  test("a second Enter does not stop a bulk action, and a reload asks first", async (t) => {
    await useOwnPage(t);
    importQueue("/twice", times(250, waiting("resize")));
    await openAsAdmin("board/twice?tab=waiting");
    await button("Delete all 250").press("Enter");
    await button("Confirm").click({ trial: true });
    await button("Confirm").focus();
    const releaseFirst = await holdRequests(t, "queue-action");
    const firstBatch = page.waitForRequest("**/queue-action");
    await pressEnterTwice();
    await firstBatch;
    await page.route("**/queue-action", () => {});
    releaseFirst();
    await waitForText("100 of 250");
    assert.ok(await button("Stop").isVisible());
    assert.ok(await asksBeforeReload());
    await page.unrouteAll();
  });

  test("a reload asks first only while the editor has a draft", async () => {
    await startDraft("/reloaded");
    assert.ok(await asksBeforeReload());
    await startDraft("/saved");
    await page.getByLabel("Child name").fill("a");
    await page.getByLabel("Child name").clear();
    await button("Set").click();
    await waitForText("The data was set.");
    assert.ok(!(await asksBeforeReload()));
  });

  test("a draft can overwrite another client's data, and outlasts a deletion", async () => {
    await startDraft("/contested");
    pinfold("set", "/contested", "theirs");
    await page.getByLabel("Data", { exact: true }).getByText("theirs").waitFor();
    await button("Overwrite").click();
    await waitForText("The data was set.");
    assert.equal(pinfold("get", "/contested"), "draft");

    await page.getByLabel("New data").fill("second draft");
    await page.getByLabel("Child name").fill("typed");
    pinfold("delete", "/contested");
    await waitForText("Unsaved edits of /contested");
    assert.equal(await page.getByLabel("New data").inputValue(), "second draft");
    assert.equal(await page.getByLabel("Child name").inputValue(), "typed");
    await checkAndCapture("unsaved");
    await button("Discard edits").click();
    assert.ok(!(await asksBeforeReload()));
  });

  test("a page that redirects does not undo a later navigation", async (t) => {
    importQueue("/redirected", [waiting("resize")]);
    for (const [fragment, route] of [
      ["", "queues"],
      ["board/redirected?number=0", "task"],
      [`board/redirected?workflow_of=${id(0)}`, "workflows"],
    ]) {
      await t.test(route, async (context) => {
        await useOwnPage(context);
        await page.addInitScript(navigateBeforeReply, route);
        await openAsAdmin(fragment);
        await page.waitForFunction(() => window.hashAfterReply);
        assert.equal(await page.evaluate("window.hashAfterReply"), "#servers");
      });
    }
  });
}
