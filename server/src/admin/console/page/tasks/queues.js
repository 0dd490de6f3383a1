// The entry point of the job pages, and the list of all queues.

import { get, useLive } from "../api.js";
import { count, plural } from "../format.js";
import { Loaded, Table } from "../parts.js";
import { html, useEffect, useState } from "../preact.js";
import { Report } from "./actions.js";
import { Activity, chartMinutes } from "./activity.js";
import { counter, loadNotDone } from "./counts.js";
import { Failures, failureRows } from "./failures.js";
import { Job, JobByNumber } from "./job.js";
import { Pager, pageStart, queueLink } from "./place.js";
import { Queue, queueStatus } from "./queue.js";
import { STATES } from "./words.js";
import { Workflow, WorkflowSearch } from "./workflow.js";

const NO_QUEUES =
  "No queues are visible. A queue appears here once a job is submitted or a worker starts, " +
  "if its ACLs allow you to read it.";

/** Counts the jobs of one queue after another. A queue that has vanished has no overview. */
async function loadOverviews(paths, signal, showPartial) {
  const byPath = new Map();
  for (const path of paths) {
    const show = (overview) => showPartial({ byPath: new Map(byPath).set(path, overview) });
    try {
      byPath.set(path, await loadNotDone({ path }, signal, show));
      show(byPath.get(path));
    } catch (error) {
      if (error.status !== 403 && error.status !== 404) {
        throw error;
      }
    }
  }
  return { byPath, isComplete: true };
}

function QueueTables({ queues, handlers }) {
  const paths = queues.map(({ summary }) => summary.path);
  const state = useLive((...rest) => loadOverviews(paths, ...rest), [paths.join("\n")]);
  const { byPath = new Map(), isComplete } = state.value ?? {};
  const row = ({ summary }) => {
    const { path, workers, done } = summary;
    const counts = byPath.has(path) && { ...byPath.get(path).counts, done };
    const cell = (tab) =>
      counts ? counter(tab, counts[tab], queueLink(path, { tab }), `in ${path}`) : "…";
    return [
      html`<a class="name" href=${queueLink(path)}>${path}</a>`,
      queueStatus(summary, counts.waiting),
      ...Object.keys(STATES).map(cell),
      html`<a class="count" href=${queueLink(path, { tab: "workers" })}
        data-unit=${workers === 1 ? "worker" : "workers"}
        aria-label=${`${plural(workers, "worker")} in ${path}`}>${count(workers)}</a>`,
    ];
  };
  const rows = [...byPath].flatMap(([path, overview]) => failureRows(path, overview));
  const empty = isComplete ? "No job has failed." : "Counting…";
  const failures = () => html`<${Failures} ...${{ rows, handlers, empty }} />`;
  const heads = [...Object.values(STATES), "Workers"].map((title) => `#${title}`);
  return html`<div class="stacked"><${Table}
      label="Queues"
      heads=${["Queue", "Status", ...heads]}
      rows=${queues.map(row)}
      keys=${paths}
    /></div>
    <h2>Failures</h2>
    <${Loaded} state=${state} draw=${failures} />`;
}

function QueueList({ at, handlers }) {
  const [minutes, after] = [chartMinutes(at), pageStart(at)];
  const state = useLive(() => get("queues", { minutes, after }), [minutes, after]);
  const open = (event) => {
    event.preventDefault();
    location.hash = queueLink(new FormData(event.target).get("path").replace(/(.)\/$/, "$1"));
  };
  const draw = ({ queues, next, chart }) =>
    queues.length === 0
      ? html`<p class="card empty">${NO_QUEUES}</p>`
      : html`<${QueueTables} ...${{ queues, handlers }} />
          <${Pager} at=${at} next=${next} />
          <${Activity} at=${at} chart=${chart} />`;
  return html`<h1>Queues</h1>
    <${Loaded} state=${state} draw=${draw} />
    <form class="row" onSubmit=${open}>
      <label>Queue path <input name="path" placeholder="/jobs" required pattern="/.*" /></label>
      <button>Show</button>
    </form>`;
}

/** The pages that show one job, by the parameter that holds its ID. */
const JOB_PAGES = {
  job: Job,
  number: JobByNumber,
  workflow: Workflow,
  workflow_of: WorkflowSearch,
};

export function Jobs({ path, query, redirect, onBulk }) {
  // The report lives here, because an action can remove the row that started it.
  const [result, onResult] = useState(null);
  useEffect(() => onResult(null), [path, `${query}`]);
  const name = path && Object.keys(JOB_PAGES).find((it) => query.get(it));
  const id = name ? query.get(name) : "";
  const Page = name ? JOB_PAGES[name] : path ? Queue : QueueList;
  const [at, handlers] = [
    { path, query },
    { onResult, onBulk, redirect },
  ];
  return html`<div><${Page} key=${`${path} ${id}`} ...${{ at, path, id, result, handlers }} /></div>
    <${Report} result=${result} onDismiss=${() => onResult(null)} />`;
}
