// Runs the tasks of an App inside the calling process.

import type { Client } from "../client";
import { EndingError } from "../recipes/tasks/failure";
import { Master } from "../recipes/tasks/master";
import { type Assignment, type TaskFunction, Worker } from "../recipes/tasks/worker";
import * as record from "../record";
import { runAttempt } from "./attempt";
import type { Definition } from "./definition";

/** The settings and tasks of an App that its workers use. */
export interface Manifest {
  readonly root: string;
  readonly keepResultsMs: number;
  readonly abilities: readonly string[];
  readonly definitions: readonly Definition[];
}

/**
 * Stores the App's schedules, and starts a master candidate and a worker. `ended` settles once both
 * have stopped. If either of them stops, so does the other.
 */
export async function startWorker(
  client: Client,
  { root, keepResultsMs, abilities, definitions }: Manifest,
  options: { readonly id: string | undefined; readonly capacity: number },
): Promise<{ readonly worker: Worker; readonly ended: Promise<void> }> {
  const names = definitions.map(({ name }) => name);
  const schedules = JSON.stringify(definitions.flatMap((definition) => definition.schedules));
  await client.inbox.recipe("schedule_declare", () => [root, names, schedules], record.done);
  const functions = Object.fromEntries(definitions.map((one) => [one.name, asFunction(one)]));
  const master = await Master.start(client, root, { keepResultsMs });
  try {
    const worker = await Worker.start(client, root, { ...options, abilities }, functions);
    return { worker, ended: stopTogether(worker, master) };
  } catch (error) {
    await master.stop();
    throw error;
  }
}

async function stopTogether(worker: Worker, master: Master): Promise<void> {
  try {
    await Promise.race([worker.ended, master.ended]);
  } finally {
    await worker.stop();
    await master.stop();
  }
}

function asFunction(definition: Definition): TaskFunction {
  return async (assignment: Assignment) => {
    const { task: id, name, attempt, token, signal, payload } = assignment;
    const outcome = await runAttempt(
      definition,
      payload.toString(),
      { id, name, attempt, token, signal },
      (progress) => void assignment.progress(progress),
    );
    if (outcome.type === "done") return outcome.result;
    throw new EndingError(outcome);
  };
}
