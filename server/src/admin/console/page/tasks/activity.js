// The charts of one queue, or of all queues together.

import { Chart } from "../chart.js";
import { count } from "../format.js";
import { html } from "../preact.js";
import { changedLink } from "./place.js";

const RANGES = { 10: "10 minutes", 60: "hour" };
const TONES = { done: "done", dead: "failed", due: "waiting" };

/** Returns the number of minutes that the charts cover. */
export const chartMinutes = ({ query }) => (query.get("minutes") === "60" ? 60 : 10);

const rangeName = (at) => `last ${RANGES[chartMinutes(at)]}`;

function RangeChoice({ at }) {
  const choices = Object.entries(RANGES).map(
    ([minutes, name]) => html`<a
      href=${changedLink(at, { minutes })}
      aria-current=${Number(minutes) === chartMinutes(at) ? "true" : undefined}
    >Last ${name}</a>`,
  );
  return html`<nav class="choice" aria-label="Period of the charts">${choices}</nav>`;
}

export function Activity({ at, chart: { bars, end_ms: to, step_ms: stepMs } }) {
  const from = to - bars.length * stepMs;
  const points = (field) =>
    bars.flatMap((bar, index) =>
      Number.isFinite(bar?.[field]) ? [[from + (index + 1) * stepMs, bar[field]]] : [],
    );
  const total = (field) => count(points(field).reduce((sum, [, value]) => sum + value, 0));
  const rate = stepMs === 60_000 ? "Jobs per minute" : `Jobs per ${stepMs / 1000} s`;
  const chart = (name, field, note, props) => html`<${Chart}
    name=${name}
    label=${`${name}, ${rangeName(at)}`}
    note=${note}
    tone=${TONES[field]}
    points=${points(field)}
    ...${{ from, to, isWhole: true, ...props }}
  />`;
  const due = points("due").at(-1);
  const backlog = due && `${count(due[1])} waiting`;
  return html`<div class="title"><h2>Activity</h2><${RangeChoice} at=${at} /></div>
    <div class="charts activity" tabindex="0" role="region" aria-label="Charts">
      ${chart("Throughput", "done", `${total("done")} done`, { stepMs, unit: rate })}
      ${chart("Failures", "dead", `${total("dead")} failed or cancelled`, { stepMs, unit: rate })}
      ${chart("Backlog", "due", backlog, { unit: "Waiting jobs" })}
    </div>`;
}
