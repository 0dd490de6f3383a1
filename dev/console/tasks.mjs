// Tests of the task pages. PINFOLD_CONSOLE_TASKS sets the number of tasks in the large queue.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import {
  button,
  checkAndCapture,
  consoleUrl,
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

const id = (number) => `t-${String(number).padStart(10, "0")}`;
const count = (value) => value.toLocaleString("en");
const record = (head, body) => `${JSON.stringify(head)}\n${body}`;
const submit = (...args) => pinfold("queue", "submit", "/shop", ...args);
const rowIds = () => page.locator("td .id").allInnerTexts();
const waitForRow = (task) => page.locator("td .id", { hasText: task }).waitFor();
const tab = (name) => page.getByLabel("Parts of the queue").getByRole("link", { name });
const region = (name) => page.getByRole("region", { name, exact: true });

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
    const head = { ...end, attempt: 3, reason: `ValueError: ${HOSTILE}`, trace: TRACE, task };
    return [`/dead/${id(number)}`, record(head, text)];
  }
  return [`/tasks/${id(number)}`, record(task, text)];
}

async function confirm(name) {
  await button(name).click();
  await button("Confirm").click();
}

export function taskTests() {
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

  test("queues are discovered, with counts and labelled charts", async () => {
    await open("board");
    await page.getByLabel(`${count(DONE)} done in /large`).waitFor();
    await page.getByLabel(`${count(WAITING)} waiting in /large`).waitFor();
    await page.getByLabel("1 dead in /shop").waitFor();
    await waitForText(`${count(DONE + 1)} completed`);
    await waitForText(`${count(DEAD + 1)} failed or cancelled`);
    const axes = await page.getByRole("img", { name: "Failures, last 10 minutes" }).textContent();
    assert.match(axes, /^\s*0.*\d\d:\d\d.*Tasks per 10 s.*Time/s);
    await checkAndCapture("queues");
  });

  test("a long list is paged, filtered by function and searched by ID", async () => {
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
    await page.getByLabel("Function", { exact: true }).fill("rare");
    await button("Filter").click();
    await waitForRow(id(7));
    assert.deepEqual(await rowIds(), [id(7)]);
    await page.getByLabel("Task ID").fill(`${DONE}`);
    await button("Find").click();
    assert.equal(await region("Traceback").innerText(), TRACE);
    assert.equal(await region("Metadata").locator("dd").innerText(), HOSTILE);
    assert.ok(await button(`Retry ${id(DONE)}`).isDisabled(), "actions need a login");
    await checkAndCapture("task-dead");
    await open(`board/large?task=${id(TOTAL + 5)}`);
    await waitForText("does not exist");
  });

  test("responses stay small in the large queue", async (context) => {
    const lists = ["waiting", "done", "dead", "done&function=rare&order=newest"];
    const routes = ["queues?", "queue?", `task?id=${id(TOTAL - 1)}`];
    for (const route of [...routes, ...lists.map((list) => `tasks?state=${list}`)]) {
      const began = performance.now();
      const reply = await fetch(`${consoleUrl}/api/${route}&path=/large`);
      const { byteLength } = await reply.arrayBuffer();
      context.diagnostic(`${route}: ${byteLength} B, ${Math.round(performance.now() - began)} ms`);
      assert.equal(reply.status, 200);
      assert.ok(byteLength < MAX_RESPONSE_BYTES, `${route} returned ${byteLength} bytes`);
    }
  });

  test("a task's page shows its arguments and result exactly", async () => {
    await open(`board/shop?task=${paid}`);
    await region("Result").getByText('"receipt": 12345678901234567890').waitFor();
    const texts = await region("Arguments").locator("dt, dd").allInnerTexts();
    assert.deepEqual(texts, ["1", "12345678901234567890", "note", '"a, \\"b\\""']);
    await checkAndCapture("task-done");
  });

  test("waiting tasks say why, and can be cancelled and retried together", async () => {
    const delayed = submit("--name", "charge", "--delay", "2h", "{}");
    const unserved = submit("--name", HOSTILE, HOSTILE);
    await open("board/shop");
    await logIn();
    await waitForText(`no worker has the function ${HOSTILE}`);
    await waitForText("delayed, due in");
    await checkAndCapture("waiting");
    await page.getByLabel("Only delayed").click();
    await page.locator("td .id", { hasText: unserved }).waitFor({ state: "detached" });
    await waitForRow(delayed);
    await tab("Waiting").click();
    await waitForRow(unserved);
    await page.getByLabel("Select all on this page").check();
    await confirm("Cancel 2 selected tasks");
    await waitForText("2 tasks were cancelled.");
    await tab("Dead").click();
    await waitForText("cancelled in the console by admin");
    await page.getByLabel(`Select ${unserved}`).check();
    await checkAndCapture("dead");
    await button("Retry 1 selected task").click();
    await page.getByRole("status").getByRole("link").click();
    await waitForText("Why it is waiting: no worker has the function");
    await checkAndCapture("task-waiting");
  });

  test("all dead letters of one function are retried, across pages", async () => {
    await open("board/large?tab=dead&function=resize");
    await logIn();
    await confirm("Retry all dead letters of resize");
    const numbers = Array.from({ length: DEAD }, (_, at) => DONE + at);
    const retried = numbers.filter((number) => number % 3 === 0).length;
    await waitForText(`${count(retried)} tasks were retried.`);
    await tab(`Dead ${count(DEAD - retried)}`).waitFor();
    await tab(`Waiting ${count(WAITING + retried)}`).waitFor();
  });

  test("a task's page shows its inputs and dependents", async () => {
    const add = (...args) => pinfold("queue", "submit", "/flows", ...args);
    const [ready, pending] = [add("1"), add("--name", "absent", "2")];
    const total = add("--name", "total", "--after", ready, "--after", pending, "3");
    startPinfold(["queue", "work", "/flows", "--", "cat"]);
    await open(`board/flows?task=${total}`);
    await waitForText(`the task waits for input ${pending}; 1 of 2 inputs are done`);
    await waitForText("1 of 2 done.");
    assert.deepEqual(await rowIds(), [pending, ready]);
    await checkAndCapture("task-blocked");
    await region("Inputs").getByRole("link", { name: pending }).click();
    await region("Dependents").getByText(total).waitFor();
  });

  test("a failed task is retried from its page, and a result is deleted", async () => {
    await open(`board/shop?task=${declined}`);
    await logIn();
    await region("Attempts").getByText("2 of 2").waitFor();
    await button(`Retry ${declined}`).click();
    await page.getByRole("status").getByRole("link").click();
    await region("Failure").getByText("card declined").waitFor();
    await open(`board/shop?task=${paid}`);
    await confirm(`Delete ${paid}`);
    await waitForText(`${paid} was deleted.`);
    await open("board/shop");
    await tab("Done 0").waitFor();
    await waitForText("1 completed");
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
