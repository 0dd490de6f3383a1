// The App's terms. The server's messages come from the TaskQueue API, in which a job is a "task"
// and a task is a "function".

import { badge } from "../parts.js";
import { html } from "../preact.js";

/** The states of a job, with their titles. Each state is also a CSS class. */
export const STATES = {
  waiting: "Waiting",
  delayed: "Delayed",
  blocked: "Blocked",
  running: "Running",
  done: "Done",
  failed: "Failed",
  cancelled: "Cancelled",
};

export const UNSTARTED = ["waiting", "delayed", "blocked"];
export const UNFINISHED = [...UNSTARTED, "running"];

/** The causes of a failure. */
export const CAUSES = {
  failed: "The handler failed",
  vanished: "The worker's session ended",
  deadline: "A deadline was missed",
  cancelled: "The job was cancelled",
  unreadable: "The record is invalid",
};

export const stateBadge = (state) => badge(state, STATES[state]);

export const taskName = (name) => name || html`<span class="quiet">unnamed</span>`;

/** The phrases to replace. The rest of a message can contain names, which must stay. */
const PHRASES = [
  "(?:the|a|an unfinished|for|their|claim) tasks?",
  "(?:the|a) function",
  "dead letter",
  "task t-\\d+",
];
const PATTERN = RegExp(`\\b(?:${PHRASES.join("|")})(?=[ ,;]|$)`, "g");

/** Rewords a message that the server has written. It must not be applied to users' errors. */
export const inAppWords = (message) =>
  message.replace(PATTERN, (phrase) =>
    phrase.replace("task", "job").replace("function", "task").replace("dead letter", "failure"),
  );
