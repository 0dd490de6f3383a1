// Names the jobs that an action affects although they are not selected.

import { get } from "../api.js";
import { count, plural } from "../format.js";
import { html } from "../preact.js";

const MAX_NAMED = 10;

/** The ways in which an action can affect other jobs, each with the sentence for that many. */
const EFFECTS = {
  inputs: (size) => `This also runs ${plural(size, "failed input")} again`,
  revived: (size) => `This also retries ${plural(size, "dependent job")}`,
  failing: (size) => `${plural(size, "dependent job")} will then fail`,
  orphaned: (size) =>
    `This deletes an input of ${plural(size, "other job")}, which may then never succeed`,
};

const compareIds = (left, right) => left.length - right.length || (left < right ? -1 : 1);

/** Maps each input to the jobs that `action` on it would affect. `range` can limit the inputs. */
async function loadDependents({ path, action }, range, signal) {
  const byInput = new Map();
  for (let after = ""; after !== null; ) {
    const { dependents, next } = await get("dependents", { path, action, ...range, after }, signal);
    for (const { id, inputs } of dependents) {
      for (const input of inputs) {
        byInput.set(input, (byInput.get(input) ?? new Set()).add(id));
      }
    }
    after = next;
  }
  return byInput;
}

/** Returns the jobs that have one of `ids` as an input. */
async function directDependents({ ids, ...request }, signal) {
  const sorted = ids.toSorted(compareIds);
  const byInput = await loadDependents(request, { first: sorted[0], last: sorted.at(-1) }, signal);
  return ids.flatMap((id) => [...(byInput.get(id) ?? [])]);
}

/** Returns the jobs that fail if `ids` are cancelled, directly or through other jobs. */
async function failingDependents(request, signal) {
  const failing = new Set(await directDependents(request, signal));
  // Only a job that has dependents is worth loading the dependencies of the whole queue.
  if (failing.size > 0) {
    const byInput = await loadDependents(request, {}, signal);
    for (const input of failing) {
      for (const dependent of byInput.get(input) ?? []) {
        failing.add(dependent);
      }
    }
  }
  return [...failing];
}

/** Sorts the IDs of each effect, and omits those that are selected or have an earlier effect. */
function withoutSelected(selected, effects) {
  const seen = new Set(selected);
  const others = (ids) => ids.filter((id) => !seen.has(id) && seen.add(id)).sort(compareIds);
  return Object.fromEntries(Object.entries(effects).map(([name, ids]) => [name, others(ids)]));
}

/** Returns the other jobs of a retry of `ids`, from the server's previews of its parts. */
export const mergePreviews = (ids, previews) =>
  withoutSelected(ids, {
    inputs: previews.flatMap((preview) => preview.inputs),
    revived: previews.flatMap((preview) => preview.dependents),
  });

/** Returns the IDs of the other jobs that `action` on the jobs `ids` affects, by their effect. */
export async function listRelated(request, signal) {
  const { path, action, ids } = request;
  switch (ids.length > 0 && action) {
    case "retry":
      return mergePreviews(ids, [await get("retry-preview", { path, ids }, signal)]);
    case "cancel":
      return withoutSelected(ids, { failing: await failingDependents(request, signal) });
    case "purge":
    case "forget":
      return withoutSelected(ids, { orphaned: await directDependents(request, signal) });
    default:
      return {};
  }
}

export const hasRelated = (related) => Object.values(related).some((ids) => ids.length > 0);

export function Related({ related = {} }) {
  const name = (id, at) => html`${at > 0 && ", "}<span class="id">${id}</span>`;
  const notice = ([effect, ids]) => {
    const rest = ids.length > MAX_NAMED ? ` and ${count(ids.length - MAX_NAMED)} more` : "";
    return html`<p class="notice waiting">
      ${EFFECTS[effect](ids.length)}: ${ids.slice(0, MAX_NAMED).map(name)}${rest}.
    </p>`;
  };
  const effects = Object.entries(related).filter(([, ids]) => ids.length > 0);
  return html`<div>${effects.map(notice)}</div>`;
}
