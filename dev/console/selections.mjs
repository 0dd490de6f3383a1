// Tests which jobs a search selects, and that a dialog names all jobs that its action affects.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  button,
  checkAndCapture,
  dialog,
  open,
  openAsAdmin,
  page,
  pinfold,
  startPinfold,
  waitForText,
} from "./harness.mjs";
import { id, region } from "./jobs.mjs";
import { after, countChildren, done, failed, importQueue, times, waiting } from "./queues.mjs";

/** Searches the current list, and returns the IDs that it then shows. */
async function search(text) {
  await page.getByLabel("Search jobs").fill(text);
  await button("Search").click();
  await page.getByLabel(`Remove the filter Contains: ${text}`, { exact: true }).waitFor();
  await region("Jobs")
    .or(page.getByText(/^No .*jobs match/))
    .waitFor();
  return region("Jobs").locator(".id").allInnerTexts();
}

const waitInDialog = (text) => dialog().getByText(text).waitFor();

async function confirmAndClose(outcome) {
  await button("Confirm").click();
  await dialog().getByText(outcome, { exact: true }).waitFor();
  await button("Close").click();
}

export function selectionTests() {
  test("a name matches only an argument, unless it has a dot", async () => {
    const resize = (kwargs, ...args) => waiting("resize", { args, kwargs });
    importQueue("/names", [
      resize({ width: 640, dpi: 300 }),
      resize({ width: 100, crop: { width: 640 } }),
      resize({ width: 101, note: "was width=640" }),
      resize({}, { width: 640, customer: "ann" }),
    ]);
    await openAsAdmin("board/names?tab=waiting");
    for (const [text, numbers] of [
      ["crop.width=640", [1]],
      ["was width=640", [2]],
      ["customer='ann'", [3]],
      ["width=640 dpi=300", [0]],
      ["width=640", [0, 3]],
    ]) {
      assert.deepEqual(await search(text), numbers.map(id), text);
    }
    await button("Delete all 2").click();
    await confirmAndClose("2 jobs were deleted.");
    assert.deepEqual(pinfold("ls", "/names/tasks").split("\n"), [id(1), id(2)]);
  });

  test("a search finds each error as the overview shows it", async () => {
    const reasons = ["LookupError: database is locked", "out of paper", "Invalid: 2 errors\n  age"];
    importQueue(
      "/shown",
      reasons.map((reason) => failed("print", reason)),
    );
    await openAsAdmin("board/shown");
    await region("Failures").waitFor();
    await checkAndCapture("errors");
    const found = [];
    for (const text of await region("Failures").locator(".error").allInnerTexts()) {
      found.push(...(await search(text.trim())));
    }
    assert.deepEqual(found.sort(), [0, 1, 2].map(id));
  });

  test("a search that finds nothing says if a result has dropped arguments", async () => {
    const call = (note) => ({ args: [], kwargs: { note, order: 7 } });
    importQueue("/cut", [done("mail", call("x".repeat(300))), done("ping", call(""))]);
    await openAsAdmin("board/cut?tab=all&search=order%3D8");
    await waitForText("No jobs match. A job that is done keeps only the first 256 bytes");
    for (const other of ["tab=failed", "tab=all&in=error", "tab=done&task=ping"]) {
      await open("board/cut");
      await region("Tasks").waitFor();
      await open(`board/cut?${other}&search=order%3D8`);
      assert.match(await page.getByText(/^No .*jobs match/).innerText(), /match\.$/, other);
    }
  });

  test("a retry names the inputs and dependents that run again, and counts them", async (t) => {
    const add = (name, ...inputs) => {
      const options = ["--name", name, ...inputs.flatMap((input) => ["--after", input])];
      return pinfold("queue", "submit", "/inputs", "--max-attempts", "1", ...options, "{}");
    };
    const inputs = Array.from({ length: 5 }, () => add("load"));
    const totals = [add("total", ...inputs.slice(0, 3)), add("total", ...inputs.slice(3))];
    const worker = startPinfold(["queue", "work", "/inputs", "--able", "load()", "--", "false"]);
    t.after(() => worker.kill());
    await openAsAdmin("board/inputs?tab=failed");
    await page.getByRole("link", { name: "Failed 7" }).waitFor();
    pinfold("queue", "pause", "/inputs");

    await open("board/inputs?tab=failed&task=load");
    await button("Retry all 5").click();
    await waitInDialog(`This also retries 2 dependent jobs: ${totals.join(", ")}.`);
    await button("Go back").click();

    await open(`board/inputs?job=${totals[1]}`);
    await button(`Retry ${totals[1]}`).click();
    await waitInDialog(`This also runs 2 failed inputs again: ${inputs.slice(3).join(", ")}.`);
    await button("Go back").click();

    await open("board/inputs");
    await page.getByRole("button", { name: /^Retry 2 failed jobs of total/ }).click();
    await waitInDialog(`This also runs 5 failed inputs again: ${inputs.join(", ")}.`);
    await checkAndCapture("retry-inputs");
    await confirmAndClose("7 jobs were retried. That includes 5 related jobs.");
    assert.equal(countChildren("/inputs/dead"), 0);
  });

  test("a job that an earlier batch has revived counts as retried, and only once", async () => {
    const [, cause] = failed("load", "OSError: gone");
    const [, stored] = failed("total", "an input has failed");
    const dependent = ["dead", { ...stored, failed_input: id(0), task: after("total", [0])[1] }];
    const jobs = [["dead", { ...cause, dependents: [id(1), id(120)] }], ...times(120, dependent)];
    importQueue("/batches", jobs);
    await openAsAdmin(`board/batches?workflow=${id(1)}`);
    await button("Retry workflow").click();
    await waitInDialog(`This also retries 119 dependent jobs: ${id(2)}, `);
    await button("Go back").click();

    await open("board/batches?tab=failed");
    await button("Retry all 121").click();
    await button("Confirm").click({ trial: true });
    assert.doesNotMatch(await dialog().innerText(), /also/);
    await confirmAndClose("121 jobs were retried.");
  });

  test("a cancellation names the dependents that will fail", async () => {
    const acceptsFailure = { outputs: [[0, id(0)]], outcomes: [id(0)] };
    const [, report] = waiting("report");
    importQueue("/doomed", [
      waiting("load"),
      after("total", [0]),
      after("mail", [1]),
      ["tasks", { ...report, needs: [`workflow:${JSON.stringify(acceptsFailure)}`] }, "null"],
    ]);
    const notice = `2 dependent jobs will then fail: ${id(1)}, ${id(2)}.`;
    await openAsAdmin("board/doomed?tab=waiting");
    await button("Cancel all 1").click();
    await waitInDialog(notice);
    await button("Go back").click();
    await open(`board/doomed?job=${id(0)}`);
    await button(`Cancel ${id(0)}`).click();
    await waitInDialog(notice);
    await button("Go back").click();
    await open(`board/doomed?workflow=${id(1)}`);
    await button("Cancel workflow").click();
    await waitInDialog(`1 dependent job will then fail: ${id(2)}.`);
    await button("Go back").click();
  });

  test("each message of a row of failures can be retried by itself", async () => {
    const locked = "LookupError: database is locked";
    const upstream = (status) => failed("fetch", `Error: upstream returned ${status}`);
    importQueue("/messages", [
      ...[..."abcdefghi"].map((name) => failed("bill", `LookupError: no such customer ${name}`)),
      ...times(20, failed("bill", locked)),
      ...[503, 404, 404].map(upstream),
    ]);
    await openAsAdmin("board/messages");
    await button("Retry 29 failed jobs of bill with LookupError").click();
    await waitInDialog("And 5 jobs with other messages.");
    assert.match(await dialog().getByRole("listitem").first().innerText(), /^20\s+LookupError: d/);
    await checkAndCapture("messages");
    await button("Retry only the 1 job with LookupError: no such customer a").click();
    await page.getByRole("dialog", { name: "Retry 1 job?" }).getByText("Go back").click();
    await button(`Retry only the 20 jobs with ${locked}`).click();
    await confirmAndClose("20 jobs were retried.");

    await button("Retry 3 failed jobs of fetch with Error").click();
    await button("Retry only the 1 job with Error: upstream returned 503").click();
    await confirmAndClose("1 job was retried.");
    assert.equal(countChildren("/messages/dead"), 11);
    assert.ok(pinfold("ls", "/messages/tasks").includes(id(29)));
  });
}
