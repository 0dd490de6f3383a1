import type { DataLike } from "../argument";
import * as argument from "../argument";
import type { Client } from "../client";
import { Inbox, SIGNAL } from "../inbox";
import * as record from "../record";
import type { WaitOptions } from "./hold";

/**
 * Creates a znode and any missing parents as empty persistent znodes. Existing znodes are left
 * unchanged.
 */
export function ensurePath(client: Client, path: string, options?: WaitOptions): Promise<void> {
  const args = (): unknown[] => [argument.text("path", path)];
  return Inbox.of(client).recipe("tree_ensure", args, record.done, options, SIGNAL);
}

/**
 * Sets the data of a znode, or creates it with that data and any missing parents. A new znode is
 * persistent, and no watcher sees it empty.
 *
 * A client's overlapping calls for one path take effect in order. Like `client.set`, the call does
 * not repeat a write whose reply was lost.
 */
export function putData(
  client: Client,
  path: string,
  data: DataLike,
  options?: WaitOptions,
): Promise<void> {
  const args = (): unknown[] => [argument.text("path", path), argument.bytes("data", data)];
  return Inbox.of(client).recipe("tree_put", args, record.done, options, SIGNAL);
}

/** Deletes a znode and all of its descendants. Does nothing if the znode does not exist. */
export function deleteTree(client: Client, path: string, options?: WaitOptions): Promise<void> {
  const args = (): unknown[] => [argument.text("path", path)];
  return Inbox.of(client).recipe("tree_delete", args, record.done, options, SIGNAL);
}

/**
 * Copies a znode and all of its descendants, including their data and ACLs. The destination `to`
 * must not exist. Ephemeral znodes are skipped, and all copies are persistent.
 */
export function copyTree(
  client: Client,
  path: string,
  to: string,
  options?: WaitOptions,
): Promise<void> {
  const args = (): unknown[] => [argument.text("path", path), argument.text("to", to)];
  return Inbox.of(client).recipe("tree_copy", args, record.done, options, SIGNAL);
}
