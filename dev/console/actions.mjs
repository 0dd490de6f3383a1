// Tests that an action changes only what its button and its dialog show, and only once.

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
  startPinfold,
  waitForText,
} from "./harness.mjs";
import { id, region } from "./jobs.mjs";
import {
  countChildren,
  failed,
  importQueue,
  nextWeek,
  retrying,
  times,
  waiting,
} from "./queues.mjs";

/** Completes a double click on a button that its first click has put under the pointer. */
async function clickSecondTime(name) {
  await button(name).hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
}

/** Counts the requests that the page sends to `route` until the end of the test. */
function countRequests(context, route) {
  const counter = { sent: 0 };
  const onRequest = (request) => {
    counter.sent += request.url().endsWith(`/api/${route}`) ? 1 : 0;
  };
  page.on("request", onRequest);
  context.after(() => page.off("request", onRequest));
  return counter;
}

export function actionTests() {
  test("a double click neither stops nor continues a bulk action", async (t) => {
    importQueue("/double", times(350, waiting("resize")));
    await openAsAdmin("board/double?tab=waiting");
    await button("Delete all 350").click();
    const releaseFirst = await holdRequests(t, "queue-action");
    const firstBatch = page.waitForRequest("**/queue-action");
    await button("Confirm").click();
    await firstBatch;
    await clickSecondTime("Stop");
    const releaseSecond = await holdRequests(t, "queue-action");
    releaseFirst();
    await waitForText("100 of 350");

    await button("Stop").click();
    releaseSecond();
    await waitForText("Stopped with 150 jobs left. 200 jobs were deleted.");
    await clickSecondTime("Continue");
    await button("Close").click();
    await page.getByRole("link", { name: "Waiting 150" }).waitFor();
    assert.equal(countChildren("/double/tasks"), 150);
  });

  test("Escape stops a bulk action, whose dialog stays open", async (t) => {
    importQueue("/escape", times(250, waiting("resize")));
    await openAsAdmin("board/escape?tab=waiting");
    await button("Delete all 250").click();
    const release = await holdRequests(t, "queue-action");
    await button("Confirm").click();
    await button("Stop").waitFor();
    for (let presses = 0; presses < 3; presses++) {
      await page.keyboard.press("Escape");
    }
    release();
    await dialog().getByText("Stopped with 150 jobs left. 100 jobs were deleted.").waitFor();
    await button("Continue").click();
    await dialog().getByText("250 jobs were deleted.").waitFor();
    await page.keyboard.press("Escape");
    await dialog().waitFor({ state: "detached" });
  });

  test("the editor sends each change once, exactly, and reports its success", async (t) => {
    const json = '{\n  "indented": true\n}';
    const writes = countRequests(t, "write");
    pinfold("create", "/edited", "old");
    await openAsAdmin("tree/edited");
    await page.getByText("Edit", { exact: true }).click();
    await page.getByLabel("New data").fill("new");
    await button("Set").dblclick();
    await waitForText("The data was set.");

    await page.getByLabel("Child data").fill(json);
    await page.getByLabel("Child name").fill("child");
    const release = await holdRequests(t, "write");
    await page.keyboard.press("Enter");
    await page.keyboard.press("Enter");
    release();
    await waitForText("/edited/child was created.");
    assert.equal(pinfold("get", "/edited/child"), json);
    assert.equal(await page.getByRole("alert").count(), 0);

    await open("tree/edited/child");
    await page.getByRole("heading", { name: "/edited/child" }).waitFor();
    await page.getByText("Edit", { exact: true }).click();
    await page.getByLabel("Confirm deletion").check();
    await button("Delete").dblclick();
    await page.getByRole("heading", { name: "/edited", exact: true }).waitFor();
    await waitForText("/edited/child was deleted.");
    assert.equal(await page.getByRole("alert").count(), 0);
    assert.equal(writes.sent, 3);
  });

  test("a row of failures says if it covers different messages", async () => {
    const upstream = (status) => failed("fetch", `Error: upstream returned ${status}`);
    const uniform = times(2, failed("fetch", "Error: timed out"));
    importQueue("/mixed", [upstream(503), upstream(404), upstream(404), ...uniform]);
    await openAsAdmin("board/mixed");
    const row = (text) => region("Failures").getByRole("row").filter({ hasText: text });
    assert.match(await row("upstream returned").innerText(), /and other messages/);
    assert.doesNotMatch(await row("timed out").innerText(), /other messages/);
  });

  test("a search for a value deletes only the jobs with that value", async () => {
    const resize = (kwargs) => waiting("resize", { args: [], kwargs });
    importQueue("/values", [
      resize({ width: 640, dpi: 300 }),
      resize({ width: 6400, dpi: 300, customer: "ann" }),
      resize({ max_width: 640, customer: "anna" }),
    ]);
    await openAsAdmin("board/values?tab=waiting");
    for (const [text, number] of [
      ["customer=ann", 1],
      ["width=640, dpi=300", 0],
      ["width=640", 0],
    ]) {
      await page.getByLabel("Search jobs").fill(text);
      await button("Search").click();
      await page.getByLabel(`Remove the filter Contains: ${text}`, { exact: true }).waitFor();
      assert.equal(await region("Jobs").locator(".id").first().innerText(), id(number), text);
      await button("Delete all 1").waitFor();
    }
    await button("Delete all 1").click();
    await button("Confirm").click();
    await waitForText("1 job was deleted.");
    await button("Close").click();
    assert.deepEqual(pinfold("ls", "/values/tasks").split("\n"), [id(1), id(2)]);
  });

  test("Run now ends only backoffs, unless other delayed jobs are included", async () => {
    importQueue("/later", [...times(3, nextWeek("mail")), ...times(2, retrying("mail", "Error"))]);
    await openAsAdmin("board/later");
    await button("Run now 5 delayed jobs of mail").click();
    const inclusion = dialog().getByLabel("Include 3 jobs");
    await inclusion.check();
    await page.getByRole("dialog", { name: "Run 5 jobs now?" }).waitFor();
    await inclusion.uncheck();
    await button("Go back").click();
    await button("Run now 5 delayed jobs of mail").click();
    await page.getByRole("dialog", { name: "Run 2 jobs now?" }).waitFor();
    await checkAndCapture("run-now");
    await button("Confirm").click();
    await waitForText("2 jobs were made due.");
    await button("Close").click();
    await page.getByLabel("3 delayed of mail", { exact: true }).waitFor();
  });

  test("the rows of failures keep their places after a retry", async () => {
    const first = [...times(3, failed("mail", "KeyError: x")), retrying("mail", "KeyError: x")];
    importQueue("/places", [...first, ...times(2, failed("mail", "OSError: y"))]);
    await openAsAdmin("board/places");
    await button("Retry 3 failed jobs of mail with KeyError").click();
    await button("Confirm").click();
    await button("Close").click();
    await button("Retry 3 failed jobs of mail with KeyError").waitFor({ state: "detached" });
    const errors = await region("Failures").locator("strong").allInnerTexts();
    assert.deepEqual(errors, ["KeyError", "OSError"]);
  });

  test("a deletion names its dependents, and their retry says why it cannot help", async (t) => {
    const add = (...args) => pinfold("queue", "submit", "/lost", "--max-attempts", "1", ...args);
    const cause = add("1");
    const middle = add("--after", cause, "2");
    const root = add("--after", middle, "3");
    const worker = startPinfold(["queue", "work", "/lost", "--", "false"]);
    t.after(() => worker.kill());
    await openAsAdmin("board/lost?tab=failed");
    await page.getByRole("link", { name: "Failed 3" }).waitFor();
    await open("board/lost?tab=failed&in=arguments&search=1");
    await button("Delete all 1").click();
    await dialog().getByText(`1 other job, which may then never succeed: ${middle}.`).waitFor();
    await button("Go back").click();

    await open(`board/lost?job=${cause}`);
    await button(`Delete ${cause}`).click();
    await dialog().getByText(middle).waitFor();
    await checkAndCapture("dependents");
    await button("Confirm").click();
    await waitForText(`${cause} was deleted.`);
    await open(`board/lost?workflow=${root}`);
    await button("Retry workflow").click();
    await button("Confirm").click();
    await page.getByRole("alert").getByText(`it needs the deleted job ${cause}`).waitFor();
    assert.doesNotMatch(await page.innerText("main"), /(was|were) retried/);
  });
}
