// The placeholder for the result of a job. Its places are sent beside the payload, so no JSON data
// can be mistaken for an output.

import { inspect } from "node:util";
import type { Job } from "./job";

/** The source of the value that replaces a placeholder. */
export interface Source {
  readonly job: Job;
  /** An outcome is the job's result or its failure. */
  readonly kind: "output" | "outcome";
}

/** A placeholder in a value, and the JSON pointer to its place. */
export interface Input extends Source {
  pointer: string;
}

const sources = new WeakMap<object, Source>();

/** The target of an output's proxy, which `console.log` shows without calling any trap. */
class Output {
  readonly subject: string;

  constructor({ job, kind }: Source) {
    this.subject = `${kind} of job ${job.id}`;
  }

  [inspect.custom](): string {
    const source = sources.get(this);
    return `[${source?.kind} of job ${source?.job.id}]`;
  }
}

function refuse({ subject }: Output): never {
  throw new TypeError(
    `the ${subject} is a placeholder, not a value: pass it to submit() or return ` +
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

/** Returns an object that stands for `source`, and throws when it is used as a value. */
export function createOutput(source: Source): unknown {
  const output = new Proxy(new Output(source), TRAPS);
  sources.set(output, source);
  return output;
}

/** Returns what `value` stands for, if it is a placeholder. */
export function sourceOf(value: unknown): Source | undefined {
  return typeof value === "object" && value !== null ? sources.get(value) : undefined;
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
