// Renders a job's arguments, result, progress and error from the excerpts that the server sends.

import { duration, relative, size } from "../format.js";
import { callArguments, indent, jsonError } from "../json.js";
import { html } from "../preact.js";

/** The length up to which an argument is shown on one line. */
const MAX_INLINE = 60;

const parseCall = (name, excerpt) =>
  name && excerpt && !excerpt.is_binary ? callArguments(excerpt.text, excerpt.is_complete) : null;

/** Returns an excerpt as one short line. */
function preview(excerpt) {
  if (!excerpt) {
    return "";
  }
  const { text, is_binary: isBinary, is_complete: isComplete, bytes } = excerpt;
  return isBinary ? `${size(bytes)} of binary data` : `${text}${isComplete ? "" : "…"}`;
}

/** Returns the arguments of the task `name` as one short line. */
export function argumentPreview(name, payload) {
  const list = parseCall(name, payload);
  if (!list) {
    return preview(payload);
  }
  const texts = list.map((item) => (item.name ? `${item.name}=${item.text}` : item.text));
  return `(${texts.join(", ")}${payload.is_complete ? ")" : "…"}`;
}

const block = (label, text) =>
  html`<pre tabindex="0" role="region" aria-label=${label}>${text}</pre>`;

function Truncation({ excerpt: { text, bytes, is_binary: isBinary, is_complete: isComplete } }) {
  const shown = isBinary ? text.length / 2 : new TextEncoder().encode(text).length;
  const note = `Only the first ${size(shown)} of ${size(bytes)} are shown.`;
  return isComplete ? null : html`<p class="quiet">${note}</p>`;
}

/** Renders an excerpt as indented JSON, text or hexadecimal bytes. */
export function Data({ label, excerpt }) {
  const { text, bytes, is_binary: isBinary, is_complete: isComplete } = excerpt;
  if (bytes === 0) {
    return html`<p class="quiet">Empty.</p>`;
  }
  const isJson = !isBinary && isComplete && !jsonError(text);
  const shown = isBinary ? text.replace(/../g, "$& ") : isJson ? indent(text) : text;
  return html`${isBinary && html`<p class="quiet">Binary data, in hexadecimal:</p>`}
    ${block(`${label} data`, shown)}<${Truncation} excerpt=${excerpt} />`;
}

/** Renders the arguments of a call one by one, or else the whole payload. */
export function Arguments({ name, payload }) {
  const list = parseCall(name, payload);
  if (!list) {
    return html`<${Data} label="Payload" excerpt=${payload} />`;
  }
  const rows = list.map((item, at) => {
    const title = item.name ?? `${at + 1}`;
    const isShort = item.text.length <= MAX_INLINE;
    const long = () => (jsonError(item.text) ? item.text : indent(item.text));
    const value = isShort ? html`<code>${item.text}</code>` : block(`Argument ${title}`, long());
    return html`<dt>${title}</dt><dd>${value}</dd>`;
  });
  return html`${rows.length > 0 ? html`<dl>${rows}</dl>` : html`<p class="quiet">None.</p>`}
    <${Truncation} excerpt=${payload} />`;
}

/** Returns the fraction that a progress report states, if it is a number from 0 to 1. */
export function fraction({ text, is_binary: isBinary }) {
  const value = isBinary || text.trim() === "" ? Number.NaN : Number(text);
  return value >= 0 && value <= 1 ? value : null;
}

export function ProgressBar({ value }) {
  return html`<span class="nowrap">
    <progress value=${value} aria-label="Progress"></progress> ${Math.round(value * 100)}%
  </span>`;
}

const line = (text, kind = "") => html`<span class="line ${kind}" title=${text}>${text}</span>`;
const code = (text) => html`<code class="line" title=${text}>${text}</code>`;

export const attempts = ({ attempt, max_attempts: max }) =>
  attempt ? `${attempt}${max ? ` of ${max}` : ""}` : "";

export const runTime = ({ started_ms: started, ended_ms: ended }) =>
  started && ended ? duration(ended - started) : "";

export const argumentCell = ({ function: name, payload, key }) =>
  html`${code(argumentPreview(name, payload))}${key && line(`key ${key}`, "quiet")}`;

/** Renders what matters most about a job in its state: why it waits, or how it has ended. */
export function detailCell(job, now) {
  const { job_state: state, wait, failure, progress } = job;
  if (state === "done") {
    return code(preview(job.result));
  }
  if (state === "failed" || state === "cancelled") {
    return line(failure?.reason ?? "", state === "failed" ? "tint failed" : "");
  }
  if (state === "running") {
    const value = progress && fraction(progress);
    return value === null ? code(preview(progress)) : html`<${ProgressBar} value=${value} />`;
  }
  const reason =
    state === "delayed"
      ? html`it is due ${relative(job.due_ms, now)}`
      : line(wait?.message ?? "", wait?.is_unserved ? "tint failed" : "");
  return html`${reason}${job.attempt > 1 && failure && line(`after ${failure.reason}`, "quiet")}`;
}
