// The table of failures, grouped by task and error.

import { plural, relative } from "../format.js";
import { ShortTable } from "../parts.js";
import { html } from "../preact.js";
import { BulkButton } from "./bulk.js";
import { controlBadges, controlOf, PauseButton } from "./controls.js";
import { counter, total } from "./counts.js";
import { queueLink } from "./place.js";
import { CAUSES, taskName } from "./words.js";

const FIRST_ROWS = 6;

/** Returns a row for each message pattern of each error, or one row if there are too many. */
export const failureRows = (path, { failures, now }) =>
  failures.flatMap(({ task, error, messages, ...all }) =>
    (messages ?? [all]).map(({ pattern, ...tally }) => {
      const filter = { task, error, ...(messages && { message: pattern }) };
      return { path, now, filter, ...tally };
    }),
  );

/**
 * Renders the latest message of an error as it is stored, so that a search for it finds its jobs.
 * The error's type is bold, and has a line of its own unless the message begins with it.
 */
function describeError({
  path,
  filter: { error },
  latest_message: text,
  latest_job: job,
  is_mixed: isMixed,
}) {
  const type = Object.hasOwn(CAUSES, error) ? CAUSES[error] : error;
  const hasType = text === "" || text === type || text.startsWith(`${type}:`);
  const message = hasType ? html`<strong>${type}</strong>${text.slice(type.length)}` : text;
  return html`${!hasType && html`<strong class="tint failed">${type}</strong>`}
    <a class="error" href=${queueLink(path, { job })} title=${text}>${message}</a>
    ${isMixed && html`<small>and other messages</small>`}`;
}

function actions({ path, filter, counts }, controls, { onBulk, onResult }) {
  const { task, error } = filter;
  const button = (action, state) =>
    counts[state] > 0 &&
    html`<${BulkButton}
      key=${action}
      states=${[state]}
      object=${`${plural(counts[state], `${state} job`)} of ${task || "no task"} with ${error}`}
      ...${{ path, action, filter, onBulk }}
    />`;
  const control = controls && task && controlOf(controls, task);
  return html`<span class="pair actions">
    ${button("run_now", "delayed")} ${button("retry", "failed")} ${button("forget", "failed")}
    ${control && html`<${PauseButton} text="task" ...${{ path, task, control, onResult }} />`}
  </span>`;
}

/** Renders `rows` from `failureRows`. Without `controls`, they come from several queues. */
export function Failures({ rows, controls, handlers, empty }) {
  const keyOf = ({ path, filter }) => JSON.stringify([path, filter]);
  const sorted = rows.toSorted(
    (left, right) =>
      total(right.counts) - total(left.counts) || keyOf(left).localeCompare(keyOf(right)),
  );
  const cells = (row) => {
    const { path, filter, counts, now } = row;
    const { task } = filter;
    const scope = `of ${task} with ${filter.error}`;
    const retrying = total(counts, ["waiting", "delayed"]);
    const retryTab = counts.waiting ? (counts.delayed ? "all" : "waiting") : "delayed";
    const note = controls ? controlBadges(controlOf(controls, task)) : html`<small>${path}</small>`;
    return [
      html`<a class="name" href=${queueLink(path, { tab: "all", task })}>${taskName(task)}</a>
        ${" "}${note}`,
      describeError(row),
      counter("failed", counts.failed, queueLink(path, { tab: "failed", ...filter }), scope),
      counter("retrying", retrying, queueLink(path, { tab: retryTab, ...filter }), scope),
      relative(row.latest_ms, now),
      actions(row, controls, handlers),
    ];
  };
  return html`<${ShortTable}
    label="Failures"
    heads=${["Task", "Error", "#Failed", "#Retrying", "Latest", "Actions"]}
    items=${sorted}
    firstRows=${FIRST_ROWS}
    ...${{ cells, keyOf, empty }}
  />`;
}
