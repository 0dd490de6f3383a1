// The page of one task.

import { get, link, useLive } from "../api.js";
import { date, duration, relative } from "../format.js";
import { LoginHint } from "../login.js";
import { badge, Facts, Loaded, Table } from "../parts.js";
import { html, useState } from "../preact.js";
import { Report, TaskActions } from "./actions.js";
import { Arguments, Data, fraction, ProgressBar } from "./data.js";
import { attempts, runTime } from "./list.js";
import { queueLink, STATES, taskLink } from "./place.js";

const CAUSES = {
  failed: "The handler failed",
  vanished: "The worker's session ended",
  deadline: "A deadline was missed",
  cancelled: "The task was cancelled",
  unreadable: "The record is invalid",
};

const NOT_KEPT =
  "Not kept. A result keeps the first 256 bytes of the payload only if the task has a function " +
  "name, the payload is text, and the worker's version stores it.";

const card = (title, content) =>
  html`<section class="card" aria-label=${title}><h2>${title}</h2>${content}</section>`;

function Failure({ task }) {
  const { cause, reason } = task.failure;
  const traceback = html`<h3>Traceback</h3>
    <pre tabindex="0" role="region" aria-label="Traceback">${task.trace}</pre>`;
  return card(
    task.state === "dead" ? "Failure" : "Previous failure",
    html`<p class="reason"><strong class="tint dead">${CAUSES[cause]}:</strong> ${reason}</p>
      ${task.trace && traceback}`,
  );
}

function progress(task, now) {
  const value = fraction(task.progress);
  const data = html`<${Data} label="Progress" excerpt=${task.progress} />`;
  return card(
    "Progress",
    html`${value === null ? data : html`<${ProgressBar} value=${value} />`}
      <p class="quiet">Reported ${relative(task.progress_ms, now)}.</p>`,
  );
}

function Details({ task, now }) {
  const time = (ms) =>
    ms ? html`${date(ms)} <span class="quiet">(${relative(ms, now)})</span>` : null;
  const limit = (ms) => (ms ? duration(ms) : null);
  const history = {
    [task.state === "waiting" ? "Next attempt" : "Attempt"]: attempts(task),
    Worker: task.worker,
    "Failed on": task.failed_on.join(", "),
    Submitted: time(task.submitted_ms),
    Due: time(task.due_ms),
    [task.state === "waiting" ? "Last assigned" : "Assigned"]: time(task.started_ms),
    Finished: time(task.ended_ms),
    "Run time": runTime(task),
  };
  const options = {
    Priority: task.priority,
    Needs: task.needs.join(", "),
    Limit: task.limit,
    "Time limit": limit(task.start_to_close_ms),
    "Must start within": limit(task.schedule_to_start_ms),
    Heartbeat: limit(task.heartbeat_ms),
    "On failure": task.on_failure,
    "Idempotence key": task.key,
    Znode: html`<a href=${link("tree", task.path)}>${task.path}</a>`,
  };
  const hasMetadata = Object.keys(task.metadata).length > 0;
  return html`${card("Attempts", html`<${Facts} facts=${history} />`)}
  ${card("Options", html`<${Facts} facts=${options} />`)}
  ${hasMetadata && card("Metadata", html`<${Facts} facts=${task.metadata} />`)}`;
}

function Section({ title, note, path, tasks }) {
  const row = ({ id, function: name, state }) => [
    taskLink(path, id),
    name,
    state ? badge(state, STATES[state]) : html`<span class="quiet">not available</span>`,
  ];
  return html`<section>
    <h2>${title}</h2>
    ${note && html`<p class="quiet">${note}</p>`}
    <${Table} label=${title} heads=${["Task", "Function", "State"]} rows=${tasks.map(row)} />
  </section>`;
}

/** Renders the inputs of a task, and the tasks that depend on it. */
function Related({ path, task }) {
  const { inputs, input_count: count, inputs_done: done, forward, dependents } = task;
  const shown = count > inputs.length ? ` ${inputs.length} are shown, unfinished ones first.` : "";
  const total = `${done.toLocaleString()} of ${count.toLocaleString()} done.${shown}`;
  const more = task.has_more_dependents && "There may be more.";
  const sections = [
    ["Inputs", inputs, total],
    ["Returned output", forward ? [forward] : [], "The task ends as this one ends."],
    ["Dependents", dependents, more],
  ];
  return sections
    .filter(([, tasks]) => tasks.length > 0)
    .map(
      ([title, tasks, note]) =>
        html`<${Section} key=${title} ...${{ title, note, path, tasks }} />`,
    );
}

function draw({ task, now_ms: now }, path) {
  const { wait, payload, result } = task;
  const due = task.due_ms > now && html` It is due ${relative(task.due_ms, now)}.`;
  const notice = () => html`<p class="notice ${wait.is_unserved ? "dead" : "waiting"}">
    <strong>Why it is waiting:</strong> ${wait.reason}.${due}
  </p>`;
  const input = payload
    ? html`<${Arguments} name=${task.function} payload=${payload} />`
    : html`<p class="quiet">${NOT_KEPT}</p>`;
  return html`<div>${wait && notice()}</div>
    <div class="split">
      <div>
        ${card("Arguments", input)}
        ${task.progress && progress(task, now)}
        ${result && card("Result", html`<${Data} label="Result" excerpt=${result} />`)}
        ${task.failure && html`<${Failure} task=${task} />`}
        <div><${Related} path=${path} task=${task} /></div>
      </div>
      <div><${Details} task=${task} now=${now} /></div>
    </div>
    <${LoginHint} what="retry, cancel or delete this task" />`;
}

export function Task({ path, id }) {
  const state = useLive(() => get("task", { path, id }), []);
  const [result, setResult] = useState(null);
  const task = state.value?.task;
  // After a deletion, the report explains why the task is gone.
  const isRemoved = state.error?.status === 404 && result?.outcomes;
  const controls = () => html`${badge(task.state, STATES[task.state])}
    <div class="row">
      <${TaskActions} path=${path} state=${task.state} tasks=${[id]} onResult=${setResult} />
    </div>`;
  return html`<nav class="trail" aria-label="Breadcrumb">
      <a href=${queueLink("")}>Queues</a>
      <a href=${queueLink(path, task && { tab: task.state })}>${path}</a>
    </nav>
    <div class="title">
      <h1>${task?.function} <span class="id">${id}</span></h1>
      ${task && controls()}
    </div>
    <${Report} result=${result} />
    ${!isRemoved && html`<${Loaded} state=${state} draw=${(value) => draw(value, path)} />`}`;
}
