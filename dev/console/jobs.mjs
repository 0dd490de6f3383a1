// Tests of the job pages. PINFOLD_CONSOLE_TASKS sets the number of jobs in the large queue.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import {
  button,
  checkAndCapture,
  fetchApi,
  HOSTILE,
  importTree,
  logIn,
  open,
  page,
  pinfold,
  startPinfold,
  waitForText,
} from "./harness.mjs";

// The default gives more results than one request examines.
const TOTAL = Number(process.env.PINFOLD_CONSOLE_TASKS ?? 12_000);
const DEAD = Math.round(TOTAL * 0.02);
const WAITING = Math.round(TOTAL * 0.1);
const DONE = TOTAL - DEAD - WAITING;
const MAX_RESPONSE_BYTES = 64 << 10;
const TRACE = `Traceback (most recent call last):
  File "/srv/shop/tasks.py", line 42, in charge
    gateway.charge(order, cents)
ValueError: ${HOSTILE}`;
/** Fails the tasks that mention a declined card, and answers the others with a long number. */
const HANDLER = `if grep -q declined; then echo "card declined" >&2; exit 1; fi
echo '{"receipt":12345678901234567890}'`;

export const id = (number) => `t-${String(number).padStart(10, "0")}`;
export const count = (value) => value.toLocaleString("en");
export const record = (head, body) => `${JSON.stringify(head)}\n${body}`;
const submit = (...args) => pinfold("queue", "submit", "/shop", ...args);
const rowIds = () => page.locator("td .id").allInnerTexts();
const waitForRow = (task) => page.locator("td .id", { hasText: task }).waitFor();
const tab = (name) => page.getByRole("navigation").getByRole("link", { name, exact: true });
export const region = (name) => page.getByRole("region", { name, exact: true });

/** Returns the znode of a task in the large queue: results, then dead letters, then the rest. */
function storedTask(number, submitted) {
  const name = number === 7 ? "rare" : ["resize", "send_mail", "charge"][number % 3];
  const text = `{"args":[${number},"cat.png"],"kwargs":{"width":640}}`;
  const task = { attempt: 1, max: 3, needs: [`${name}()`], submitted };
  if (number === DONE) task.metadata = { request: HOSTILE };
  const end = { attempt: 1, worker: "web-1", ended: submitted + 900 };
  if (number < DONE) {
    const args = { text, bytes: text.length };
    const head = { ...end, submitted, started: submitted + 20, name, args };
    return [`/results/${id(number)}`, record(head, '"thumbnail.png"')];
  }
  if (number < DONE + DEAD) {
    const reason = `${number % 2 ? "TypeError" : "ValueError"}: ${HOSTILE}`;
    const head = { ...end, attempt: 3, reason, trace: TRACE, task };
    return [`/dead/${id(number)}`, record(head, text)];
  }
  return [`/tasks/${id(number)}`, record(task, text)];
}

async function confirm(name) {
  await button(name).click();
  await button("Confirm").click();
}

export function jobTests() {
  let paid;
  let declined;

  before(() => {
    const parents = ["", "/master", "/workers", "/tasks", "/assign"].map((path) => [path]);
    parents.push(["/results", "", DONE], ["/dead", "", DEAD]);
    const submitted = Date.now() - 60_000;
    const tasks = Array.from({ length: TOTAL }, (_, number) => storedTask(number, submitted));
    importTree("/large", [...parents, ...tasks]);
    const worker = ["--id", "worker-1", "--able", "charge()", "--", "sh", "-c", HANDLER];
    startPinfold(["queue", "work", "/shop", ...worker]);
    const charge = ["--name", "charge", "--max-attempts", "2", "--initial-backoff", "1ms"];
    declined = submit(...charge, '{"args":["declined"]}');
    paid = submit(...charge, `{"args":[12345678901234567890],"kwargs":{"note":"a, \\"b\\""}}`);
    pinfold("queue", "drain", "/shop");
    pinfold("queue", "schedule", "add", "/shop", "nightly", "--cron", "30 2 * * *", HOSTILE);
  });

  test("queues are discovered, with counts, failures and labelled charts", async () => {
    await open("board");
    await logIn();
    await page.getByLabel(`${count(DONE)} done in /large`).waitFor();
    await page.getByLabel(`${count(WAITING)} waiting in /large`).waitFor();
    await page.getByLabel("1 failed in /shop").waitFor();
    await button("Show more").click();
    await region("Failures").getByText("card declined").waitFor();
    await region("Failures").getByText(HOSTILE).first().waitFor();
    const axes = await page.getByRole("img", { name: "Failures, last 10 minutes" }).textContent();
    assert.match(axes, /^\s*0.*\d\d:\d\d.*Jobs per 10 s.*Time/s);
    await checkAndCapture("queues");
    await region("Queues").getByRole("link", { name: "/large", exact: true }).click();
    await waitForText(`${count(DONE)} done`);
    await waitForText(`${count(DEAD)} failed or cancelled`);
  });

  test("a long list is paged, filtered by task and searched by ID", async () => {
    await open("board");
    await page.getByLabel(`${count(DONE)} done in /large`).click();
    await waitForRow(id(DONE - 1));
    await waitForText(`(${DONE - 1}, "cat.png", width=640)`);
    await checkAndCapture("done");
    await page.getByRole("link", { name: "Next" }).click();
    await waitForRow(id(DONE - 51));
    const second = Array.from({ length: 50 }, (_, at) => id(DONE - 51 - at));
    assert.deepEqual(await rowIds(), second);
    await page.getByRole("link", { name: "Previous" }).click();
    await waitForRow(id(DONE - 1));
    await page.getByLabel("Task", { exact: true }).selectOption("rare");
    await waitForRow(id(7));
    assert.deepEqual(await rowIds(), [id(7)]);
    await page.getByLabel("Search jobs").fill(`t-${DONE}`);
    await button("Search").click();
    assert.equal(await region("Traceback").innerText(), TRACE);
    assert.equal(await region("Metadata").locator("dd").innerText(), HOSTILE);
    await checkAndCapture("job-failed");
    await open(`board/large?job=${id(TOTAL + 5)}`);
    await waitForText("does not exist");
  });

  test("responses stay small in the large queue", async (context) => {
    const lists = ["waiting", "done", "failed", "done&task=rare&order=newest"];
    const routes = ["queues?", "queue?", `task?id=${id(TOTAL - 1)}`, "overview?", "jobs?"];
    for (const route of [...routes, ...lists.map((list) => `jobs?state=${list}`)]) {
      const began = performance.now();
      const reply = await fetchApi(`${route}&path=/large`);
      const { byteLength } = await reply.arrayBuffer();
      context.diagnostic(`${route}: ${byteLength} B, ${Math.round(performance.now() - began)} ms`);
      assert.equal(reply.status, 200);
      assert.ok(byteLength < MAX_RESPONSE_BYTES, `${route} returned ${byteLength} bytes`);
    }
  });

  test("a job's page shows its arguments and result exactly", async () => {
    await open(`board/shop?job=${paid}`);
    await region("Result").getByText('"receipt": 12345678901234567890').waitFor();
    const texts = await region("Arguments").locator("dt, dd").allInnerTexts();
    assert.deepEqual(texts, ["1", "12345678901234567890", "note", '"a, \\"b\\""']);
    await checkAndCapture("job-done");
  });

  test("a search finds keys and arguments as an App's user writes them", async () => {
    const add = (key, call) =>
      pinfold("queue", "submit", "/searched", "--name", "ship", "--key", key, JSON.stringify(call));
    const first = add("ship:order-1", { args: [{ id: 5, to: "Warsaw" }], kwargs: { width: 64 } });
    const second = add("ship:order-10", { args: [], kwargs: { max_width: 64 } });
    const searches = [
      ["key", "order-1", [first]],
      ["key", "ship:order-10", [second]],
      ["arguments", "width=64", [first]],
      ["", '"id": 5, "to": "Warsaw"', [first]],
      ["arguments", "war", [first]],
      ["", "args", []],
    ];
    const find = async ([scope, search]) => {
      const query = new URLSearchParams({ path: "/searched", in: scope, search });
      const { ids } = await (await fetchApi(`job-ids?${query}`)).json();
      return [scope, search, ids];
    };
    assert.deepEqual(await Promise.all(searches.map(find)), searches);
  });

  test("long messages are grouped by their words, however long their values are", async () => {
    const reasons = [
      ...[7, 1234, 1234567].map((order) => `Error: order ${order}: ${"not in stock ".repeat(20)}`),
      ...["timed out", "is forbidden"].map((end) => `OSError: /${"a".repeat(200)} ${end}`),
    ];
    const task = { attempt: 1, max: 1, needs: ["ship()"] };
    const failed = (reason, at) => [
      `/dead/${id(at)}`,
      record({ attempt: 1, worker: "web-1", ended: Date.now(), reason, task }, ""),
    ];
    const parents = ["", "/master", "/workers", "/tasks", "/assign", "/results", "/dead"];
    importTree("/wordy", [...parents.map((path) => [path]), ...reasons.map(failed)]);
    await open("board/wordy");
    await region("Failures").getByText("not in stock").first().waitFor();
    const sizes = await region("Failures").locator(".count.failed").allInnerTexts();
    assert.deepEqual(sizes, ["3", "1", "1"]);
  });

  test("a page past the end and a missing workflow explain themselves", async () => {
    await open(`board/large?tab=failed&after=${id(DONE)}`);
    assert.equal(await page.getByText(/^No .*jobs/).innerText(), "No more failed jobs.");
    for (const name of ["workflow", "workflow_of"]) {
      await open(`board/large?${name}=${id(TOTAL)}`);
      await page.getByRole("heading", { name: id(TOTAL) }).waitFor();
      assert.match(await page.getByRole("alert").innerText(), /^job t-\d+ does not exist/);
    }
  });

  test("waiting jobs say why, and can be cancelled and retried together", async () => {
    const delayed = submit("--name", "charge", "--delay", "2h", "{}");
    const unserved = submit("--name", HOSTILE, HOSTILE);
    await open("board/shop?tab=all");
    await logIn();
    await waitForText(`no worker has the task ${HOSTILE}`);
    await waitForText("it is due in");
    await checkAndCapture("jobs");
    await page.getByLabel("Select all on this page").check();
    await confirm("Cancel 2 selected jobs");
    await waitForText("2 jobs were cancelled.");
    await tab("Cancelled 2").click();
    await waitForRow(delayed);
    await waitForText("cancelled in the console by admin");
    await page.getByLabel(`Select ${unserved}`).check();
    await checkAndCapture("cancelled");
    await button("Retry 1 selected job").click();
    await page.getByRole("status").getByRole("link").click();
    await waitForText("Why it is waiting: no worker has the task");
    await checkAndCapture("job-waiting");
    await open("board/shop");
    await region("Tasks").getByText(`no worker has the task ${HOSTILE}`).waitFor();
    await checkAndCapture("overview");
  });

  test("all failed jobs of one task are retried from a bookmark", async () => {
    await open("board/large?tab=failed&task=resize");
    await logIn();
    const numbers = Array.from({ length: DEAD }, (_, at) => DONE + at);
    const retried = numbers.filter((number) => number % 3 === 0).length;
    await confirm(`Retry all ${count(retried)}`);
    await waitForText(`${count(retried)} jobs were retried.`);
    await button("Close").click();
    await page.getByLabel("Remove the filter Task").click();
    await tab(`Failed ${count(DEAD - retried)}`).waitFor();
    await tab(`Waiting ${count(WAITING + retried)}`).waitFor();
  });

  test("a job's page shows its inputs and dependents", async () => {
    const add = (...args) => pinfold("queue", "submit", "/flows", ...args);
    const [ready, pending] = [add("1"), add("--name", "absent", "2")];
    const total = add("--name", "total", "--after", ready, "--after", pending, "3");
    startPinfold(["queue", "work", "/flows", "--", "cat"]);
    await open(`board/flows?job=${total}`);
    await waitForText(`the job waits for input ${pending}; 1 of 2 inputs are done`);
    await waitForText("1 of 2 done.");
    assert.deepEqual(await rowIds(), [pending, ready]);
    await checkAndCapture("job-blocked");
    await region("Inputs").getByRole("link", { name: pending }).click();
    await region("Dependents").getByText(total).waitFor();
  });

  test("a workflow has one page, on which it is cancelled and retried", async () => {
    const add = (name, payload, ...inputs) => {
      const options = [
        "--name",
        name,
        "--max-attempts",
        "1",
        ...inputs.flatMap((it) => ["--after", it]),
      ];
      return pinfold("queue", "submit", "/billing", ...options, `{"args":["${payload}"]}`);
    };
    const step = (name) => page.getByLabel("Steps").locator("summary", { hasText: name });
    const first = add("load", "may");
    const charges = ["ann", "declined", "bob"].map((name) => add("charge", name, first));
    const root = add("report", "may", add("total", "may", ...charges), add("audit", "may", first));
    // The card is only declined once.
    const once = `"$0" create /billing/tried >/dev/null 2>&1 && echo "card declined" >&2`;
    const handler = ["sh", "-c", `! { grep -q declined && ${once}; }`, process.env.PINFOLD_PROGRAM];
    const abilities = ["load", "charge", "total"].flatMap((name) => ["--able", `${name}()`]);
    startPinfold(["queue", "work", "/billing", ...abilities, "--", ...handler]);
    await open(`board/billing?job=${first}`);
    await logIn();
    await page.getByRole("link", { name: "Workflow" }).click();
    await page.getByRole("heading", { name: `Workflow report ${root}` }).waitFor();
    await step("report").getByText("1 failed").waitFor();
    await step("charge").getByText("2 done").waitFor();
    const names = await page.getByLabel("Steps").locator("summary .name").allInnerTexts();
    assert.deepEqual(names, ["load", "charge", "total", "audit", "report"]);
    assert.match(await region("First cause").innerText(), RegExp(`${charges[1]}.*declined`, "s"));
    await checkAndCapture("workflow");
    await confirm("Cancel workflow");
    await step("audit").getByText("1 cancelled").waitFor();
    await button("Retry workflow").click();
    await page.getByLabel("Also retry 1 cancelled job").check();
    await page.getByRole("dialog", { name: "Retry 4 jobs?" }).getByText("Confirm").click();
    await step("total").getByText("1 done").waitFor();
    await step("audit").getByText("1 waiting").waitFor();
    await step("report").getByText("1 blocked").waitFor();
    assert.equal(await region("First cause").count(), 0);
  });

  test("a failed job is retried from its page, and a result is deleted", async () => {
    await open(`board/shop?job=${declined}`);
    await logIn();
    await region("Attempts").getByText("2 of 2").waitFor();
    await button(`Retry ${declined}`).click();
    await page.getByRole("status").getByRole("link").click();
    await region("Failure").getByText("card declined").waitFor();
    await open(`board/shop?job=${paid}`);
    await confirm(`Delete ${paid}`);
    await waitForText(`${paid} was deleted.`);
    await open("board/shop");
    await page.getByRole("link", { name: "Done 0" }).waitFor();
    await waitForText("1 done");
  });

  test("the queue, its workers and its schedules can be paused and resumed", async () => {
    await open("board/shop?tab=workers");
    await logIn();
    await button("Pause queue").click();
    // The second click of a double click lands on the opposite action, and must be ignored.
    await button("Resume queue").click({ trial: true });
    await button("Resume queue").dispatchEvent("click", { detail: 2 });
    await button("Pause worker-1").click();
    await button("Resume worker-1").waitFor();
    await button("Resume queue").waitFor();
    assert.match(pinfold("ls", "/shop"), /paused/);
    await checkAndCapture("workers");
    await button("Resume worker-1").click();
    await button("Pause worker-1").waitFor();
    await button("Resume queue").click();
    await button("Pause queue").waitFor();
    assert.doesNotMatch(pinfold("ls", "/shop"), /paused/);
    await tab("Schedules").click();
    await waitForText("30 2 * * *");
    await button("Pause nightly").click();
    await button("Resume nightly").waitFor();
    await button("Run now nightly").click();
    await page.getByRole("status").getByText("Submitted t-").waitFor();
    await checkAndCapture("schedules");
  });
}
