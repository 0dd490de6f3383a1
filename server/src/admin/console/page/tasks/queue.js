// The page of one queue: its status, the search, and its tabs.

import { get, useLive } from "../api.js";
import { count } from "../format.js";
import { LoginHint } from "../login.js";
import { badge, Loaded } from "../parts.js";
import { html, useEffect, useRef, useState } from "../preact.js";
import { ActionButton } from "./actions.js";
import { chartMinutes } from "./activity.js";
import { JobList } from "./list.js";
import { Overview } from "./overview.js";
import { changedLink, filterOf, queueLink, SCOPES } from "./place.js";
import { Schedules } from "./schedules.js";
import { STATES } from "./words.js";
import { Workers } from "./workers.js";

const TABS = {
  overview: ["Overview", Overview],
  all: ["Jobs", JobList],
  workers: ["Workers", Workers],
  schedules: ["Schedules", Schedules],
};

/** `due` is the number of jobs that could start now. */
export function queueStatus({ is_paused: isPaused, workers, assigned }, due) {
  if (isPaused) {
    return badge("waiting", "Paused");
  }
  if (workers === 0) {
    return badge(due > 0 ? "failed" : "", "No workers");
  }
  return assigned > 0 ? badge("done", "Working") : badge("", "Idle");
}

/** Searches the jobs of the current list, or opens a job by its ID. */
function Search({ at, isList }) {
  const { search = "", in: scope = "" } = filterOf(at);
  const [form, setForm] = useState({ search, scope });
  useEffect(() => setForm({ search, scope }), [search, scope]);
  const onSubmit = (event) => {
    event.preventDefault();
    const text = form.search.trim();
    const digits = form.scope === "" && /^t-(\d+)$/.exec(text)?.[1];
    const changes = { search: text || null, in: (text && form.scope) || null };
    location.hash = digits
      ? queueLink(at.path, { number: digits })
      : changedLink(at, isList ? changes : { tab: "all", ...changes });
  };
  const edit = (name) => (event) => setForm((it) => ({ ...it, [name]: event.target.value }));
  return html`<form class="search" role="search" onSubmit=${onSubmit}>
    <input
      type="search"
      aria-label="Search jobs"
      placeholder="Key, argument, error or ID"
      value=${form.search}
      onInput=${edit("search")}
    />
    <select aria-label="Search in" value=${form.scope} onChange=${edit("scope")}>
      ${Object.entries(SCOPES).map(([it, title]) => html`<option value=${it}>${title}</option>`)}
    </select>
    <button>Search</button>
  </form>`;
}

export function Queue({ at, handlers }) {
  const { path, query } = at;
  const minutes = chartMinutes(at);
  const state = useLive(() => get("queue", { path, minutes }), [path, minutes]);
  // A list that is filtered by task counts no other task, but must still offer those it has seen.
  const taskNames = useRef(new Set()).current;
  const tab = Object.hasOwn({ ...TABS, ...STATES }, query.get("tab"))
    ? query.get("tab")
    : "overview";
  const part = Object.hasOwn(STATES, tab) ? "all" : tab;
  const [, Content] = TABS[part];
  const { summary, states } = state.value ?? {};
  const tabLink = ([name, [title]]) => html`<a
    href=${queueLink(path, name === "overview" ? {} : { tab: name })}
    aria-current=${name === part ? "page" : undefined}
  >${title} ${name === "workers" && badge("", count(summary.workers))}</a>`;
  const key = JSON.stringify([part, part === "all" ? filterOf(at) : query.getAll("after")]);
  const draw = ({ chart, controls }) => html`<div class="tabs">
      <nav aria-label="Parts of the queue">${Object.entries(TABS).map(tabLink)}</nav>
      <${Search} at=${at} isList=${part === "all"} />
    </div>
    <div>
      <${Content} ...${{ key, at, tab, summary, chart, controls, taskNames, handlers }} />
    </div>
    <${LoginHint} what="retry, cancel, pause or resume" />`;
  const status = () => html`${queueStatus(summary, states?.due ?? summary.waiting)}
    <div class="row">
      <${ActionButton}
        text=${summary.is_paused ? "Resume queue" : "Pause queue"}
        request=${{ path, action: summary.is_paused ? "resume" : "pause" }}
        onResult=${handlers.onResult}
      />
    </div>`;
  return html`<div class="title">
      <nav class="trail" aria-label="Breadcrumb"><a href=${queueLink("")}>Queues</a></nav>
      <h1>${path}</h1>${summary && status()}
    </div>
    <${Loaded} state=${state} draw=${draw} />`;
}
