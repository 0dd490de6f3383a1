// The different messages of the jobs that a bulk action has selected by their error.

import { count, plural } from "../format.js";
import { html } from "../preact.js";

const MAX_SHOWN = 5;

/** Adds up the counts of several ranges of jobs, and returns the commonest messages. */
export function commonestMessages(ranges) {
  const sizes = new Map();
  for (const { text, count: size } of ranges.flatMap((range) => range.messages)) {
    sizes.set(text, (sizes.get(text) ?? 0) + size);
  }
  return [...sizes].sort(([, left], [, right]) => right - left).slice(0, MAX_SHOWN);
}

/**
 * Lists the messages of `total` jobs if there are several. The button `verb` of each one passes
 * `onNarrow` a filter that selects only its jobs.
 */
export function Messages({ messages = [], total, filter, verb, onNarrow }) {
  if (messages.length < 2) {
    return null;
  }
  // The server divides an error into patterns, and a pattern into exact messages.
  const parameter = "message" in filter ? "exact_message" : "message";
  const item = ([text, size]) => html`<li>
    <strong class="number">${count(size)}</strong>
    <span class="error" title=${text}>${text || "No message"}</span>
    <button
      aria-label=${`${verb} only the ${plural(size, "job")} with ${text || "no message"}`}
      onClick=${() => onNarrow({ ...filter, [parameter]: text })}
    >${verb}</button>
  </li>`;
  const rest = messages.reduce((left, [, size]) => left - size, total);
  return html`<p>These jobs have different messages:</p>
    <ul class="messages" aria-label="Messages">${messages.map(item)}</ul>
    ${rest > 0 && html`<p class="quiet">And ${plural(rest, "job")} with other messages.</p>`}`;
}
