// The buttons that change a queue. The server carries out each action with the task recipes.

import { currentUser, post, useOnce } from "../api.js";
import { plural } from "../format.js";
import { Dialog } from "../parts.js";
import { html, useState } from "../preact.js";
import { useBusy } from "../presses.js";
import { jobLink } from "./place.js";
import { hasRelated, listRelated, Related } from "./related.js";
import { UNFINISHED, UNSTARTED } from "./words.js";

/** The actions on jobs, with the states to which each applies. A `warning` must be confirmed. */
export const JOB_ACTIONS = {
  retry: {
    title: "Retry",
    past: "retried",
    states: ["failed", "cancelled"],
    effect:
      "The jobs start again at their first attempt. Finished work is not repeated, and a job " +
      "that has never started keeps its due time.",
  },
  run_now: {
    title: "Run now",
    past: "made due",
    states: ["delayed"],
    effect: "The jobs stop waiting for their delay or backoff. Pauses and limits still apply.",
  },
  cancel: {
    title: "Cancel",
    past: "cancelled",
    states: UNFINISHED,
    warning: "A running job is asked to stop. You can retry a cancelled job later.",
  },
  purge: {
    title: "Delete",
    past: "deleted",
    states: UNSTARTED,
    warning: "A deleted job never runs, and its key becomes free. You cannot undo this.",
  },
  forget: {
    title: "Delete",
    past: "deleted",
    states: ["done", "failed", "cancelled"],
    warning: "The result or the error is deleted with the job's key. You cannot undo this.",
  },
};

const MAX_ERRORS_SHOWN = 5;

/** Describes an action on `object`, such as `Run 5 jobs now`. */
export const describeAction = (action, object) =>
  action === "run_now" ? `Run ${object} now` : `${JOB_ACTIONS[action].title} ${object}`;

export const actionsFor = (state) =>
  Object.keys(JOB_ACTIONS).filter((action) => JOB_ACTIONS[action].states.includes(state));

/** Sends a request, and returns the response or the error together with the request. */
export const perform = (request) =>
  post("queue-action", request).then(
    (response) => ({ ...response, request }),
    (error) => ({ error, request }),
  );

/** A button that is enabled only for a user who may write. */
export function WriteButton({ text, label, isDanger, isDisabled, isBusy, onPress }) {
  return html`<button
    type="button"
    class=${isDanger ? "danger" : undefined}
    aria-label=${label}
    disabled=${isDisabled || !currentUser()?.may_write}
    aria-disabled=${isBusy}
    onClick=${() => isBusy || onPress()}
  >${text}</button>`;
}

function Confirmation({ question, warning, effect, subject, onConfirm, onClose }) {
  const { value, error } = useOnce((signal) => listRelated(subject, signal));
  const kind = warning ? "primary danger" : "primary";
  return html`<${Dialog} title=${`${question}?`} onClose=${onClose}>
    <p>${warning ?? effect}</p>
    <${Related} related=${value} />
    <${Errors} messages=${error ? [error.message] : []} />
    <div class="row">
      <button onClick=${onClose}>Go back</button>
      <button class=${kind} disabled=${!value} onClick=${onConfirm}>Confirm</button>
    </div>
  <//>`;
}

/**
 * A button that sends `request`, and passes the response or the error to `onResult`. `subject` has
 * the `path`, the `action` and the `ids` of the jobs that the request changes, if any. The button
 * asks first if it has a `warning`, or if other jobs are affected.
 */
export function ActionButton(button) {
  const { text, label, request, subject, warning, effect, isDisabled, onResult } = button;
  const [isBusy, runAlone] = useBusy();
  // The request that is being confirmed. It must not change while the page updates itself.
  const [pending, setPending] = useState(null);
  const send = async (body) => onResult(await perform(body));
  const onPress = async () => {
    // After an error, the dialog shows it and tries again.
    if (warning || (subject && (await listRelated(subject).then(hasRelated, () => true)))) {
      setPending({ request, subject, question: label ?? text });
    } else {
      await send(request);
    }
  };
  const onConfirm = () => {
    setPending(null);
    void runAlone(() => send(pending.request));
  };
  const confirmation = () => html`<${Confirmation}
    ...${{ ...pending, warning, effect, onConfirm }}
    onClose=${() => setPending(null)}
  />`;
  return html`<span><${WriteButton}
      ...${{ text, label, isDisabled, isBusy }}
      isDanger=${Boolean(warning)}
      onPress=${() => runAlone(onPress)}
    />${pending && confirmation()}</span>`;
}

/** A button that applies `action` to the jobs with the given IDs, if they are still in `states`. */
export function JobAction({ path, action, ids, states, text, object, onResult }) {
  const { title, warning, effect } = JOB_ACTIONS[action];
  return html`<${ActionButton}
    text=${text ?? title}
    label=${text ?? `${title} ${object}`}
    request=${{ path, action, tasks: ids, selection: { filter: { state: states.join() } } }}
    subject=${{ path, action, ids }}
    ...${{ warning, effect, onResult }}
  />`;
}

/** Describes how many selected jobs an action has changed and skipped, and how many others. */
export function describeCounts(action, { changed, related, skipped }) {
  const jobs = (number) => `${plural(number, "job")} ${number === 1 ? "was" : "were"}`;
  const others = related > 0 ? ` That includes ${plural(related, "related job")}.` : "";
  const rest = skipped > 0 ? ` ${jobs(skipped)} skipped, having changed in the meantime.` : "";
  return `${jobs(changed + related)} ${JOB_ACTIONS[action].past}.${others}${rest}`;
}

export function Errors({ messages }) {
  const shown = messages.slice(0, MAX_ERRORS_SHOWN);
  if (messages.length > shown.length) {
    shown.push(`${plural(messages.length - shown.length, "more job")} could not be changed.`);
  }
  const notice = (message) => html`<p class="notice failed" role="alert">${message}</p>`;
  return html`<div>${shown.map(notice)}</div>`;
}

function describeSuccess({ request, outcomes, related = [], skipped, new_task: created }) {
  const action = request.action === "retry_workflow" ? "retry" : request.action;
  const changed = outcomes?.filter((outcome) => !outcome.error) ?? [];
  if (changed.length === 1 && related.length === 0 && !skipped) {
    const [{ task: id }] = changed;
    const { past } = JOB_ACTIONS[action];
    return html`${past === "deleted" ? id : jobLink(request.path, id)} was ${past}.`;
  }
  if (changed.length > 0 || related.length > 0 || skipped > 0) {
    return describeCounts(action, { changed: changed.length, related: related.length, skipped });
  }
  if (action === "cancel_workflow") {
    return "The workflow was cancelled.";
  }
  return created && html`Submitted ${jobLink(request.path, created)}.`;
}

/** Reports the result of the last action at the bottom of the window. */
export function Report({ result, onDismiss }) {
  const { outcomes = [], error } = result ?? {};
  const messages = error ? [error.message] : outcomes.flatMap((outcome) => outcome.error ?? []);
  const success = result && !error && describeSuccess(result);
  const isShown = success || messages.length > 0;
  return html`<div class=${isShown ? "report" : undefined}>
    <div>
      <div role="status">${success && html`<p class="notice done">${success}</p>`}</div>
      <${Errors} messages=${messages} />
    </div>
    ${isShown && html`<button aria-label="Dismiss" onClick=${onDismiss}>×</button>`}
  </div>`;
}
