// The pause and the limit of a task.

import { count, duration } from "../format.js";
import { badge, Dialog } from "../parts.js";
import { html, useState } from "../preact.js";
import { useBusy } from "../presses.js";
import { ActionButton, Errors, perform, WriteButton } from "./actions.js";

const NO_CONTROL = { is_paused: false, limit: {} };

/** Returns the pause and the limit of `task`. `controls` lists pairs of a name and a control. */
export const controlOf = (controls, task) =>
  controls.find(([name]) => name === task)?.[1] ?? NO_CONTROL;

export function controlBadges({ is_paused: isPaused, limit }) {
  const { max_running: running, max_starts: starts, period_ms: period } = limit;
  return [
    isPaused && badge("waiting", "Paused"),
    running && badge("delayed", `max ${count(running)} running`),
    starts && badge("delayed", `max ${count(starts)} per ${duration(period)}`),
  ].filter(Boolean);
}

export function PauseButton({ path, task, control, text = "", onResult }) {
  const [verb, action] = control.is_paused ? ["Resume", "resume_task"] : ["Pause", "pause_task"];
  return html`<${ActionButton}
    text=${`${verb} ${text}`.trim()}
    label=${`${verb} task ${task}`}
    request=${{ path, action, name: task }}
    onResult=${onResult}
  />`;
}

function LimitDialog({ path, task, limit, onClose }) {
  const [error, setError] = useState(null);
  const [values, setValues] = useState({ ...limit, period_s: (limit.period_ms ?? 60_000) / 1000 });
  const [isBusy, runAlone] = useBusy();
  const save = (terms) =>
    runAlone(async () => {
      const result = await perform({ path, action: "limit_task", name: task, ...terms });
      return result.error ? setError(result.error) : onClose();
    });
  const onSubmit = (event) => {
    event.preventDefault();
    const [running, starts] = [Number(values.max_running), Number(values.max_starts)];
    const rate = { max_starts: starts, period_ms: Math.round(values.period_s * 1000) };
    void save({ ...(running > 0 && { max_running: running }), ...(starts > 0 && rate) });
  };
  const field = (name, label, range = { min: 1, max: 2 ** 32 - 1, placeholder: "no limit" }) =>
    html`<label>${label} <input
      type="number"
      value=${values[name] ?? ""}
      onInput=${({ target: { value } }) => setValues((before) => ({ ...before, [name]: value }))}
      ...${range}
    /></label>`;
  const remove = html`<button type="button" onClick=${() => save({})}>Remove limit</button>`;
  return html`<${Dialog} title=${`Limit ${task}`} onClose=${onClose}>
    <p>The limit applies across all workers, also to jobs that are already waiting.</p>
    <form class="fields" onSubmit=${onSubmit}>
      ${field("max_running", "Jobs running at once")}
      ${field("max_starts", "Starts per period")}
      ${field("period_s", "Period in seconds", { min: 0.001, step: "any", required: true })}
      <${Errors} messages=${error ? [error.message] : []} />
      <div class="row">
        <button type="button" onClick=${onClose}>Go back</button>
        ${Object.keys(limit).length > 0 && remove}
        <button class="primary" aria-disabled=${isBusy}>Save</button>
      </div>
    </form>
  <//>`;
}

/** The buttons that pause and limit a task. Unnamed jobs have no task to control. */
export function TaskControls({ path, task, control, text, onResult }) {
  const [isEditing, setEditing] = useState(false);
  if (task === "") {
    return null;
  }
  const onClose = () => setEditing(false);
  return html`<span class="pair">
    <${PauseButton} ...${{ path, task, control, text, onResult }} />
    <${WriteButton} text="Limit" label=${`Limit task ${task}`} onPress=${() => setEditing(true)} />
    ${isEditing && html`<${LimitDialog} limit=${control.limit} ...${{ path, task, onClose }} />`}
  </span>`;
}
