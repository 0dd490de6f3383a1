// The App's terms for states and causes.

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
