// The list of a queue's tasks in one state, with its filters and bulk actions.

import { get, useLive } from "../api.js";
import { duration, relative } from "../format.js";
import { badge, Loaded, Table } from "../parts.js";
import { html, useState } from "../preact.js";
import { ActionButton, TaskActions } from "./actions.js";
import { argumentPreview, fraction, ProgressBar, preview } from "./data.js";
import { changedLink, Pager, pageStart, taskLink } from "./place.js";

const PAGE_SIZE = 50;

const line = (text) => html`<span class="line" title=${text}>${text}</span>`;
const code = (text) => html`<code class="line" title=${text}>${text}</code>`;

export const attempts = ({ attempt, max_attempts: max }) =>
  attempt ? `${attempt}${max ? ` of ${max}` : ""}` : "";

export const runTime = ({ started_ms: started, ended_ms: ended }) =>
  started && ended ? duration(ended - started) : "";

function progress(task) {
  if (!task.progress) {
    return task.wait ? line(task.wait.reason) : "running";
  }
  const value = fraction(task.progress);
  return value === null ? code(preview(task.progress)) : html`<${ProgressBar} value=${value} />`;
}

function wait({ wait: { reason, is_unserved: isUnserved }, due_ms: due }, now) {
  if (due > now) {
    return html`delayed, due ${relative(due, now)}`;
  }
  return isUnserved ? html`<span class="tint dead">${line(reason)}</span>` : line(reason);
}

const failure = ({ failure: { cause, reason } }) =>
  html`<span class="pair">
    ${badge(cause === "cancelled" ? "" : "dead", cause)}${line(reason)}
  </span>`;

/** The columns that follow the ID, the function and the arguments in each state. */
const COLUMNS = {
  waiting: {
    "Waits because": wait,
    "#Priority": (task) => task.priority,
    "#Attempt": attempts,
    Submitted: (task, now) => relative(task.submitted_ms, now),
  },
  assigned: {
    Progress: progress,
    Worker: (task) => line(task.worker),
    "#Attempt": attempts,
    Since: (task, now) => relative(task.started_ms, now),
  },
  done: {
    Result: (task) => code(preview(task.result)),
    "#Run time": runTime,
    "#Attempt": attempts,
    Finished: (task, now) => relative(task.ended_ms, now),
  },
  dead: {
    Failure: failure,
    "#Attempt": attempts,
    Finished: (task, now) => relative(task.ended_ms, now),
  },
};

/** Loads one page. The server ends a search after 10,000 tasks, so this can take several calls. */
async function loadPage(parameters, signal) {
  const tasks = [];
  let { after } = parameters;
  for (;;) {
    const { page, now_ms: now } = await get("tasks", { ...parameters, after }, signal);
    tasks.push(...page.tasks);
    if (tasks.length > PAGE_SIZE) {
      return { tasks: tasks.slice(0, PAGE_SIZE), next: tasks[PAGE_SIZE - 1].id, now };
    }
    if (tasks.length === PAGE_SIZE || page.next === null) {
      return { tasks, next: page.next, now };
    }
    after = page.next;
  }
}

/** Retries the dead letters on all pages that match the filter, except cancelled ones. */
function RetryAll({ parameters, isDisabled, onResult }) {
  const listTasks = async () => {
    const ids = [];
    for (let after = ""; after !== null; ) {
      const { page } = await get("tasks", { ...parameters, order: "oldest", after });
      const failed = page.tasks.filter((task) => task.failure?.cause !== "cancelled");
      ids.push(...failed.map((task) => task.id));
      after = page.next;
    }
    return ids;
  };
  const which = parameters.function ? ` of ${parameters.function}` : "";
  return html`<${ActionButton}
    text="Retry all"
    label=${`Retry all dead letters${which}`}
    warning="This includes other pages, but no cancelled tasks. Keep this tab open until the end."
    request=${{ path: parameters.path, action: "retry", listTasks }}
    ...${{ isDisabled, onResult }}
  />`;
}

function Filters({ at, parameters, tasks }) {
  const change = (changes) => {
    location.hash = changedLink(at, changes);
  };
  const onSubmit = (event) => {
    event.preventDefault();
    change({ function: new FormData(event.target).get("function").trim() });
  };
  const names = [...new Set(tasks.map((task) => task.function).filter(Boolean))];
  const [text, setText] = useState(parameters.function);
  const delayed = html`<label>
    <input
      type="checkbox"
      checked=${parameters.delayed !== ""}
      onChange=${(event) => change({ delayed: event.target.checked ? "1" : "" })}
    /> Only delayed
  </label>`;
  return html`<form class="row" onSubmit=${onSubmit}>
    <input
      name="function"
      list="functions"
      aria-label="Function"
      placeholder="All functions"
      value=${text}
      onInput=${(event) => setText(event.target.value)}
    />
    <datalist id="functions">${names.map((name) => html`<option value=${name} />`)}</datalist>
    <button>Filter</button>
    ${parameters.function && html`<a href=${changedLink(at, { function: "" })}>Clear</a>`}
    <select
      aria-label="Order"
      value=${parameters.order}
      onChange=${(event) => change({ order: event.target.value })}
    >
      <option value="oldest">Oldest first</option>
      <option value="newest">Newest first</option>
    </select>
    ${parameters.state === "waiting" && delayed}
  </form>`;
}

export function TaskList({ at, tab, onResult }) {
  const { path, query } = at;
  const parameters = {
    path,
    state: tab,
    function: query.get("function") ?? "",
    delayed: query.get("delayed") ?? "",
    order: query.get("order") ?? (tab === "done" || tab === "dead" ? "newest" : "oldest"),
    after: pageStart(at),
  };
  const state = useLive((signal) => loadPage(parameters, signal), []);
  const [checked, setChecked] = useState([]);
  const tasks = state.value?.tasks ?? [];
  const ids = tasks.map((task) => task.id);
  const selected = ids.filter((id) => checked.includes(id));
  const checkbox = (label, members) => {
    const others = selected.filter((id) => !members.includes(id));
    return html`<input
      type="checkbox"
      aria-label=${label}
      checked=${members.every((id) => selected.includes(id))}
      onChange=${(event) => setChecked(event.target.checked ? [...others, ...members] : others)}
    />`;
  };
  const filterLink = (name) => changedLink(at, { function: name });
  const row = (task, now) => [
    checkbox(`Select ${task.id}`, [task.id]),
    taskLink(path, task.id),
    task.function
      ? html`<a class="line" href=${filterLink(task.function)}>${task.function}</a>`
      : html`<span class="quiet">unnamed</span>`,
    code(argumentPreview(task.function, task.payload)),
    ...Object.values(COLUMNS[tab]).map((cell) => cell(task, now)),
  ];
  const isFiltered = parameters.function || parameters.delayed || parameters.after;
  const heads = [checkbox("Select all on this page", ids), "Task", "Function", "Arguments"];
  const draw = ({ next, now }) => html`<${Table}
      label="Tasks"
      heads=${[...heads, ...Object.keys(COLUMNS[tab])]}
      rows=${tasks.map((task) => row(task, now))}
      keys=${ids}
      empty=${isFiltered ? `No ${tab} tasks match.` : `No ${tab} tasks.`}
    />
    <${Pager} at=${at} next=${next} />`;
  const retryAll = html`<${RetryAll} ...${{ parameters, onResult, isDisabled: !ids.length }} />`;
  return html`<div class="toolbar">
      <${Filters} at=${at} parameters=${parameters} tasks=${tasks} />
      <div class="row">
        <${TaskActions} state=${tab} tasks=${selected} isSelection ...${{ path, onResult }} />
        ${tab === "dead" && retryAll}
      </div>
    </div>
    <${Loaded} state=${state} draw=${draw} />`;
}
