// The placeholder for the result of a job. Its places are sent beside the payload, so no JSON data
// can be mistaken for an output.

import { inspect } from "node:util";
import type { Job } from "./job";

/** An output in a value, and the JSON pointer to its place. */
export interface Input {
  pointer: string;
  readonly job: Job;
}

const jobs = new WeakMap<object, Job>();

/** The target of an output's proxy, which `console.log` shows without calling any trap. */
class Output {
  readonly id: string;

  constructor(id: string) {
    this.id = id;
  }

  [inspect.custom](): string {
    return `[output of job ${jobs.get(this)?.id}]`;
  }
}

function refuse({ id }: Output): never {
  throw new TypeError(
    `the output of job ${id} is a placeholder, not a value: pass it to submit() or return ` +
      "it from a task, or await job.result() for the value",
  );
}

const TRAPS: ProxyHandler<Output> = {
  // Returning a value from an async function reads its `then`.
  get: (target, key) => (key === "then" || key === Symbol.toStringTag ? undefined : refuse(target)),
  set: refuse,
  has: refuse,
  ownKeys: refuse,
  deleteProperty: refuse,
  defineProperty: refuse,
};

/** Returns an object that stands for the result of `job`, and throws when it is used as a value. */
export function createOutput(job: Job): unknown {
  const output = new Proxy(new Output(job.id), TRAPS);
  jobs.set(output, job);
  return output;
}

/** Returns the job whose output `value` is, if it is one. */
export function jobOfOutput(value: unknown): Job | undefined {
  return typeof value === "object" && value !== null ? jobs.get(value) : undefined;
}

/** Prepends `key` to the pointers of the inputs from index `first` on. */
export function nestInputs(inputs: readonly Input[], first: number, key: string | number): void {
  const step = typeof key === "number" ? key : key.replaceAll("~", "~0").replaceAll("/", "~1");
  for (const input of inputs.slice(first)) input.pointer = `/${step}${input.pointer}`;
}

/** Stores `value` at a JSON pointer that exists in `data`. */
export function putAt(data: unknown, pointer: string, value: unknown): void {
  const steps = pointer.split("/").map((step) => step.replaceAll("~1", "/").replaceAll("~0", "~"));
  const last = steps.pop() ?? "";
  let parent = data as Record<string, unknown>;
  for (const step of steps.slice(1)) parent = parent[step] as Record<string, unknown>;
  parent[last] = value;
}
