// The page of a workflow, which is a job together with everything that it waits for.

import { get, useLive, useOnce } from "../api.js";
import { count, duration, plural, relative } from "../format.js";
import { LoginHint } from "../login.js";
import { Dialog, Loaded, Table } from "../parts.js";
import { html, useState } from "../preact.js";
import { ActionButton, Errors, perform, WriteButton } from "./actions.js";
import { StateBar, StateTiles, total } from "./counts.js";
import { argumentCell, attempts, detailCell, runTime } from "./data.js";
import { jobLink, queueLink, Trail } from "./place.js";
import { mergePreviews, Related } from "./related.js";
import { CAUSES, STATES, stateBadge, taskName, UNFINISHED } from "./words.js";

function RetryDialog({ path, workflow: { root, counts }, onResult, onClose }) {
  const { failed = 0, cancelled = 0 } = counts;
  const [isIncluded, setIncluded] = useState(root.job_state === "cancelled");
  const size = failed + (isIncluded ? cancelled : 0);
  const state = isIncluded ? "failed,cancelled" : "failed";
  const loadRelated = async (signal) => {
    const preview = await get("retry-preview", { path, workflow: root.id, state }, signal);
    return { state, related: mergePreviews([], [preview]) };
  };
  const { value, error } = useLive(loadRelated, [state], { isOnce: true });
  const related = value?.state === state ? value.related : undefined;
  const confirm = async () => {
    onClose();
    const action = "retry_workflow";
    onResult(await perform({ path, action, job: root.id, include_cancelled: isIncluded }));
  };
  const onChange = (event) => setIncluded(event.target.checked);
  const choice = html`<p><label>
    <input type="checkbox" checked=${isIncluded} onChange=${onChange} />
    ${" "}Also retry ${plural(cancelled, "cancelled job")}
  </label></p>`;
  return html`<${Dialog} title=${`Retry ${plural(size, "job")}?`} onClose=${onClose}>
    <p>The workflow continues where it has failed. Jobs that are done do not run again.</p>
    <div>${cancelled > 0 && choice}</div>
    <${Related} related=${related} />
    <${Errors} messages=${error ? [error.message] : []} />
    <div class="row">
      <button onClick=${onClose}>Go back</button>
      <button class="primary" disabled=${size === 0 || !related} onClick=${confirm}>Confirm</button>
    </div>
  <//>`;
}

function Actions({ path, workflow, onResult }) {
  const [isRetrying, setRetrying] = useState(false);
  const { root, counts } = workflow;
  const unfinished = total(counts, UNFINISHED);
  // Only the last job's dependents fail, because a job that another one needs continues.
  const ids = UNFINISHED.includes(root.job_state) ? [root.id] : [];
  const onClose = () => setRetrying(false);
  const warning =
    `This cancels up to ${plural(unfinished, "unfinished job")}. ` +
    "A job that another workflow also needs continues.";
  return html`<div class="row">
    <${WriteButton}
      text="Retry workflow"
      isDisabled=${root.job_state === "done" || total(counts, ["failed", "cancelled"]) === 0}
      onPress=${() => setRetrying(true)}
    />
    <${ActionButton}
      text="Cancel workflow"
      request=${{ path, action: "cancel_workflow", job: root.id }}
      subject=${{ path, action: "cancel", ids }}
      isDisabled=${unfinished === 0}
      ...${{ warning, onResult }}
    />
    ${isRetrying && html`<${RetryDialog} ...${{ path, workflow, onResult, onClose }} />`}
  </div>`;
}

function FirstFailure({ path, job, now }) {
  const { cause, reason } = job.failure;
  return html`<section class="notice ${job.job_state}" aria-label="First cause">
    <p>
      <strong>First cause:</strong> ${taskName(job.function)} ${jobLink(path, job.id)}${", "}
      ${relative(job.ended_ms, now)}. ${CAUSES[cause]}.
    </p>
    <code class="reason">${reason}</code>
  </section>`;
}

/** Returns how long a job's last attempt has run, unless the job waits for its next one. */
const elapsed = (job, now) =>
  job.job_state === "running" && job.started_ms ? duration(now - job.started_ms) : runTime(job);

function Step({ path, step: { task, counts, jobs }, hasCause, now }) {
  // The step starts open if it needs attention. After that, only the user folds it.
  const [isOpen, setOpen] = useState(hasCause || counts.running > 0);
  const row = (job) => [
    jobLink(path, job.id),
    stateBadge(job.job_state),
    argumentCell(job),
    detailCell(job, now),
    elapsed(job, now),
    attempts(job),
  ];
  const states = Object.keys(STATES).filter((state) => counts[state]);
  const hidden = total(counts) - jobs.length;
  return html`<li><details class="card" open=${isOpen} onToggle=${(it) => setOpen(it.target.open)}>
    <summary>
      <span class="name">${taskName(task)}</span>
      <${StateBar} counts=${counts} />
      <span class="row">
        ${states.map((it) => html`<span class="badge ${it}">${count(counts[it])} ${it}</span>`)}
      </span>
    </summary>
    <${Table}
      label=${`Jobs of ${task}`}
      heads=${["Job", "State", "Arguments", "Details", "#Duration", "#Attempt"]}
      rows=${jobs.map(row)}
      keys=${jobs.map(({ id }) => id)}
    />
    ${hidden > 0 && html`<p class="quiet">${plural(hidden, "more job")} not shown.</p>`}
  </details></li>`;
}

function draw({ workflow, now_ms: now }, path) {
  const { steps, counts, unavailable, first_failure: job, step_count: stepCount } = workflow;
  const notes = [
    unavailable > 0 && `Not counted: ${plural(unavailable, "deleted or unreadable job")}.`,
    !workflow.is_complete && `Only the first ${count(total(counts))} jobs are counted.`,
    stepCount > steps.length && `${steps.length} of ${count(stepCount)} steps are shown.`,
  ];
  return html`<div>${job && html`<${FirstFailure} ...${{ path, job, now }} />`}</div>
    <${StateTiles} counts=${counts} />
    <h2>Steps</h2>
    <ol class="steps stacked" aria-label="Steps">
      ${steps.map(
        (step) => html`<${Step}
        key=${step.task}
        hasCause=${step.task === job?.function}
        ...${{ path, step, now }}
      />`,
      )}
    </ol>
    <p class="quiet">${notes.filter(Boolean).join(" ")}</p>
    <${LoginHint} what="retry or cancel this workflow" />`;
}

export function Workflow({ path, id, handlers: { onResult } }) {
  const state = useLive(() => get("workflow", { path, id }), []);
  const workflow = state.value?.workflow;
  const controls = () => html`${stateBadge(workflow.root.job_state)}
    <${Actions} ...${{ path, workflow, onResult }} />`;
  return html`<div class="title">
      <${Trail} path=${path} />
      <h1>Workflow ${workflow?.root.function} <span class="id">${id}</span></h1>
      ${workflow && controls()}
    </div>
    <${Loaded} state=${state} draw=${(value) => draw(value, path)} />`;
}

/** Leads from any job to the page of its workflow, or offers a choice if it is in several. */
export function WorkflowSearch({ path, id, handlers: { redirect } }) {
  const linkTo = (root) => queueLink(path, { workflow: root.id });
  const state = useOnce(async (signal) => {
    const found = await get("workflows", { path, id }, signal);
    return found.roots.length === 1 ? redirect(linkTo(found.roots[0])) : found;
  });
  const row = (root) => [
    html`<a class="id" href=${linkTo(root)}>${root.id}</a>`,
    taskName(root.function),
    stateBadge(root.job_state),
  ];
  const heads = ["Last job", "Task", "State"];
  const table = ({ roots }) =>
    html`<${Table} label="Workflows" heads=${heads} rows=${roots.map(row)} />`;
  return html`<div class="title">
      <${Trail} path=${path} /><h1>Workflows that need <span class="id">${id}</span></h1>
    </div>
    <${Loaded} state=${state} draw=${table} />`;
}
