// The buttons that change a queue. The server carries out each action with the task recipes.

import { currentUser, post } from "../api.js";
import { plural } from "../format.js";
import { html, useLayoutEffect, useRef, useState } from "../preact.js";
import { taskLink } from "./place.js";

/** The actions on tasks. One that has a `warning` must be confirmed. */
const TASK_ACTIONS = {
  retry: { title: "Retry", past: "retried" },
  cancel: {
    title: "Cancel",
    past: "cancelled",
    warning: "A cancelled task becomes a dead letter. If it is running, its worker is notified.",
  },
  forget: {
    title: "Delete",
    past: "deleted",
    warning: "The result or dead letter is deleted with its idempotence key. You cannot undo this.",
  },
};

const ACTIONS_BY_STATE = {
  waiting: ["cancel"],
  assigned: ["cancel"],
  done: ["forget"],
  dead: ["retry", "forget"],
};

/** The maximum number of tasks that the server accepts in one request. */
const MAX_TASKS = 100;
const MAX_FAILURES_SHOWN = 5;
const [NOT_FOUND, CONFLICT] = [404, 409];

/** Sends a request. If it has `listTasks`, that function returns the tasks to send in batches. */
async function perform({ listTasks, ...request }) {
  if (!listTasks) {
    return post("queue-action", request);
  }
  const all = await listTasks();
  const outcomes = [];
  for (let at = 0; at < all.length; at += MAX_TASKS) {
    try {
      const tasks = all.slice(at, at + MAX_TASKS);
      outcomes.push(...(await post("queue-action", { ...request, tasks })).outcomes);
    } catch (error) {
      if (error.status !== NOT_FOUND && error.status !== CONFLICT) {
        return { outcomes, error };
      }
      outcomes.push({ error: error.message, status: error.status });
    }
  }
  // An earlier batch may have revived a task together with its input.
  return { outcomes: outcomes.filter(({ status }) => status !== NOT_FOUND) };
}

/** A button that sends `request`, and passes the response or the error to `onResult`. */
export function ActionButton({ text, label, request, onResult, warning, isDisabled }) {
  const [isBusy, setBusy] = useState(false);
  // The request that is being confirmed. It must not change while the page updates itself.
  const [pending, setPending] = useState(null);
  const send = async (body) => {
    setPending(null);
    setBusy(true);
    const result = await perform(body).catch((error) => ({ error }));
    setBusy(false);
    onResult({ ...result, request: body });
  };
  const onClick = (event) => {
    // The second click of a double click would repeat the action, or undo a pause.
    if (event.detail > 1) {
      return;
    }
    return warning ? setPending({ request, question: label ?? text }) : send(request);
  };
  const confirmation =
    pending &&
    html`<${Confirmation}
      question=${pending.question}
      warning=${warning}
      onAnswer=${(isConfirmed) => (isConfirmed ? send(pending.request) : setPending(null))}
    />`;
  return html`<span><button
      class=${warning ? "danger" : undefined}
      aria-label=${label}
      disabled=${isBusy || isDisabled || !currentUser()?.may_write}
      onClick=${onClick}
    >${text}</button>${confirmation}</span>`;
}

function Confirmation({ question, warning, onAnswer }) {
  const dialog = useRef(null);
  useLayoutEffect(() => dialog.current.showModal(), []);
  const onClose = () => onAnswer(dialog.current.returnValue === "yes");
  return html`<dialog ref=${dialog} aria-label=${question} onClose=${onClose}>
    <h2>${question}?</h2>
    <p>${warning}</p>
    <div class="row">
      <button onClick=${() => dialog.current.close()}>Go back</button>
      <button class="danger" onClick=${() => dialog.current.close("yes")}>Confirm</button>
    </div>
  </dialog>`;
}

/** Renders the actions that are possible for `tasks`, which are IDs of tasks in `state`. */
export function TaskActions({ path, state, tasks, isSelection, onResult }) {
  return ACTIONS_BY_STATE[state].map((action) => {
    const { title, warning } = TASK_ACTIONS[action];
    const object = isSelection ? plural(tasks.length, "selected task") : tasks[0];
    return html`<${ActionButton}
      key=${action}
      text=${isSelection && tasks.length > 0 ? `${title} ${tasks.length}` : title}
      label=${`${title} ${object}`}
      request=${{ path, action, tasks }}
      warning=${warning}
      isDisabled=${tasks.length === 0}
      onResult=${onResult}
    />`;
  });
}

/** Reports the result of the last action. */
export function Report({ result }) {
  const { request, outcomes = [], new_task: created, error } = result ?? {};
  const failures = error ? [error.message] : outcomes.flatMap((outcome) => outcome.error ?? []);
  const changed = outcomes.filter((outcome) => !outcome.error);
  const past = TASK_ACTIONS[request?.action]?.past;
  let success = created && html`Submitted ${taskLink(request.path, created)}.`;
  if (changed.length === 1) {
    const [{ task, new_task: retried }] = changed;
    success = html`${retried ? taskLink(request.path, retried) : task} was ${past}.`;
  } else if (changed.length > 1) {
    success = `${plural(changed.length, "task")} were ${past}.`;
  }
  const shown = failures.slice(0, MAX_FAILURES_SHOWN);
  if (failures.length > shown.length) {
    shown.push(`${plural(failures.length - shown.length, "more task")} could not be changed.`);
  }
  return html`<div>
    <div role="status">${success && html`<p class="notice done">${success}</p>`}</div>
    ${shown.map((message) => html`<p class="notice dead" role="alert">${message}</p>`)}
  </div>`;
}
