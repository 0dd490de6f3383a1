// The list of a queue's schedules.

import { get, useLive } from "../api.js";
import { duration, relative } from "../format.js";
import { badge, Loaded, Table } from "../parts.js";
import { html } from "../preact.js";
import { ActionButton } from "./actions.js";
import { argumentPreview } from "./data.js";
import { Pager, pageStart } from "./place.js";
import { taskName } from "./words.js";

const HEADS = [
  "Schedule",
  "Timing",
  "Task",
  "Arguments",
  "Last scheduled run",
  "Next run",
  "Actions",
];

function timing({ every_ms: every, cron, zone, skips_overlap: skipsOverlap }) {
  const rule = every ? `every ${duration(every)}` : html`<code>${cron}</code> ${zone}`;
  return html`<span class="nowrap">${rule}</span>${skipsOverlap && ", without overlap"}`;
}

export function Schedules({ at, summary, handlers: { onResult } }) {
  const { path } = at;
  const state = useLive(() => get("schedules", { path, after: pageStart(at) }), []);
  const row = (schedule, now) => {
    const { name, error, is_paused: isPaused } = schedule;
    const title = html`<span class="name">${name}</span>`;
    if (error) {
      return [title, html`${badge("failed", "Invalid")} ${error}`, "", "", "", "", ""];
    }
    const button = (text, action) => html`<${ActionButton}
      text=${text}
      label=${`${text} ${name}`}
      request=${{ path, action, name }}
      onResult=${onResult}
    />`;
    return [
      title,
      timing(schedule),
      taskName(schedule.function),
      html`<code class="line">${argumentPreview(schedule.function, schedule.payload)}</code>`,
      relative(schedule.last_ms, now) || html`<span class="nowrap">never</span>`,
      isPaused ? badge("waiting", "Paused") : relative(schedule.next_ms, now),
      html`<span class="pair actions">
        ${button("Run now", "run_schedule")}
        ${isPaused ? button("Resume", "resume_schedule") : button("Pause", "pause_schedule")}
      </span>`,
    ];
  };
  const warning = html`<p class="notice failed">Schedules need a master, but none is running.</p>`;
  const draw = ({ schedules, next, now_ms: now }) => html`
    ${schedules.length > 0 && summary.masters === 0 && warning}
    <div class="stacked"><${Table}
      label="Schedules"
      heads=${HEADS}
      rows=${schedules.map((schedule) => row(schedule, now))}
      keys=${schedules.map((schedule) => schedule.name)}
      empty="The queue has no schedules."
    /></div>
    <${Pager} at=${at} next=${next} />`;
  return html`<${Loaded} state=${state} draw=${draw} />`;
}
