// The page of one queue: its status and charts, and tabs for its tasks, workers and schedules.

import { get, useLive } from "../api.js";
import { count } from "../format.js";
import { LoginHint } from "../login.js";
import { badge, Loaded } from "../parts.js";
import { html, useState } from "../preact.js";
import { ActionButton, Report } from "./actions.js";
import { Activity, chartMinutes, RangeChoice } from "./activity.js";
import { TaskList } from "./list.js";
import { changedLink, queueLink, STATES } from "./place.js";
import { Schedules } from "./schedules.js";
import { Workers } from "./workers.js";

const TABS = { ...STATES, workers: "Workers", schedules: "Schedules" };

export function queueStatus({ is_paused: isPaused, workers, waiting, assigned }) {
  if (isPaused) {
    return badge("waiting", "Paused");
  }
  if (workers === 0) {
    return badge(waiting > 0 ? "dead" : "", "No workers");
  }
  return assigned > 0 ? badge("done", "Working") : badge("", "Idle");
}

function unfinished(states) {
  const parts = ["due", "delayed", "blocked", "running"].map((it) => `${count(states[it])} ${it}`);
  return html`<p class="quiet">Unfinished tasks: ${parts.join(", ")}</p>`;
}

/** Opens a task by its ID. The number alone is enough. */
function Search({ path }) {
  const onSubmit = (event) => {
    event.preventDefault();
    const [digits] = /\d+/.exec(new FormData(event.target).get("id"));
    location.hash = queueLink(path, { task: `t-${digits.padStart(10, "0")}` });
  };
  return html`<form class="row" role="search" onSubmit=${onSubmit}>
    <input
      name="id"
      aria-label="Task ID"
      placeholder="Task ID or number"
      title="A task ID such as t-0000000012, or its number"
      pattern="\\s*(t-)?[0-9]+\\s*"
      required
    />
    <button>Find</button>
  </form>`;
}

export function Queue({ at }) {
  const { path, query } = at;
  const minutes = chartMinutes(at);
  const state = useLive(() => get("queue", { path, minutes }), [path, minutes]);
  const [result, setResult] = useState(null);
  const tab = Object.hasOwn(TABS, query.get("tab")) ? query.get("tab") : "waiting";
  const summary = state.value?.summary;
  const Content = { workers: Workers, schedules: Schedules }[tab] ?? TaskList;
  const tabLink = ([name, title]) => html`<a
    href=${changedLink(at, { tab: name, order: "", delayed: "" })}
    aria-current=${name === tab ? "page" : undefined}
  >${title} ${name in summary && badge(summary[name] ? name : "", count(summary[name]))}</a>`;
  const draw = ({ chart, states }) => html`${states && unfinished(states)}
    <${Activity} at=${at} chart=${chart} />
    <div class="tabs">
      <nav aria-label="Parts of the queue">${Object.entries(TABS).map(tabLink)}</nav>
      <${Search} path=${path} />
    </div>
    <${Report} result=${result} />
    <div><${Content} key=${`${query}`} onResult=${setResult} ...${{ at, tab, summary }} /></div>
    <${LoginHint} what="retry, cancel, pause or resume" />`;
  const controls = () => html`${queueStatus(summary)}
    <${RangeChoice} at=${at} />
    <${ActionButton}
      text=${summary.is_paused ? "Resume queue" : "Pause queue"}
      request=${{ path, action: summary.is_paused ? "resume" : "pause" }}
      onResult=${setResult}
    />`;
  return html`<nav class="trail" aria-label="Breadcrumb"><a href=${queueLink("")}>Queues</a></nav>
    <div class="title"><h1>${path}</h1>${summary && controls()}</div>
    <${Loaded} state=${state} draw=${draw} />`;
}
