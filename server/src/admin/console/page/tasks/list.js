// The list of a queue's jobs, with its filters and bulk actions.

import { get, useLive } from "../api.js";
import { count, plural, relative } from "../format.js";
import { Loaded, Table } from "../parts.js";
import { html, useState } from "../preact.js";
import { actionsFor, describeAction, JOB_ACTIONS, JobAction } from "./actions.js";
import { BulkButton } from "./bulk.js";
import { controlBadges, controlOf, TaskControls } from "./controls.js";
import { Counting, total, useOverview } from "./counts.js";
import { argumentCell, attempts, detailCell, runTime } from "./data.js";
import { changedLink, describeFilter, filterOf, jobLink, Pager, pageStart } from "./place.js";
import { STATES, stateBadge, taskName, UNSTARTED } from "./words.js";

const PAGE_SIZE = 50;
const CUT_ARGUMENTS =
  " A job that is done keeps only the first 256 bytes of its arguments, and none if it is " +
  "unnamed or binary.";
/** The parameters that the link beside each condition of a filter removes. */
const PARAMETERS = {
  Task: { task: null },
  Error: { error: null, message: null },
  Message: { message: null },
};

const submitted = (job, now) => relative(job.submitted_ms, now);
const finished = (job, now) => relative(job.ended_ms, now);

/** The columns that follow the ID, the task and the arguments on each tab. */
const COLUMNS = {
  all: { State: (job) => stateBadge(job.job_state), Details: detailCell, Submitted: submitted },
  waiting: {
    "Waits because": detailCell,
    "#Priority": (job) => job.priority,
    "#Attempt": attempts,
    Submitted: submitted,
  },
  delayed: { "Waits because": detailCell, "#Attempt": attempts, Submitted: submitted },
  blocked: { "Waits because": detailCell, Submitted: submitted },
  running: {
    Progress: detailCell,
    Worker: (job) => html`<span class="line">${job.worker}</span>`,
    "#Attempt": attempts,
    Started: (job, now) => relative(job.started_ms, now),
  },
  done: { Result: detailCell, "#Run time": runTime, "#Attempt": attempts, Finished: finished },
  failed: { Error: detailCell, "#Attempt": attempts, Failed: finished },
  cancelled: { Reason: detailCell, Cancelled: finished },
};

/** Loads one page. The server ends a search after 10,000 jobs, so this can take several calls. */
async function loadPage(parameters, signal, showPartial) {
  const jobs = [];
  let hasCutArguments = false;
  for (let { after } = parameters; ; ) {
    const page = await get("jobs", { ...parameters, after }, signal);
    const now = page.now_ms;
    jobs.push(...page.jobs);
    hasCutArguments ||= page.has_cut_arguments;
    if (jobs.length > PAGE_SIZE) {
      return { jobs: jobs.slice(0, PAGE_SIZE), next: jobs[PAGE_SIZE - 1].id, now };
    }
    if (jobs.length === PAGE_SIZE || page.next === null) {
      return { jobs, next: page.next, now, hasCutArguments };
    }
    showPartial({ jobs: [...jobs], now, isSearching: true });
    after = page.next;
  }
}

/** Returns each action of a tab, with the states of the jobs that it changes there. */
function actionsOf(tab) {
  if (tab === "all") {
    return Object.entries({
      retry: ["failed"],
      run_now: ["delayed"],
      cancel: JOB_ACTIONS.cancel.states,
    });
  }
  return actionsFor(tab).map((action) => [action, [tab]]);
}

/** The buttons for the selected jobs, or else for all jobs that match the filter. */
function Actions({ path, tab, filter, overview, selected, handlers: { onBulk, onResult } }) {
  const button = ([action, states]) => {
    const shared = { key: action, path, action, states };
    const ids = selected.filter((job) => states.includes(job.job_state)).map(({ id }) => id);
    if (selected.length > 0) {
      const text = describeAction(action, plural(ids.length, "selected job"));
      return ids.length > 0 && html`<${JobAction} ...${{ ...shared, ids, text, onResult }} />`;
    }
    const size = overview ? total(overview.counts, states) : 0;
    const kind = states.length > 1 ? "unfinished" : states[0];
    const object = tab === "all" ? `${count(size)} ${kind}` : `all ${count(size)}`;
    const text = describeAction(action, object);
    return size > 0 && html`<${BulkButton} ...${{ ...shared, filter, text, onBulk }} />`;
  };
  return html`<div class="row">${actionsOf(tab).map(button)}</div>`;
}

function Filters({ at, filter, order, taskNames }) {
  const change = (changes) => {
    location.hash = changedLink(at, changes);
  };
  const names = [null, ...[...taskNames].sort()];
  const option = (
    name,
  ) => html`<option key=${JSON.stringify(name)} selected=${name === (filter.task ?? null)}>
    ${name === null ? "All tasks" : name || "unnamed"}
  </option>`;
  const chip = ([name, value]) => html`<a
    key=${name}
    class="chip"
    href=${changedLink(at, PARAMETERS[name] ?? { search: null, in: null })}
    aria-label=${`Remove the filter ${name}: ${value}`}
  ><span class="line">${name}: <strong>${value}</strong></span> ×</a>`;
  const taskChoice = html`<select
    aria-label="Task"
    onChange=${({ target }) => change({ task: names[target.selectedIndex] })}
  >${names.map(option)}</select>`;
  return html`<div class="row">
    <select
      aria-label="Order"
      value=${order}
      onChange=${({ target }) => change({ order: target.value })}
    >
      <option value="newest">Newest first</option>
      <option value="oldest">Oldest first</option>
    </select>
    ${taskChoice}
    ${Object.entries(describeFilter(filter)).map(chip)}
  </div>`;
}

function JobTable({ at, tab, filter, overview, taskNames, handlers }) {
  const { path, query } = at;
  const order = query.get("order") ?? (UNSTARTED.includes(tab) ? "oldest" : "newest");
  const parameters = {
    path,
    ...filter,
    state: tab === "all" ? "" : tab,
    order,
    after: pageStart(at),
  };
  const state = useLive((...rest) => loadPage(parameters, ...rest), []);
  const [checked, setChecked] = useState([]);
  const jobs = state.value?.jobs ?? [];
  const ids = jobs.map((job) => job.id);
  const checkbox = (label, members) => {
    const others = checked.filter((id) => !members.includes(id));
    return html`<input
      type="checkbox"
      aria-label=${label}
      checked=${members.every((id) => checked.includes(id))}
      onChange=${(event) => setChecked(event.target.checked ? [...others, ...members] : others)}
    />`;
  };
  const taskLink = (task) =>
    html`<a class="line" href=${changedLink(at, { task })}>${taskName(task)}</a>`;
  const row = (job, now) => [
    checkbox(`Select ${job.id}`, [job.id]),
    jobLink(path, job.id),
    taskLink(job.function),
    argumentCell(job),
    ...Object.values(COLUMNS[tab]).map((cell) => cell(job, now)),
  ];
  const heads = [checkbox("Select all on this page", ids), "Job", "Task", "Arguments"];
  const kind = `${parameters.after ? "more " : ""}${tab === "all" ? "" : `${tab} `}`;
  const note = state.value?.hasCutArguments ? CUT_ARGUMENTS : "";
  const empty = `No ${kind}jobs${Object.keys(filter).length > 0 ? " match" : ""}.${note}`;
  const draw = ({ next, now, isSearching }) => html`<div class="stacked"><${Table}
      label="Jobs"
      heads=${[...heads, ...Object.keys(COLUMNS[tab])]}
      rows=${jobs.map((job) => row(job, now))}
      keys=${ids}
      empty=${isSearching ? "Searching…" : empty}
    /></div>
    <${Pager} at=${at} next=${next} />`;
  const selected = jobs.filter((job) => checked.includes(job.id));
  return html`<div class="toolbar">
      <${Filters} ...${{ at, filter, order, taskNames }} />
      <${Actions} ...${{ path, tab, filter, overview, selected, handlers }} />
    </div>
    <${Loaded} state=${state} draw=${draw} />`;
}

/** Must be created anew when the filter changes. */
export function JobList({ at, tab, controls, taskNames, handlers }) {
  const [{ path }, filter] = [at, filterOf(at)];
  const overview = useOverview({ path, ...filter }).value;
  const { task } = filter;
  for (const { task: name } of [
    ...(overview?.tasks ?? []),
    ...("task" in filter ? [filter] : []),
  ]) {
    taskNames.add(name);
  }
  const choice = ([name, title]) => {
    const size = overview && total(overview.counts, name === "all" ? undefined : [name]);
    return html`<a
      class=${size ? name : undefined}
      href=${changedLink(at, { tab: name, order: null })}
      aria-current=${name === tab ? "true" : undefined}
    >${title} <strong>${overview ? count(size) : "…"}</strong></a>`;
  };
  const control = controlOf(controls, task);
  const heading = html`<div class="title">
    <h2>${task}</h2> ${controlBadges(control)}
    <div class="row">
      <${TaskControls} text="task" onResult=${handlers.onResult} ...${{ path, task, control }} />
    </div>
  </div>`;
  return html`<div>${task ? heading : null}</div>
    <nav class="states" aria-label="States">
      ${Object.entries({ all: "All", ...STATES }).map(choice)} <${Counting} overview=${overview} />
    </nav>
    <div>
      <${JobTable} key=${`${at.query}`} ...${{ at, tab, filter, overview, taskNames, handlers }} />
    </div>`;
}
