// Loads and renders the numbers of jobs by task, state and error.

import { get, useLive } from "../api.js";
import { count } from "../format.js";
import { html } from "../preact.js";
import { STATES } from "./words.js";

/** The number of message patterns up to which an error is split into several rows. */
const MAX_PATTERNS = 8;
const NOT_DONE = Object.keys(STATES).filter((state) => state !== "done");

export const total = (counts, states = Object.keys(counts)) =>
  states.reduce((sum, state) => sum + (counts[state] ?? 0), 0);

const addCounts = (left, right) =>
  Object.fromEntries(Object.keys(STATES).map((it) => [it, (left[it] ?? 0) + (right[it] ?? 0)]));

/** Merges the entries for which `keyOf` is equal. */
function mergeBy(entries, keyOf, merge) {
  const merged = new Map();
  for (const entry of entries) {
    const known = merged.get(keyOf(entry));
    merged.set(keyOf(entry), known ? merge(known, entry) : entry);
  }
  return [...merged.values()];
}

const mergeTallies = (left, right) => ({
  ...(right.latest_ms > left.latest_ms ? right : left),
  counts: addCounts(left.counts, right.counts),
  is_mixed: left.is_mixed || right.is_mixed || left.latest_message !== right.latest_message,
});

const mergeTasks = (left, right) => ({
  ...mergeTallies(left, right),
  wait: left.wait ?? right.wait,
});

function mergeFailures(left, right) {
  const both = left.messages && right.messages && [...left.messages, ...right.messages];
  const messages = both && mergeBy(both, (it) => it.pattern, mergeTallies);
  return {
    ...mergeTallies(left, right),
    messages: messages?.length <= MAX_PATTERNS ? messages : null,
  };
}

/** Adds up the overviews of two sets of jobs. */
function mergeOverviews(left, right) {
  const tasks = mergeBy([...left.tasks, ...right.tasks], (it) => it.task, mergeTasks);
  const failures = [...left.failures, ...right.failures];
  return {
    tasks,
    failures: mergeBy(failures, (it) => JSON.stringify([it.task, it.error]), mergeFailures),
    counts: tasks.reduce((sum, task) => addCounts(sum, task.counts), addCounts({}, {})),
    now: right.now_ms ?? left.now,
  };
}

const NOTHING = { tasks: [], failures: [] };

/** Counts the jobs that match `parameters`. The server examines a range of them per request. */
async function loadOverview(parameters, signal, showPartial) {
  let sum = NOTHING;
  for (let after = ""; ; ) {
    const range = await get("overview", { ...parameters, after }, signal);
    sum = mergeOverviews(sum, range);
    if (range.next === null) {
      return { ...sum, isComplete: true };
    }
    showPartial(sum);
    after = range.next;
  }
}

/** Counts all jobs of a queue except the done ones. */
export const loadNotDone = (parameters, signal, showPartial = () => {}) =>
  loadOverview({ ...parameters, state: NOT_DONE }, signal, showPartial);

/**
 * A hook that counts the jobs that match `parameters`, which must not change. The done jobs are
 * counted separately, so that a long history does not delay the counts that matter in an incident.
 */
export function useOverview(parameters) {
  const others = useLive((...rest) => loadNotDone(parameters, ...rest), []);
  const done = useLive((...rest) => loadOverview({ ...parameters, state: "done" }, ...rest), []);
  const value = others.value && {
    ...mergeOverviews(others.value, done.value ?? NOTHING),
    hasAllFailures: others.value.isComplete,
    isComplete: others.value.isComplete && done.value?.isComplete,
  };
  const { error, loadedMs } = others.error ? others : done;
  return { value, error, loadedMs: loadedMs ?? others.loadedMs };
}

/** Renders a number of jobs in one state as a link. `scope` ends its label. */
export function counter(state, value, href, scope) {
  if (!value) {
    return html`<span class="zero">0</span>`;
  }
  const label = `${count(value)} ${state} ${scope}`;
  return html`<a class="count ${state}" href=${href} aria-label=${label}>${count(value)}</a>`;
}

/** Renders the share of each state as a bar. The numbers beside it say the same. */
export function StateBar({ counts }) {
  const parts = Object.keys(STATES).filter((state) => counts[state] > 0);
  const part = (state) => html`<span
    key=${state}
    class=${state}
    style=${{ flexGrow: counts[state] }}
    title=${`${count(counts[state])} ${state}`}
  ></span>`;
  return html`<span class="shares" aria-hidden="true">${parts.map(part)}</span>`;
}

/** Renders a tile for each state. `linkTo` returns the link of a state, if the tiles have links. */
export function StateTiles({ counts, linkTo }) {
  const tile = ([state, title]) => {
    const Tag = linkTo ? "a" : "div";
    return html`<${Tag} class="card tile ${counts[state] ? state : ""}" href=${linkTo?.(state)}>
      <span>${title}</span> <strong>${count(counts[state] ?? 0)}</strong>
    <//>`;
  };
  return html`<div class="tiles" role="group" aria-label="Jobs by state">
    ${Object.entries(STATES).map(tile)}
  </div>`;
}

export const Counting = ({ overview }) =>
  html`<span class="quiet note">${!overview?.isComplete && "Counting…"}</span>`;
