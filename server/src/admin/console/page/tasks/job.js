// The page of one job.

import { get, link, useLive, useOnce } from "../api.js";
import { date, duration, relative } from "../format.js";
import { LoginHint } from "../login.js";
import { Facts, Loaded, Table } from "../parts.js";
import { html } from "../preact.js";
import { actionsFor, JOB_ACTIONS, JobAction } from "./actions.js";
import { Arguments, attempts, Data, fraction, ProgressBar, runTime } from "./data.js";
import { jobLink, queueLink, Trail } from "./place.js";
import { CAUSES, stateBadge, taskName } from "./words.js";

const NOT_KEPT =
  "Not kept. A result keeps the first 256 bytes of the payload only if the job belongs to a " +
  "task, the payload is text, and the worker's version stores it.";

const card = (title, content) =>
  html`<section class="card" aria-label=${title}><h2>${title}</h2>${content}</section>`;

function Failure({ job }) {
  const { cause, reason } = job.failure;
  const traceback = html`<h3>Traceback</h3>
    <pre tabindex="0" role="region" aria-label="Traceback">${job.trace}</pre>`;
  return card(
    job.state === "dead" ? "Failure" : "Previous failure",
    html`<p class="reason"><strong class="tint failed">${CAUSES[cause]}:</strong> ${reason}</p>
      ${job.trace && traceback}`,
  );
}

function progress(job, now) {
  const value = fraction(job.progress);
  const data = html`<${Data} label="Progress" excerpt=${job.progress} />`;
  return card(
    "Progress",
    html`${value === null ? data : html`<${ProgressBar} value=${value} />`}
      <p class="quiet">Reported ${relative(job.progress_ms, now)}.</p>`,
  );
}

function Details({ job, now }) {
  const time = (ms) =>
    ms ? html`${date(ms)} <span class="quiet">(${relative(ms, now)})</span>` : null;
  const limit = (ms) => (ms ? duration(ms) : null);
  const history = {
    [job.state === "waiting" ? "Next attempt" : "Attempt"]: attempts(job),
    Worker: job.worker,
    "Failed on": job.failed_on.join(", "),
    Submitted: time(job.submitted_ms),
    Due: time(job.due_ms),
    [job.state === "waiting" ? "Last started" : "Started"]: time(job.started_ms),
    Finished: time(job.ended_ms),
    "Run time": runTime(job),
  };
  const options = {
    Priority: job.priority,
    Needs: job.needs.join(", "),
    Limit: job.limit,
    "Time limit": limit(job.start_to_close_ms),
    "Must start within": limit(job.schedule_to_start_ms),
    Heartbeat: limit(job.heartbeat_ms),
    "On failure": job.on_failure,
    Key: job.key,
    Znode: html`<a href=${link("tree", job.path)}>${job.path}</a>`,
  };
  const hasMetadata = Object.keys(job.metadata).length > 0;
  return html`${card("Attempts", html`<${Facts} facts=${history} />`)}
  ${card("Options", html`<${Facts} facts=${options} />`)}
  ${hasMetadata && card("Metadata", html`<${Facts} facts=${job.metadata} />`)}`;
}

function Section({ title, note, path, jobs }) {
  const row = ({ id, function: name, job_state: state }) => [
    jobLink(path, id),
    state && taskName(name),
    state ? stateBadge(state) : html`<span class="quiet">not available</span>`,
  ];
  return html`<section>
    <h2>${title}</h2>
    ${note && html`<p class="quiet">${note}</p>`}
    <${Table} label=${title} heads=${["Job", "Task", "State"]} rows=${jobs.map(row)} />
  </section>`;
}

/** Renders the inputs of a job, and the jobs that depend on it. */
function Related({ path, job }) {
  const { inputs, input_count: count, inputs_done: done, forward, dependents } = job;
  const shown = count > inputs.length ? ` ${inputs.length} are shown, unfinished ones first.` : "";
  const total = `${done.toLocaleString()} of ${count.toLocaleString()} done.${shown}`;
  const more = job.has_more_dependents && "There may be more.";
  const sections = [
    ["Inputs", inputs, total],
    ["Returned output", forward ? [forward] : [], "The job ends as this one ends."],
    ["Dependents", dependents, more],
  ];
  return sections
    .filter(([, jobs]) => jobs.length > 0)
    .map(
      ([title, jobs, note]) => html`<${Section} key=${title} ...${{ title, note, path, jobs }} />`,
    );
}

function draw({ task: job, now_ms: now }, path) {
  const { wait, payload, result } = job;
  const due = job.due_ms > now && html` It is due ${relative(job.due_ms, now)}.`;
  const notice = () => html`<p class="notice ${wait.is_unserved ? "failed" : "waiting"}">
    <strong>Why it is waiting:</strong> ${wait.message}.${due}
  </p>`;
  const input = payload
    ? html`<${Arguments} name=${job.function} payload=${payload} />`
    : html`<p class="quiet">${NOT_KEPT}</p>`;
  return html`<div>${wait && notice()}</div>
    <div class="split">
      <div>
        ${card("Arguments", input)}
        ${job.progress && progress(job, now)}
        ${result && card("Result", html`<${Data} label="Result" excerpt=${result} />`)}
        ${job.failure && html`<${Failure} job=${job} />`}
        <div><${Related} path=${path} job=${job} /></div>
      </div>
      <div><${Details} job=${job} now=${now} /></div>
    </div>
    <${LoginHint} what="retry, cancel or delete this job" />`;
}

export function Job({ path, id, result, handlers: { onResult } }) {
  const state = useLive(() => get("task", { path, id }), []);
  const job = state.value?.task;
  // After a deletion, the report explains why the job is gone.
  const isRemoved = state.error?.status === 404 && result?.outcomes;
  const button = (action) => html`<${JobAction}
    key=${action}
    ids=${[id]}
    object=${id}
    states=${action === "forget" ? [job.job_state] : JOB_ACTIONS[action].states}
    ...${{ path, action, onResult }}
  />`;
  const href = queueLink(path, { workflow_of: id });
  const workflow = html`<a class="button" href=${href}>Workflow</a>`;
  // A dependent that is done is not listed, so any job that is done may be part of a workflow.
  const isLinked = () =>
    job.has_inputs || job.is_in_fan_out || job.dependents.length > 0 || job.state === "done";
  const controls = () => html`${stateBadge(job.job_state)}
    <div class="row">${isLinked() && workflow} ${actionsFor(job.job_state).map(button)}</div>`;
  const content = html`<${Loaded} state=${state} draw=${(it) => draw(it, path)} />`;
  return html`<div class="title">
      <${Trail} path=${path} />
      <h1>${job?.function} <span class="id">${id}</span></h1>
      ${job && controls()}
    </div>
    ${!isRemoved && content}`;
}

/** The number of digits at the end of an ID that count the jobs. Any before them are a prefix. */
const COUNTER_DIGITS = 10;

/** Returns the ID that ends with `number`. Without a short one, the newest job gives the prefix. */
async function completeId(path, number, signal) {
  const digits = number.padStart(COUNTER_DIGITS, "0");
  const id = `t-${digits}`;
  try {
    await get("task", { path, id }, signal);
    return id;
  } catch (error) {
    if (error.status !== 404) {
      throw error;
    }
  }
  const [newest] = (await get("jobs", { path, order: "newest" }, signal)).jobs;
  return newest && digits.length === COUNTER_DIGITS
    ? newest.id.slice(0, -COUNTER_DIGITS) + digits
    : id;
}

/** Leads from the end of an ID, such as `12` for `t-0000000012`, to the page of its job. */
export function JobByNumber({ path, id: number, handlers: { redirect } }) {
  const state = useOnce(async (signal) => {
    redirect(queueLink(path, { job: await completeId(path, number, signal) }));
  });
  return html`<div class="title"><${Trail} path=${path} /><h1>t-${number}</h1></div>
    <${Loaded} state=${state} />`;
}
