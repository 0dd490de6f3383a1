// Links between the job pages. The URL holds the queue, tab, filters and page, so every page can
// be bookmarked.

import { link } from "../api.js";
import { html } from "../preact.js";

/** The parts of a job that a search can be limited to, with their titles. */
export const SCOPES = { "": "Anywhere", key: "Exact key", arguments: "Arguments", error: "Error" };

const FILTER_PARAMETERS = ["task", "error", "message", "search", "in"];

/** Returns the parameters that select jobs, except for the state. */
export const filterOf = ({ query }) =>
  Object.fromEntries(
    FILTER_PARAMETERS.flatMap((it) => (query.has(it) ? [[it, query.get(it)]] : [])),
  );

/** Returns the conditions of a filter, by their titles. */
export function describeFilter(filter) {
  const { state, task, error, search, in: scope } = filter;
  const message = filter.exact_message ?? filter.message;
  const title = { key: "Key", arguments: "Arguments contain", error: "Error contains" }[scope];
  const conditions = {
    State: state?.replaceAll(",", ", "),
    Task: task === "" ? "unnamed" : task,
    Error: error,
    Message: message === "" ? "empty" : message,
    [title ?? "Contains"]: search,
  };
  return Object.fromEntries(Object.entries(conditions).filter(([, value]) => value));
}

/** Returns the link to a queue, or to the list of queues if `path` is empty. */
export function queueLink(path, parameters = {}) {
  const query = new URLSearchParams(parameters).toString();
  return link("board", path) + (query && `?${query}`);
}

/** Returns the link to the first page of the current list. `null` removes a parameter. */
export function changedLink({ path, query }, changes) {
  const changed = new URLSearchParams(query);
  changed.delete("after");
  for (const [name, value] of Object.entries(changes)) {
    if (value !== null) {
      changed.set(name, value);
    } else {
      changed.delete(name);
    }
  }
  return queueLink(path, changed);
}

export const jobLink = (path, id) =>
  html`<a class="id" href=${queueLink(path, { job: id })}>${id}</a>`;

export const Trail = ({ path }) => html`<nav class="trail" aria-label="Breadcrumb">
  <a href=${queueLink("")}>Queues</a> <a href=${queueLink(path)}>${path}</a>
</nav>`;

/** Returns the position at which the current page starts. */
export const pageStart = ({ query }) => query.getAll("after").at(-1) ?? "";

/** Links to the neighbouring pages. The URL lists where each page up to the current one starts. */
export function Pager({ at, next }) {
  const starts = at.query.getAll("after");
  if (starts.length === 0 && !next) {
    return null;
  }
  const filters = [...at.query].filter(([name]) => name !== "after");
  const step = (text, isPossible, list) => {
    const href = queueLink(at.path, [...filters, ...list.map((start) => ["after", start])]);
    return isPossible && html`<a class="button" href=${href}>${text}</a>`;
  };
  return html`<nav class="row pager" aria-label="Pages">
    ${step("First", starts.length > 1, [])}
    ${step("Previous", starts.length > 0, starts.slice(0, -1))}
    <span class="quiet">Page ${starts.length + 1}</span>
    ${step("Next", next, [...starts, next])}
  </nav>`;
}
