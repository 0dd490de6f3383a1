// Creates small queues from stored records, which is much faster than running their jobs.

import { importTree, pinfold } from "./harness.mjs";
import { id, record } from "./jobs.mjs";

const WEEK_MS = 7 * 24 * 3_600_000;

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
