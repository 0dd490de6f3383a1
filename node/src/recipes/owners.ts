// The owners of a partitioner's items.

import * as argument from "../argument";
import type { Client } from "../client";
import { type Json, jsonable } from "../json";
import type { NativeValue } from "../native";
import { type StateWatch, type StateWatchOptions, watchState } from "./state-watch";

/** The member that owns an item of a partitioner, as `watchOwners` reports it. */
export interface Owner {
  /** The ID of the member. */
  readonly id: string;
  /** The data that the member has published. The items of one member share the buffer. */
  readonly data: Buffer;
  /** The fencing token of the member's hold on the item. */
  readonly token: bigint;
  /** Returns the fields with the token as a string, which JSON can represent. */
  toJSON(): Json<Owner>;
}

/** A record of `cache_watch_owners`. Only the first record of each member has its data. */
type OwnerRecord = [kind: number, item: string, id: string, data: Buffer | null, token: bigint];

/**
 * Calls `listener` with a new map from each owned item of the partitioner at `path` to its owner,
 * and again after each change. The watch creates nothing, so the map is empty while the partitioner
 * does not exist. See `watchData` for the guarantees.
 *
 * The map is a hint. An owner appears before its work has started, and stays for a session timeout
 * after a crash. It must therefore check `hold.isHeld` before it answers a request.
 */
export async function watchOwners(
  client: Client,
  path: string,
  listener: (owners: Map<string, Owner>) => unknown,
  options?: StateWatchOptions,
): Promise<StateWatch> {
  argument.callback("listener", listener);
  return watchState(client, "cache_watch_owners", path, options, (value) =>
    listener(toOwners(value)),
  );
}

function toOwners(value: NativeValue): Map<string, Owner> {
  const published = new Map<string, Buffer>();
  const owners = new Map<string, Owner>();
  for (const [, item, id, data, token] of value[1] as OwnerRecord[]) {
    if (data !== null) published.set(id, data);
    owners.set(item, jsonable({ id, data: published.get(id) as Buffer, token }));
  }
  return owners;
}
