// Connects the core's relay to an outbox's database, for a worker inside this process.

import type { Client } from "../../client";
import { PinfoldError } from "../../error";
import type { NativeValue } from "../../native";
import * as record from "../../record";
import type { Retention } from "../retention";
import type { Database } from "./outbox";

/** @internal Starts a relay, and returns a function that stops it and never rejects. */
export function startRelay(
  { inbox }: Client,
  { root, retention, aliases }: { root: string; retention: Retention; aliases: readonly unknown[] },
  database: Database,
): () => Promise<void> {
  const target = (): unknown[] => [root, database.name, retention.max_receipts, aliases];
  const started = inbox.recipe("task_queue_relay", target, (_, handle) => handle);
  const decode = (value: NativeValue): string | null => value[1] as string | null;
  const answerAll = async (handle: number): Promise<void> => {
    for (let answer = ""; ; ) {
      const query = await inbox.recipe("task_queue_relay_next", () => [handle, answer], decode);
      if (query === null) return;
      answer = await database.answer(JSON.parse(query));
    }
  };
  started.then(answerAll).catch((error: unknown) => {
    const code = error instanceof PinfoldError && error.codeName;
    if (code === "CLOSED" || code === "INVALID_HANDLE") return;
    console.error(`pinfold: the relay of the outbox ${database.name} has failed:`, error);
  });
  const stop = (handle: number): Promise<void> =>
    inbox.recipe("task_queue_relay_stop", () => [handle], record.done);
  return () => started.then(stop).catch(() => {});
}
