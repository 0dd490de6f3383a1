// The list of a queue's workers.

import { get, useLive } from "../api.js";
import { plural, relative } from "../format.js";
import { badge, Loaded, Table } from "../parts.js";
import { html } from "../preact.js";
import { ActionButton } from "./actions.js";
import { Pager, pageStart } from "./place.js";

const HEADS = ["Worker", "Status", "#Jobs", "#Capacity", "Tasks", "Abilities", "Registered"];

function status({ is_paused: isPaused, assigned }) {
  if (isPaused) {
    return badge("waiting", "Paused");
  }
  return assigned > 0 ? badge("done", "Working") : badge("", "Idle");
}

function Masters({ summary: { masters, leader } }) {
  if (masters === 0) {
    return html`<p>No master is running. Only workers that claim jobs receive any.</p>`;
  }
  const standby = masters > 1 ? plural(masters - 1, "standby master") : "no standby master";
  return html`<p>
    The leading master is <strong>${leader || "unnamed"}</strong>, with ${standby}.
  </p>`;
}

export function Workers({ at, summary, handlers: { onResult } }) {
  const { path } = at;
  const state = useLive(() => get("workers", { path, after: pageStart(at) }), []);
  const row = (worker, now) => {
    const [text, action] = worker.is_paused
      ? ["Resume", "resume_worker"]
      : ["Pause", "pause_worker"];
    return [
      html`<span class="name">${worker.id}</span>`,
      status(worker),
      worker.assigned,
      worker.capacity || (worker.is_paused ? 0 : "on demand"),
      worker.functions.map((name) => name || "unnamed").join(", "),
      worker.abilities.join(", "),
      relative(worker.since_ms, now),
      html`<span class="pair actions"><${ActionButton}
        text=${text}
        label=${`${text} ${worker.id}`}
        request=${{ path, action, name: worker.id }}
        onResult=${onResult}
      /></span>`,
    ];
  };
  const draw = ({ workers, next, now_ms: now }) => html`<div class="stacked"><${Table}
      label="Workers"
      heads=${[...HEADS, "Actions"]}
      rows=${workers.map((worker) => row(worker, now))}
      keys=${workers.map((worker) => worker.id)}
      empty="No worker is registered."
    /></div>
    <${Pager} at=${at} next=${next} />`;
  return html`<${Masters} summary=${summary} /><${Loaded} state=${state} draw=${draw} />`;
}
