// The first tab of a queue: its failures, its tasks and its charts.

import { plural } from "../format.js";
import { Loaded, ShortTable } from "../parts.js";
import { html } from "../preact.js";
import { Activity } from "./activity.js";
import { BulkButton } from "./bulk.js";
import { controlBadges, controlOf, TaskControls } from "./controls.js";
import { Counting, counter, StateBar, StateTiles, total, useOverview } from "./counts.js";
import { Failures, failureRows } from "./failures.js";
import { queueLink } from "./place.js";
import { STATES, taskName } from "./words.js";

const FIRST_ROWS = 50;

/**
 * Lists the tasks that have jobs, a pause or a limit. Those with most failures come first,
 * and then those that nothing can run.
 */
function rankTasks({ tasks, failures }, controls) {
  const failing = new Map();
  for (const { task, counts } of failures) {
    failing.set(task, (failing.get(task) ?? 0) + total(counts));
  }
  const names = new Set(tasks.map(({ task }) => task));
  const idle = controls
    .filter(([task]) => !names.has(task))
    .map(([task]) => ({ task, counts: {} }));
  const weight = ({ task, wait }) => 2 * (failing.get(task) ?? 0) + (wait?.is_unserved ? 1 : 0);
  return [...tasks, ...idle].sort(
    (left, right) => weight(right) - weight(left) || left.task.localeCompare(right.task),
  );
}

function Tasks({ path, overview, controls, handlers: { onBulk, onResult } }) {
  const cells = ({ task, counts, wait }) => {
    const reason = wait?.is_unserved && wait.message;
    const control = controlOf(controls, task);
    const linkTo = (tab) => queueLink(path, { tab, task });
    const runNow = html`<${BulkButton}
      action="run_now"
      states=${["delayed"]}
      filter=${{ task }}
      object=${`${plural(counts.delayed ?? 0, "delayed job")} of ${task || "no task"}`}
      ...${{ path, onBulk }}
    />`;
    return [
      html`<a class="name" href=${linkTo("all")}>${taskName(task)}</a> ${controlBadges(control)}
        ${reason && html`<small class="reason tint failed">${reason}</small>`}`,
      html`<${StateBar} counts=${counts} />`,
      ...Object.keys(STATES).map((it) => counter(it, counts[it], linkTo(it), `of ${task}`)),
      html`<span class="pair actions">
        <span>${counts.delayed > 0 && runNow}</span>
        <${TaskControls} ...${{ path, task, control, onResult }} />
      </span>`,
    ];
  };
  return html`<${ShortTable}
    label="Tasks"
    heads=${["Task", "Share", ...Object.values(STATES).map((title) => `#${title}`), "Actions"]}
    items=${rankTasks(overview, controls)}
    keyOf=${({ task }) => task}
    firstRows=${FIRST_ROWS}
    cells=${cells}
    empty="The queue has no jobs."
  />`;
}

export function Overview({ at, chart, controls, handlers }) {
  const { path } = at;
  const state = useOverview({ path });
  const draw = (overview) => html`
    <${StateTiles} counts=${overview.counts} linkTo=${(tab) => queueLink(path, { tab })} />
    <h2>Failures <${Counting} overview=${overview} /></h2>
    <${Failures}
      rows=${failureRows(path, overview)}
      empty=${overview.hasAllFailures ? "No job has failed." : "None so far."}
      ...${{ controls, handlers }}
    />
    <h2>Tasks</h2>
    <${Tasks} ...${{ path, overview, controls, handlers }} />`;
  return html`<${Loaded} state=${state} draw=${draw} /><${Activity} at=${at} chart=${chart} />`;
}
