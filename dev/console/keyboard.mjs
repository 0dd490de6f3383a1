// Tests the console without a mouse, and in narrow windows.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import {
  ADMIN,
  button,
  importTree,
  logIn,
  open,
  page,
  pinfold,
  scratch,
  startPinfold,
  useOwnPage,
  waitForText,
} from "./harness.mjs";
import { id, region } from "./jobs.mjs";
import { failed, importQueue, nextWeek, times, waiting } from "./queues.mjs";

const waitForFocus = (locator) => locator.and(page.locator(":focus")).waitFor();
const waitForFocusInMain = () => page.locator("main:focus-within").waitFor();

export function keyboardTests() {
  before(() => {
    const jobs = [waiting("archive"), waiting("bill"), waiting("clean"), nextWeek("send_reminder")];
    importQueue("/keys", [...jobs, ...times(2, failed("bill", "Error: declined"))]);
  });

  test("the focus stays near a control that an action removes", async () => {
    await open("board/keys?tab=failed");
    await page.reload();
    await page.getByLabel("USER:PASSWORD").fill(ADMIN);
    await page.keyboard.press("Enter");
    await button("Log out").waitFor();
    await waitForFocusInMain();

    await page.getByLabel("Order").press("ArrowDown");
    await page.waitForURL(/order=oldest/);
    await region("Jobs").locator(".id").first().getByText(id(4)).waitFor();
    await waitForFocus(page.getByLabel("Order"));

    await button("Retry all 2").press("Enter");
    await page.getByRole("dialog", { name: "Retry 2 jobs?" }).getByText("Confirm").press("Enter");
    await waitForFocus(button("Close"));
    await page.getByRole("link", { name: "Failed 0" }).waitFor();
    // A second Enter could count as a double click.
    await page.keyboard.press("Escape");
    await button("Close").waitFor({ state: "detached" });
    await waitForFocusInMain();

    await button("Pause queue").press("Enter");
    await waitForFocus(button("Resume queue"));
    await open("board/keys?tab=all");
    await page.getByRole("link", { name: id(1) }).press("Enter");
    await waitForFocus(page.getByRole("heading", { name: `bill ${id(1)}` }));
  });

  test("the arrow keys move through all tasks of a list", async () => {
    await open("board/keys?tab=all");
    await logIn();
    await page.getByRole("link", { name: "All 6" }).waitFor();
    const tasks = page.getByLabel("Task", { exact: true });
    await tasks.focus();
    for (const [key, task] of [
      ["ArrowDown", "archive"],
      ["ArrowDown", "bill"],
      ["ArrowUp", "archive"],
    ]) {
      await page.keyboard.press(key);
      await page.getByRole("heading", { name: task }).waitFor();
      await waitForFocus(tasks);
    }
    await page.keyboard.press("ArrowUp");
    await page.getByRole("link", { name: "All 6" }).waitFor();
  });

  test("the end of a long ID opens its job", async () => {
    // A queue has long IDs if its `tasks` znode is newer than its `results`.
    const parents = ["", "/master", "/workers", "/assign", "/results", "/dead"];
    importTree(
      "/long",
      parents.map((path) => [path]),
    );
    pinfold("create", "/long/tasks");
    const jobs = ["a", "b", "c"].map((payload) => pinfold("queue", "submit", "/long", payload));
    assert.match(jobs[1], /^t-\d{9}0{9}1$/);
    await open("board/long");
    await logIn();
    await page.getByLabel("Search jobs").fill("t-1");
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: jobs[1] }).waitFor();
    await waitForText("Why it is waiting");
  });

  test("the buttons of each table are in sight in a narrow window", async (t) => {
    const name = "worker-with-the-long-name-of-a-pod-7d9f8b6c5d-x2x4q";
    const worker = startPinfold(["queue", "work", "/keys", "--id", name, "--", "true"]);
    t.after(() => worker.kill());
    pinfold("queue", "schedule", "add", "/keys", "nightly", "--cron", "30 2 * * *", "payload");
    await useOwnPage(t);
    await open("board/keys");
    await logIn();
    for (const [tab, label] of [
      ["overview", "Limit task send_reminder"],
      ["workers", `Pause ${name}`],
      ["schedules", "Pause nightly"],
    ]) {
      await open(`board/keys?tab=${tab}`);
      for (const width of [390, 820, 900]) {
        await page.setViewportSize({ width, height: 800 });
        const box = await button(label).boundingBox();
        await page.screenshot({ path: scratch(`${tab}-${width}.png`), fullPage: true });
        assert.ok(box.x + box.width <= width - 12, `${label} is out of sight at ${width} pixels`);
      }
    }
  });
}
