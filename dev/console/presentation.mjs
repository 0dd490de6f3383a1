// Tests the order, the wording and the layout of what the pages show.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ADMIN,
  button,
  checkAndCapture,
  logIn,
  openAsAdmin,
  page,
  pinfold,
  scratch,
  startPinfold,
  startServer,
  superUser,
  useOwnPage,
  waitForText,
} from "./harness.mjs";
import { id, region } from "./jobs.mjs";
import { after, done, failed, importQueue, times, waiting } from "./queues.mjs";

const PHONE = { width: 390, height: 800 };

/** Runs in the page, and returns the text of an element with what the style sheet adds to it. */
function generatedText(element) {
  const added = (it) => /^"(.*)"$/.exec(getComputedStyle(it, "::after").content)?.[1] ?? "";
  return element.textContent + [...element.children, element].map(added).join("");
}

/** Runs in the page, and returns `true` if a click on the element would reach it. */
function isUncovered(element) {
  const { x, y, width, height } = element.getBoundingClientRect();
  return document.elementFromPoint(x + width / 2, y + height / 2) === element;
}

export function presentationTests() {
  test("a workflow shows the durations of its jobs, and the longest ones first", async (t) => {
    const seconds = [3, 1, 4, 2, 5, 9, 6, 8, 7, 10, 11, 90];
    const parts = seconds.map((it) => done("compile", {}, it * 1000));
    importQueue("/timed", [...parts, waiting("compile"), after("link", [...Array(13).keys()])]);
    const worker = startPinfold([
      "queue",
      "work",
      "/timed",
      "--able",
      "compile()",
      "--",
      "sleep",
      "600",
    ]);
    t.after(() => worker.kill());
    await openAsAdmin(`board/timed?workflow=${id(13)}`);
    const step = page.getByLabel("Steps").locator("details").first();
    await step.getByText("1 running").waitFor();
    await step.evaluate((element) => Object.assign(element, { open: true }));
    const jobs = region("Jobs of compile");
    const [running, ...finished] = await jobs.locator('[data-head="Duration"]').allInnerTexts();
    assert.deepEqual(finished.slice(0, 4), ["1 min 30 s", "11 s", "10 s", "9 s"]);
    assert.match(running, /^[\d.]+ m?s$/);
    await checkAndCapture("durations");
  });

  test("the result of an action leaves the pager free", async (t) => {
    await useOwnPage(t);
    importQueue("/paged", times(60, failed("mail", "Error: bounced")));
    await openAsAdmin("board/paged?tab=failed");
    await page.getByLabel(`Select ${id(59)}`).check();
    await button("Retry 1 selected job").click();
    await waitForText("was retried.");
    for (const size of [page.viewportSize(), PHONE]) {
      await page.setViewportSize(size);
      await page.evaluate("scrollTo(0, document.body.scrollHeight)");
      await page.screenshot({ path: scratch(`pager-${size.width}.png`) });
      assert.ok(await page.getByRole("link", { name: "Next" }).evaluate(isUncovered));
      await page.evaluate("scrollTo(0, 0)");
      assert.ok(await button("Dismiss").evaluate(isUncovered), "the result is out of sight");
    }
  });

  test("a schedule's last run is the scheduled one", async () => {
    importQueue("/planned", []);
    pinfold("queue", "schedule", "add", "/planned", "yearly", "--cron", "0 0 1 1 *", "{}");
    await openAsAdmin("board/planned?tab=schedules");
    await page.getByRole("columnheader", { name: "Last scheduled run" }).waitFor();
  });

  test("an empty list of holders does not ask for a login", async (t) => {
    const { child, url } = await startServer("unheld", [superUser(ADMIN)]);
    t.after(() => child.kill());
    await useOwnPage(t);
    await page.goto(`${url}#holders`);
    await logIn();
    assert.doesNotMatch(await page.getByText("No election, lock").innerText(), /log in/i);
  });

  test("a child's name with a slash is refused with its missing parent", async (t) => {
    await useOwnPage(t);
    pinfold("create", "/flat");
    await openAsAdmin("tree/flat");
    await page.getByText("Edit", { exact: true }).click();
    await page.getByLabel("Child name").fill("a/b");
    await button("Create").click();
    assert.equal(await page.getByRole("alert").innerText(), "the parent /flat/a does not exist");
  });

  test("a phone counts one worker in the singular", async (t) => {
    await useOwnPage(t, { viewport: PHONE });
    const worker = startPinfold(["queue", "work", "/alone", "--", "true"]);
    t.after(() => worker.kill());
    await openAsAdmin("board");
    const link = page.getByLabel(/^1 workers? in \/alone$/);
    assert.equal(await link.locator("..").evaluate(generatedText), "1 worker");
    await page.screenshot({ path: scratch("one-worker.png") });
  });

  test("no outline surrounds a part of the page that takes over the focus", async () => {
    importQueue("/outline", [waiting("resize")]);
    await openAsAdmin("board/outline");
    await page.getByRole("link", { name: "Waiting 1", exact: true }).press("Enter");
    await region("Jobs").waitFor();
    const outline = (element) => [element.localName, getComputedStyle(element).outlineStyle];
    assert.deepEqual(await page.locator(":focus").evaluate(outline), ["div", "none"]);
  });
}
