// Creates small queues from stored records, which is much faster than running their jobs.

import { importTree, pinfold } from "./harness.mjs";
import { id, record } from "./jobs.mjs";

const WEEK_MS = 7 * 24 * 3_600_000;
/** How much of its arguments a result keeps. */
const KEPT_BYTES = 256;

const head = (task) => ({ attempt: 1, max: 5, needs: [`${task}()`] });

export const waiting = (task, call = {}) => ["tasks", head(task), JSON.stringify(call)];

export const nextWeek = (task) => ["tasks", { ...head(task), not_before: Date.now() + WEEK_MS }];

export function retrying(task, reason) {
  const [place, delayed] = nextWeek(task);
  return [place, { ...delayed, attempt: 2, turn: 1, last: { cause: "failed", reason } }];
}

export function failed(task, reason) {
  return ["dead", { attempt: 5, worker: "web-1", ended: Date.now(), reason, task: head(task) }];
}

/** Returns a job that waits for the jobs with the given numbers. */
export function after(task, numbers) {
  const links = `workflow:${JSON.stringify({ after: numbers.map(id) })}`;
  return ["tasks", { ...head(task), needs: [`${task}()`, links] }];
}

export function done(name, call, runMs = 1) {
  const [text, ended] = [JSON.stringify(call), Date.now()];
  const args = { text: text.slice(0, KEPT_BYTES), bytes: text.length };
  return ["results", { attempt: 1, worker: "web-1", started: ended - runMs, ended, name, args }];
}

export const times = (count, job) => Array(count).fill(job);

/** Creates a queue whose jobs are numbered from 0. */
export function importQueue(root, jobs, hosts = undefined) {
  const parents = ["", "/master", "/workers", "/assign"].map((path) => [path]);
  parents.push(["/tasks", "", jobs.length], ["/results"], ["/dead"]);
  const znode = ([place, stored, payload = "{}"], number) => [
    `/${place}/${id(number)}`,
    record(stored, payload),
  ];
  importTree(root, [...parents, ...jobs.map(znode)], hosts);
}

export const countChildren = (path, ...options) =>
  JSON.parse(pinfold("stat", "--json", path, ...options)).num_children;
