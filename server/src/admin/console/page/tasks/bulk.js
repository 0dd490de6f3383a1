// Applies an action to all jobs that match a filter.
//
// The dialog first lists the jobs, so that it can state their number. It then sends that fixed list
// in batches, so the action ends even while jobs keep failing. The server skips a job that has
// changed since the listing, which makes it safe to send a batch again.

import { get, isRefusal, reloadAll, send, useOnce } from "../api.js";
import { count, plural } from "../format.js";
import { Dialog, Facts } from "../parts.js";
import { html, useLayoutEffect, useRef, useState } from "../preact.js";
import { describeAction, describeCounts, Errors, JOB_ACTIONS, WriteButton } from "./actions.js";
import { commonestMessages, Messages } from "./messages.js";
import { describeFilter } from "./place.js";
import { listRelated, mergePreviews, Related } from "./related.js";

/** The maximum number of jobs that the server accepts in one request. */
const BATCH = 100;
const NOT_FOUND = 404;
/** The actions that keep jobs from running. */
const STOPPING = ["cancel", "purge"];
const NO_PROGRESS = {
  sent: 0,
  changed: 0,
  skipped: 0,
  unknown: 0,
  /** The other jobs that a retry has revived. Each moves to `changed` with its own batch. */
  related: new Set(),
  isReplyLost: false,
  errors: [],
};

/**
 * Returns the `ids` of the matching jobs, those of them that are `inBackoff`, their commonest
 * `messages`, the `related` jobs, and the `zxid` of their latest move.
 */
async function listJobs({ path, action, filter }, signal, onProgress) {
  const ranges = [];
  let latest = 0n;
  for (let after = "", found = 0; after !== null; ) {
    const range = await get("job-ids", { path, action, ...filter, after }, signal);
    ranges.push(range);
    latest = BigInt(range.zxid) > latest ? BigInt(range.zxid) : latest;
    [after, found] = [range.next, found + range.ids.length];
    onProgress({ found });
  }
  // Stopping the newest jobs first keeps dependents from failing because of their inputs.
  const ordered = (newest) => (STOPPING.includes(action) ? newest : newest.reverse());
  const ids = ordered(ranges.flatMap((range) => range.ids));
  const previews = ranges.flatMap((range) => range.retry ?? []);
  return {
    ids,
    inBackoff: ordered(ranges.flatMap((range) => range.in_backoff)),
    messages: commonestMessages(ranges),
    related:
      previews.length > 0
        ? mergePreviews(ids, previews)
        : await listRelated({ path, action, ids }, signal),
    zxid: `${latest}`,
  };
}

/** Sends the batch at `progress.sent`, and returns the progress after it. */
async function sendBatch({ path, action, filter }, { ids, zxid }, progress) {
  const tasks = ids.slice(progress.sent, progress.sent + BATCH);
  // A job that has only moved, for example to a worker and back, must still be stopped.
  const selection = STOPPING.includes(action) ? { filter } : { filter, zxid };
  const response = await send("queue-action", { path, action, tasks, selection });
  const { outcomes } = response;
  const related = new Set([...progress.related, ...(response.related ?? [])]);
  const succeeded = new Set(outcomes.filter(({ error }) => !error).map(({ task }) => task));
  // The server skips a job that an earlier batch has revived, but this action has changed it.
  const changed = tasks.filter((id) => related.delete(id) || succeeded.has(id)).length;
  const errors = outcomes.filter(({ error, status }) => error && status !== NOT_FOUND);
  // If the batch was sent before, this action may itself have changed the jobs that it now skips.
  const kind = progress.isReplyLost ? "unknown" : "skipped";
  return {
    ...progress,
    sent: progress.sent + tasks.length,
    changed: progress.changed + changed,
    [kind]: progress[kind] + tasks.length - changed - errors.length,
    related,
    isReplyLost: false,
    errors: progress.errors.concat(errors.map(({ error }) => error)),
  };
}

/**
 * A hook that runs a bulk action. Its `phase` is asking, running, stopped or finished. A navigation
 * stops an unfinished action and keeps its report. Before the start and after the end, it calls
 * `onClose`.
 */
function useBulk(bulk, onClose) {
  const [state, setState] = useState({ phase: "asking", progress: NO_PROGRESS });
  const control = useRef(null);
  const stop = () => control.current?.abort();
  useLayoutEffect(() => {
    const onLeave = ["running", "stopped"].includes(state.phase) ? stop : onClose;
    addEventListener("hashchange", onLeave);
    return () => removeEventListener("hashchange", onLeave);
  }, [state.phase]);
  const run = async (list) => {
    control.current = new AbortController();
    const { signal } = control.current;
    addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
    let { progress } = state;
    let error = null;
    try {
      while (progress.sent < list.ids.length && !signal.aborted) {
        setState({ phase: "running", progress });
        progress = await sendBatch(bulk, list, progress);
      }
    } catch (failure) {
      error = failure;
      progress = { ...progress, isReplyLost: progress.isReplyLost || !isRefusal(failure) };
    }
    stop();
    setState({ phase: progress.sent < list.ids.length ? "stopped" : "finished", progress, error });
    void reloadAll();
  };
  return { ...state, run, stop };
}

function Progress({ action, phase, progress, size }) {
  const { sent, related, unknown } = progress;
  const lost =
    ` A reply was lost, so ${plural(unknown, "more job")} may have been ` +
    `${JOB_ACTIONS[action].past} too.`;
  const counts = describeCounts(action, { ...progress, related: related.size });
  const summary = counts + (unknown > 0 ? lost : "");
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

/**
 * A hook that returns the `ids` on which the action runs. **Run now** leaves out the jobs that are
 * delayed on purpose if others are in a backoff, and `choice` lets the user change that.
 */
function useChoice(action, { ids = [], inBackoff = [] }) {
  const [isChecked, setChecked] = useState(null);
  const planned = ids.length - inBackoff.length;
  if (action !== "run_now" || planned === 0) {
    return { ids };
  }
  const isIncluded = isChecked ?? inBackoff.length === 0;
  const onChange = (event) => setChecked(event.target.checked);
  const choice = html`<p>In a backoff after a failure: ${plural(inBackoff.length, "job")}.</p>
    <p><label>
      <input type="checkbox" checked=${isIncluded} onChange=${onChange} />
      ${" "}Include ${plural(planned, "job")} with a delay that no failure has caused
    </label></p>`;
  return { ids: isIncluded ? ids : inBackoff, choice };
}

/**
 * Must be created anew when `bulk` changes. `onBulk` receives the action that takes its place, or
 * `null`. An action that was narrowed to one message has the original one as `wider`.
 */
export function BulkDialog({ bulk, onBulk }) {
  const { action, filter, path, wider = null } = bulk;
  const onClose = () => onBulk(null);
  const listing = useOnce((...rest) => listJobs(bulk, ...rest));
  const list = listing.value ?? { found: 0 };
  const { ids, choice } = useChoice(action, list);
  const { phase, progress, error = listing.error, run, stop } = useBulk(bulk, onClose);
  const { title, effect, warning } = JOB_ACTIONS[action];
  const size = ids.length;
  const jobs = list.ids ? plural(size, "job") : "jobs";
  const start = () => run({ ids, zxid: list.zxid });
  const button = (text, onClick, kind = "", disabled = false) =>
    html`<button class=${kind} ...${{ key: text, disabled, onClick }}>${text}</button>`;
  const buttons = {
    asking: [
      button("Go back", () => onBulk(wider)),
      button("Confirm", start, warning ? "primary danger" : "primary", size === 0),
    ],
    running: [button("Stop", stop)],
    stopped: [button("Close", onClose), button("Continue", start, "primary")],
    finished: [button("Close", onClose)],
  };
  const describeList = () =>
    list.ids.length > 0 ? (warning ?? effect) : "No job matches any more.";
  const question = () => html`<p>
      ${list.ids ? describeList() : `Counting… ${count(list.found)} so far.`}
    </p>
    <div>${choice}</div>
    <div><${Messages}
      ...${{ messages: list.messages, total: list.ids?.length, filter, verb: title }}
      onNarrow=${(narrower) => onBulk({ ...bulk, filter: narrower, wider: bulk })}
    /></div>
    <${Related} related=${list.related} />`;
  const report = html`<${Progress} ...${{ action, phase, progress, size }} />`;
  const isAsking = phase === "asking";
  return html`<${Dialog}
    title=${`${describeAction(action, jobs)}${isAsking ? "?" : ""}`}
    onClose=${phase === "running" ? stop : onClose}
  >
    <${Facts} facts=${{ Queue: path, ...describeFilter(filter) }} />
    <div>${isAsking ? question() : report}</div>
    <${Errors} messages=${[...(error ? [error.message] : []), ...progress.errors]} />
    <div class="row">${buttons[phase]}</div>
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
