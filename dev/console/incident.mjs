// An operator handles an incident in a queue of 30 tasks, one of which fails in three ways.
//
// PINFOLD_CONSOLE_JOBS sets the number of jobs. It also turns on the limits for times and rates,
// which only an optimised server on an idle machine can be expected to meet.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  button,
  checkAndCapture,
  consoleUrl,
  fetchApi,
  importTree,
  logIn,
  open,
  page,
  pinfold,
  startPinfold,
  waitForText,
} from "./harness.mjs";
import { count, id, record, region } from "./jobs.mjs";

const IS_MEASURED = "PINFOLD_CONSOLE_JOBS" in process.env;
const TOTAL = Number(process.env.PINFOLD_CONSOLE_JOBS ?? 6000);
const MAX_PAGE_MS = 2000;
/** The share of its rate that the queue must keep while a client searches without a pause. */
const MIN_RATE = 0.5;
const RATE_WINDOW_MS = IS_MEASURED ? 5000 : 1000;

const NOUNS = ["invoice", "photo", "report", "order", "user", "video", "receipt"];
const HEALTHY = ["archive", "export", "index", "sync"].flatMap((verb) =>
  NOUNS.map((noun) => `${verb}_${noun}`),
);
const ERRORS = {
  ConnectionError: (n) => `cannot reach hooks-${n % 7}.example.com:443 after ${n % 30} s`,
  HTTPError: (n) => `HTTP 410 Gone for https://shop.example.com/hooks/${n}`,
  KeyError: () => "'customer_id'",
};

/** Returns the state, the task and the error of the job with this number. */
function plan(number) {
  const [slot, round] = [number % 200, Math.floor(number / 200)];
  if (slot < 10) {
    return [
      "failed",
      "webhook",
      slot < 6 ? "ConnectionError" : slot < 9 ? "HTTPError" : "KeyError",
    ];
  }
  if (slot < 16) {
    return slot === 10 ? ["delayed", "webhook", "ConnectionError"] : ["done", "webhook"];
  }
  const task = HEALTHY[(slot + round) % HEALTHY.length];
  if (slot < 70) {
    return slot < 30 ? ["delayed", task] : ["waiting", "resize"];
  }
  return ["done", task];
}

const PLANS = Array.from({ length: TOTAL }, (_, number) => plan(number));
const expected = (...wanted) =>
  PLANS.filter((job) => wanted.every((value, at) => job[at] === value)).length;

function storedJob([state, name, error], number) {
  const submitted = Date.now() - 60_000 - (TOTAL - number) * 10;
  const key = `${name}:order-${number}`;
  const text = `{"args":[${number},"user${number}@example.com"]}`;
  const task = { attempt: 1, max: 5, needs: [`${name}()`], submitted, key };
  const end = { attempt: 1, worker: "web-1", ended: submitted + 900 };
  const reason = error && `${error}: ${ERRORS[error](number)}`;
  const frame = `  File "/srv/shop/hooks.py", line 42, in webhook\n    client.post(url, body)\n`;
  const trace = `Traceback (most recent call last):\n${frame.repeat(8)}${reason}`;
  if (state === "done") {
    const args = { text, bytes: text.length };
    const head = { ...end, submitted, started: submitted + 20, name, key, args };
    return [`/results/${id(number)}`, record(head, "true")];
  }
  if (state === "failed") {
    const head = { ...end, attempt: 5, reason, trace, error_type: error, task };
    return [`/dead/${id(number)}`, record(head, text)];
  }
  const delay = state === "delayed" && { not_before: Date.now() + 3_600_000 };
  const backoff = error && { attempt: 4, turn: 3, last: { cause: "failed", reason, trace } };
  return [`/tasks/${id(number)}`, record({ ...task, ...delay, ...backoff }, text)];
}

const api = async (route) => (await fetchApi(`${route}&path=/incident`)).json();
const countDone = () => JSON.parse(pinfold("stat", "--json", "/incident/results")).num_children;
const counted = (value, state, scope) =>
  page.getByLabel(`${count(value)} ${state} of ${scope}`, { exact: true });
const work = (task) =>
  startPinfold(["queue", "work", "/incident", "--id", task, "--able", `${task}()`, "--", "true"]);

/** Reports how long `action` takes, which must wait until its page is complete. */
async function timePage(context, name, action) {
  const began = performance.now();
  await action();
  const ms = Math.round(performance.now() - began);
  context.diagnostic(`${name}: ${ms} ms`);
  assert.ok(!IS_MEASURED || ms <= MAX_PAGE_MS, `${name} took ${ms} ms`);
}

async function waitUntilCounted() {
  await page.getByText("Counting…").waitFor({ state: "detached" });
}

/** Confirms the bulk action whose dialog has the title `question`, and waits for its `outcome`. */
async function confirmBulk(question, outcome) {
  await page.getByRole("dialog", { name: question }).getByText("Confirm").click();
  await page.getByRole("dialog").getByText(outcome, { exact: true }).waitFor();
  await button("Close").click();
}

async function search(text, scope) {
  await page.getByLabel("Search jobs").fill(text);
  await page.getByLabel("Search in").selectOption(scope);
  await button("Search").click();
}

/** Returns the number of jobs that the queue finishes per second. */
async function measureRate() {
  const [first, began] = [countDone(), performance.now()];
  await sleep(RATE_WINDOW_MS);
  return Math.round(((countDone() - first) * 1000) / (performance.now() - began));
}

export function incidentTests() {
  const [unreachable, gone] = ["ConnectionError", "HTTPError"].map((error) =>
    expected("failed", "webhook", error),
  );
  const delayed = expected("delayed", "webhook");

  before(() => {
    const parents = ["", "/master", "/workers", "/assign"].map((path) => [path]);
    parents.push(["/tasks", "", TOTAL], ["/results"], ["/dead"]);
    importTree("/incident", [...parents, ...PLANS.map(storedJob)]);
  });

  test("the console opens on the failing task and its errors", async (context) => {
    await page.goto(consoleUrl);
    await timePage(context, "overview", async () => {
      await logIn();
      await region("Tasks").waitFor();
      await waitUntilCounted();
    });
    const tiles = await page.getByLabel("Jobs by state").locator("strong").allInnerTexts();
    const states = ["waiting", "delayed", "blocked", "running", "done", "failed", "cancelled"];
    assert.deepEqual(
      tiles,
      states.map((state) => count(expected(state))),
    );
    assert.deepEqual(
      await region("Failures").locator("strong").allInnerTexts(),
      Object.keys(ERRORS),
    );
    const tasks = await region("Tasks").locator(".name").allInnerTexts();
    assert.deepEqual([tasks[0], tasks.length], ["webhook", 30]);
    await counted(delayed, "retrying", "webhook with ConnectionError").waitFor();
    await timePage(context, "jobs with one error", async () => {
      await counted(gone, "failed", "webhook with HTTPError").click();
      await region("Jobs").waitFor();
      await waitUntilCounted();
    });
    await button(`Retry all ${count(gone)}`).waitFor();
    await checkAndCapture("incident-error");
  });

  test("jobs are found by key, arguments and error text", async (context) => {
    await open("board/incident");
    const searches = [
      ["order-20", "Exact key", 1],
      ["USER3@example", "Arguments", 1],
      ["410 gone", "Error", gone],
      ["nowhere", "Anywhere", 0],
    ];
    for (const [text, scope, matches] of searches) {
      await timePage(context, `search for ${text}`, async () => {
        await search(text, scope);
        await page.getByLabel(`: ${text}`).waitFor();
        await (matches ? region("Jobs") : page.getByText("No jobs match.")).waitFor();
        await waitUntilCounted();
      });
      await page.getByRole("link", { name: `All ${count(matches)}`, exact: true }).waitFor();
    }
    await timePage(context, "job", async () => {
      await search("t-9", "Anywhere");
      await region("Traceback").waitFor();
    });
  });

  test("the task is paused and limited, and only one kind of error is retried", async (context) => {
    await open("board/incident");
    await logIn();
    await region("Tasks").getByLabel("Pause task webhook").click();
    await region("Tasks").getByText("Paused").waitFor();
    await button("Limit task resize").click();
    await page.getByLabel("Jobs running at once").fill("5");
    await button("Save").click();
    await waitForText("max 5 running");
    await waitUntilCounted();
    await checkAndCapture("incident");
    await button("Limit task resize").click();
    await button("Remove limit").click();
    await page.getByText("max 5 running").waitFor({ state: "detached" });

    const question = `Retry ${count(unreachable)} jobs?`;
    await timePage(context, "count of a bulk action", async () => {
      await button(
        `Retry ${count(unreachable)} failed jobs of webhook with ConnectionError`,
      ).click();
      await page.getByRole("dialog", { name: question }).waitFor();
    });
    await checkAndCapture("incident-confirm");
    // The server applies the second batch, but its response is lost.
    let batches = 0;
    await page.route("**/queue-action", async (route) => {
      const response = await route.fetch();
      await (++batches === 2 ? route.abort() : route.fulfill({ response }));
    });
    await button("Confirm").click();
    await waitForText(`Stopped with ${count(unreachable - 100)} jobs left. 100 jobs were retried.`);
    await page.unroute("**/queue-action");
    await checkAndCapture("incident-progress");
    const [lost, began] = [Math.min(unreachable - 100, 100), performance.now()];
    await button("Continue").click();
    await waitForText(`${count(unreachable - lost)} jobs were retried.`);
    await waitForText(`A reply was lost, so ${lost} more jobs may have been retried too.`);
    context.diagnostic(`retry of ${unreachable} jobs: ${Math.round(performance.now() - began)} ms`);
    await button("Close").click();
    await counted(unreachable, "waiting", "webhook").waitFor();
    await counted(expected("failed") - unreachable, "failed", "webhook").waitFor();
  });

  test("the task's delayed jobs run now, once it is resumed", async () => {
    await button(`Run now ${count(delayed)} delayed jobs of webhook`).click();
    await confirmBulk(`Run ${count(delayed)} jobs now?`, `${count(delayed)} jobs were made due.`);
    const worker = work("webhook");
    await counted(unreachable + delayed, "waiting", "webhook").click();
    await waitForText("webhook is paused");
    await page.getByRole("link", { name: "Delayed 0" }).waitFor();
    await checkAndCapture("incident-paused");
    await button("Resume task webhook").click();
    await button("Pause task webhook").waitFor();
    const first = PLANS.findIndex(([state, task]) => state === "delayed" && task === "webhook");
    await open(`board/incident?job=${id(first)}`);
    await region("Result").waitFor();
    worker.kill();
  });

  test("the jobs that match a search are deleted, and no others", async () => {
    const all = expected("delayed", "sync_user");
    await open("board/incident?tab=delayed&task=sync_user&search=5@");
    const matches = PLANS.filter(
      ([state, task], number) => state === "delayed" && task === "sync_user" && number % 10 === 5,
    ).length;
    await button(`Delete all ${count(matches)}`).click();
    await confirmBulk(/^Delete \d+ jobs\?/, `${count(matches)} jobs were deleted.`);
    await page.getByLabel("Remove the filter Contains").click();
    await page.getByRole("link", { name: `Delayed ${count(all - matches)}` }).waitFor();
  });

  test("searching does not stall the queue", async (context) => {
    await page.goto("about:blank");
    const [idle, worker] = [countDone(), work("resize")];
    for (const deadline = Date.now() + 60_000; countDone() === idle; ) {
      assert.ok(Date.now() < deadline, "the worker has not finished a job");
      await sleep(20);
    }
    const alone = await measureRate();
    let [isSearching, requests] = [true, 0];
    const searchAll = async () => {
      for (let after = ""; isSearching; requests++) {
        after = (await api(`jobs?search=nowhere&after=${after}`)).next ?? "";
      }
    };
    const searches = searchAll();
    const searched = await measureRate();
    isSearching = false;
    await searches;
    worker.kill();
    context.diagnostic(
      `${alone} jobs/s alone, ${searched} jobs/s during ${requests} search requests`,
    );
    assert.ok(searched > (IS_MEASURED ? alone * MIN_RATE : 0));
  });
}
