// Components that several views share.

import { clock } from "./format.js";
import { html, useLayoutEffect, useRef, useState } from "./preact.js";

const MORE_ROWS = 100;

/** Renders a table from arrays of cells. A head that starts with `#` marks a column of numbers. */
export function Table({ label, heads, rows, keys = [], empty = "None." }) {
  if (rows.length === 0) {
    return html`<p class="card empty">${empty}</p>`;
  }
  const isNumber = heads.map((head) => typeof head === "string" && head.startsWith("#"));
  const kind = (at) => (isNumber[at] ? "number" : undefined);
  const head = heads.map(
    (text, at) =>
      html`<th scope="col" class=${kind(at)}>${isNumber[at] ? text.slice(1) : text}</th>`,
  );
  // A narrow window can show a row as a card, in which each cell repeats its head.
  const title = (at) => (typeof heads[at] === "string" ? heads[at].replace(/^#/, "") : undefined);
  const cells = (row) =>
    row.map((cell, at) => html`<td class=${kind(at)} data-head=${title(at)}>${cell}</td>`);
  return html`<div class="card wide" tabindex="0" role="region" aria-label=${label}>
    <table>
      <thead><tr>${head}</tr></thead>
      <tbody>${rows.map((row, at) => html`<tr key=${keys[at]}>${cells(row)}</tr>`)}</tbody>
    </table>
  </div>`;
}

/**
 * Renders a table with the first `firstRows` of `items`, and a button that shows more. After the
 * first click in it, its rows keep their order, so that the next click cannot hit another row.
 */
export function ShortTable({ items, cells, keyOf, firstRows, ...table }) {
  const [limit, setLimit] = useState(firstRows);
  const order = useRef({ isFixed: false, ranks: new Map() }).current;
  const rank = (item) => (order.isFixed && order.ranks.get(keyOf(item))) || order.ranks.size + 1;
  const sorted = items.toSorted((left, right) => rank(left) - rank(right));
  order.ranks = new Map(sorted.map((item, at) => [keyOf(item), at + 1]));
  const fixOrder = () => {
    order.isFixed = true;
  };
  const shown = sorted.slice(0, limit);
  const more = html`<p class="row more">
    <span class="quiet">${shown.length} of ${items.length}</span>
    <button onClick=${() => setLimit(limit + MORE_ROWS)}>Show more</button>
  </p>`;
  return html`<div class="stacked" onClick=${fixOrder}>
    <${Table} rows=${shown.map(cells)} keys=${shown.map(keyOf)} ...${table} />
    ${items.length > limit && more}
  </div>`;
}

/** A modal dialog, which is open while it is rendered. The Escape key only calls `onClose`. */
export function Dialog({ title, onClose, children }) {
  const dialog = useRef(null);
  useLayoutEffect(() => {
    const element = dialog.current;
    element.showModal();
    // Closing returns the focus to the button that has opened the dialog.
    return () => element.close();
  }, []);
  const onCancel = (event) => {
    event.preventDefault();
    onClose();
  };
  // A browser closes the dialog in spite of `preventDefault` if Escape is pressed twice.
  const reopen = ({ target }) => target.isConnected && target.showModal();
  return html`<dialog ref=${dialog} aria-label=${title} onCancel=${onCancel} onClose=${reopen}>
    <h2>${title}</h2>${children}
  </dialog>`;
}

/** Renders the properties of `facts` as a description list, and omits those without a value. */
export function Facts({ facts }) {
  const known = Object.entries(facts).filter(([, value]) => value || value === 0);
  return html`<dl>${known.map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>`;
}

export const badge = (tone, text) => html`<span class="badge ${tone}">${text}</span>`;

/** Renders the state that `useLive` returns: its error, if any, and its value with `draw`. */
export function Loaded({ state: { value, error, loadedMs }, draw }) {
  const age = value ? ` The page shows old data, from ${clock(loadedMs)}.` : "";
  // Without the wrapper, this version of Preact misplaces the siblings when the content changes.
  return html`<div>
    ${error && html`<p class="notice failed" role="alert">${error.message}${age}</p>`}
    <div>${value ? draw(value) : !error && html`<p class="quiet">Loading…</p>`}</div>
  </div>`;
}
