// Names the jobs that a deletion would leave without an input.

import { get } from "../api.js";
import { count, plural } from "../format.js";
import { html } from "../preact.js";

const DELETIONS = ["purge", "forget"];
const MAX_NAMED = 10;

const isBefore = (left, right) =>
  left.length === right.length ? left < right : left.length < right.length;

/** Returns the IDs of the other jobs that need one of `ids`, if `action` deletes those. */
export async function listDependents({ path, action, ids }, signal) {
  if (!DELETIONS.includes(action) || ids.length === 0) {
    return [];
  }
  const deleted = new Set(ids);
  const first = ids.reduce((least, id) => (isBefore(id, least) ? id : least));
  const last = ids.reduce((most, id) => (isBefore(most, id) ? id : most));
  const isLeft = ({ id, inputs }) => !deleted.has(id) && inputs.some((it) => deleted.has(it));
  const ranges = [];
  for (let after = ""; after !== null; ) {
    const { dependents, next } = await get("dependents", { path, first, last, after }, signal);
    ranges.push(dependents.filter(isLeft).map(({ id }) => id));
    after = next;
  }
  return ranges.flat().reverse();
}

export function Dependents({ ids = [] }) {
  const rest = ids.length > MAX_NAMED ? ` and ${count(ids.length - MAX_NAMED)} more` : "";
  const name = (id, at) => html`${at > 0 && ", "}<span class="id">${id}</span>`;
  const notice = html`<p class="notice waiting">
    This deletes an input of ${plural(ids.length, "other job")}, which may then never succeed:
    ${" "}${ids.slice(0, MAX_NAMED).map(name)}${rest}.
  </p>`;
  return html`<div>${ids.length > 0 && notice}</div>`;
}
