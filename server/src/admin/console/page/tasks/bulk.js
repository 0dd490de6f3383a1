// Applies an action to all jobs that match a filter.
//
// The dialog first lists the jobs, so that it can state their number. It then sends that fixed list
// in batches, so the action ends even while jobs keep failing. The server skips a job that has
// changed since the listing, which makes it safe to send a batch again.

import { get, reloadAll, send } from "../api.js";
import { count, plural } from "../format.js";
import { Dialog, Facts } from "../parts.js";
import { html, useEffect, useRef, useState } from "../preact.js";
import { describeAction, describeCounts, Errors, JOB_ACTIONS, WriteButton } from "./actions.js";
import { describeFilter } from "./place.js";

/** The maximum number of jobs that the server accepts in one request. */
const BATCH = 100;
const NOT_FOUND = 404;
/** The actions that keep jobs from running. */
const STOPPING = ["cancel", "purge"];

/** Returns the IDs of the matching jobs, and the zxid of their latest move. */
async function listJobs({ path, action, filter }, signal, onProgress) {
  const ranges = [];
  let latest = 0n;
  for (let after = "", found = 0; ; ) {
    const { ids, next, zxid } = await get("job-ids", { path, ...filter, after }, signal);
    ranges.push(ids);
    latest = BigInt(zxid) > latest ? BigInt(zxid) : latest;
    if (next === null) {
      // Stopping the newest jobs first keeps dependents from failing because of their inputs.
      return {
        ids: STOPPING.includes(action) ? ranges.flat() : ranges.flat().reverse(),
        zxid: `${latest}`,
      };
    }
    [after, found] = [next, found + ids.length];
    onProgress(found);
  }
}

/** Sends the batch at `progress.sent`, and returns the progress after it. */
async function sendBatch({ path, action, filter }, { ids, zxid }, progress) {
  const tasks = ids.slice(progress.sent, progress.sent + BATCH);
  // A job that has only moved, for example to a worker and back, must still be stopped.
  const selection = STOPPING.includes(action) ? { filter } : { filter, zxid };
  const { outcomes } = await send("queue-action", { path, action, tasks, selection });
  const changed = outcomes.filter(({ error }) => !error).length;
  const errors = outcomes.filter(({ error, status }) => error && status !== NOT_FOUND);
  return {
    sent: progress.sent + tasks.length,
    changed: progress.changed + changed,
    skipped: progress.skipped + tasks.length - changed - errors.length,
    errors: progress.errors.concat(errors.map(({ error }) => error)),
  };
}

/** A hook that runs a bulk action. Its `phase` is listing, ready, running, stopped or finished. */
function useBulk(bulk) {
  const progress = { sent: 0, changed: 0, skipped: 0, errors: [] };
  const [state, setState] = useState({ phase: "listing", found: 0, progress });
  const update = (changes) => setState((before) => ({ ...before, ...changes }));
  const control = useRef(null);
  const restart = () => {
    control.current = new AbortController();
    return control.current.signal;
  };
  const stop = () => control.current.abort();
  useEffect(() => {
    listJobs(bulk, restart(), (found) => update({ found })).then(
      (list) => update({ phase: "ready", list }),
      (error) => update({ error }),
    );
    return stop;
  }, []);
  const run = async () => {
    const signal = restart();
    addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
    update({ phase: "running", error: null });
    let current = state.progress;
    try {
      while (current.sent < state.list.ids.length && !signal.aborted) {
        current = await sendBatch(bulk, state.list, current);
        update({ progress: current });
      }
    } catch (error) {
      update({ error });
    }
    stop();
    update({ phase: current.sent < state.list.ids.length ? "stopped" : "finished" });
    void reloadAll();
  };
  return { ...state, run, stop };
}

function Progress({ action, phase, progress: { sent, changed, skipped }, size }) {
  const summary = describeCounts(action, changed, skipped);
  const outcome = {
    stopped: `Stopped with ${plural(size - sent, "job")} left. ${summary}`,
    finished: summary,
  };
  return html`<p class="pair">
      <progress value=${sent} max=${size} aria-label="Progress"></progress>
      <span class="number">${count(sent)} of ${count(size)}</span>
    </p>
    <p role="status">${outcome[phase] ?? "Keep this tab open until the end."}</p>`;
}

export function BulkDialog({ bulk, onClose }) {
  const { action, filter, path } = bulk;
  const { phase, found, list, progress, error, run, stop } = useBulk(bulk);
  const { effect, warning } = JOB_ACTIONS[action];
  const size = list?.ids.length ?? 0;
  const jobs = list ? plural(size, "job") : "jobs";
  const isAsking = phase === "listing" || phase === "ready";
  const button = (text, onClick, kind = "", disabled = false) =>
    html`<button class=${kind} ...${{ key: text, disabled, onClick }}>${text}</button>`;
  const confirm = button("Confirm", run, warning ? "primary danger" : "primary", size === 0);
  const buttons = {
    running: [button("Stop", stop)],
    stopped: [button("Close", onClose), button("Continue", run, "primary")],
    finished: [button("Close", onClose)],
  };
  const note = list ? (warning ?? effect) : `Counting… ${count(found)} so far.`;
  const body = isAsking
    ? html`<p>${!error && (list && size === 0 ? "No job matches any more." : note)}</p>`
    : html`<${Progress} ...${{ action, phase, progress, size }} />`;
  return html`<${Dialog}
    title=${`${describeAction(action, jobs)}${isAsking ? "?" : ""}`}
    onClose=${onClose}
  >
    <${Facts} facts=${{ Queue: path, ...describeFilter(filter) }} />
    <div>${body}</div>
    <${Errors} messages=${[...(error ? [error.message] : []), ...progress.errors]} />
    <div class="row">${buttons[phase] ?? [button("Go back", onClose), confirm]}</div>
  <//>`;
}

/** A button that opens the dialog for `action` on the jobs in `states` that match `filter`. */
export function BulkButton({ path, action, filter, states, text, object, onBulk }) {
  return html`<${WriteButton}
    text=${text ?? JOB_ACTIONS[action].title}
    label=${text ?? `${JOB_ACTIONS[action].title} ${object}`}
    isDanger=${Boolean(JOB_ACTIONS[action].warning)}
    onPress=${() => onBulk({ path, action, filter: { ...filter, state: states.join() } })}
  />`;
}
