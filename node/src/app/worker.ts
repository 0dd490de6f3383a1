// Runs the tasks of an App inside the calling process.

import { performance } from "node:perf_hooks";
import * as argument from "../argument";
import type { Client } from "../client";
import { runUntilSignal } from "../host/signals";
import { EndingError, GiveBackError } from "../recipes/tasks/failure";
import { type AttemptFunction, Worker } from "../recipes/tasks/worker";
import { runAttempt } from "./attempt";
import type { Definition } from "./definition";
import { type Hooks, stopper } from "./hooks";
import type { Retention } from "./retention";

/** The settings and tasks of an App that its workers use. */
export interface Manifest {
  readonly root: string;
  readonly retention: Retention;
  readonly abilities: readonly string[];
  readonly definitions: readonly Definition[];
  readonly hooks: Hooks;
}

/** How long a retry waits for the handler of an earlier attempt, which cannot be killed. */
const RETURN_TIMEOUT_MS = 8_000;

type Options = { readonly id: string | undefined; readonly capacity: number };
type Started = { readonly worker: Worker; readonly ended: Promise<void> };

/** Starts a worker inside the App's lifespans. `ended` settles after their clean-up. */
export async function startWorker(
  client: Client,
  manifest: Manifest,
  options: Options,
  handlesSignals: boolean,
): Promise<Started> {
  const { hooks } = manifest;
  const leave = await (handlesSignals ? enterUntilSignal(hooks) : hooks.enterLifespans());
  try {
    const worker = await register(client, manifest, options);
    return { worker, ended: worker.ended.finally(leave) };
  } catch (error) {
    await leave();
    throw error;
  }
}

/** Enters the lifespans. After SIGTERM or SIGINT, cleans up and rejects with `StoppedError`. */
async function enterUntilSignal(hooks: Hooks): Promise<() => Promise<void>> {
  const [stopped, stop] = stopper();
  // The signal handlers must be installed before the first lifespan runs.
  const entering = Promise.resolve().then(() => hooks.enterLifespans(stopped));
  await runUntilSignal(
    entering.then(() => {}),
    async () => stop(),
  );
  return entering;
}

/** Starts the App's worker. The core stores the schedules and runs the master candidate. */
function register(
  client: Client,
  { root, retention, abilities, definitions, hooks }: Manifest,
  options: Options,
): Promise<Worker> {
  const functions = new Map(definitions.map((one) => [one.name, asFunction(one, hooks)]));
  return Worker.serve(client, root, { ...options, abilities }, () => functions, [
    JSON.stringify(definitions.flatMap((definition) => definition.schedules)),
    argument.int64("keepResultsMs", retention.keepResultsMs),
    argument.int64("keepFailedMs", retention.keepFailedMs),
    retention.maxResults,
  ]);
}

/** A running attempt. If its job has been assigned again, `deadline` ends the wait for it. */
type Running = { deadline?: number };

/** Returns whether `earlier` still has time to return. A job that hangs must be retried too. */
function mustWait(id: string, earlier: Running | undefined): boolean {
  if (!earlier) return false;
  earlier.deadline ??= performance.now() + RETURN_TIMEOUT_MS;
  if (performance.now() < earlier.deadline) return true;
  console.error(`pinfold: job ${id} starts again, although its stopped handler has not returned`);
  return false;
}

function asFunction(definition: Definition, hooks: Hooks): AttemptFunction {
  const running = new Map<string, Running>();
  return (source) => {
    const { task: id, item: name, attempt, token, payload } = source.event;
    if (mustWait(id, running.get(id))) throw new GiveBackError();
    const own: Running = {};
    running.set(id, own);
    const [entries, maxAttempts, submittedAtMs] = source.details;
    const metadata = entries.length === 0 ? {} : Object.fromEntries(entries);
    const context = { id, name, attempt, token, source, metadata, maxAttempts, submittedAtMs };
    const publish = (progress: Buffer): void => void source.progress(progress);
    return runAttempt(definition, hooks, payload.toString(), context, publish).then((outcome) => {
      if (running.get(id) === own) running.delete(id);
      if (outcome.type === "done") return outcome.result;
      throw new EndingError(outcome);
    });
  };
}
