// How the arrays of the inbox become the records of the vocabulary, one function a value.

import { PinfoldError } from "./error";
import { jsonable } from "./json";
import type { MultiResult, ReadResult } from "./multi";
import { MultiKind, type NativeAcl, type NativeError, type NativeValue, ReadKind } from "./native";
import {
  ACCESSORS,
  type Acl,
  type AclResult,
  type Children,
  type Created,
  DATES,
  type Data,
  type DeadLetter,
  FIELDS,
  type Identity,
  type KeptNode,
  type Leader,
  type Member,
  type Participant,
  type Partition,
  type QueueCounts,
  type QueueItem,
  type QueueMetrics,
  type RecipeEvent,
  type Schedule,
  type Stat,
  type TaskResult,
  type TaskStatus,
} from "./vocabulary";

// Every value begins with its kind, at index 0.

/** @internal */
export function done(): void {}

/** @internal */
export function stat(value: NativeValue): Stat {
  return value[1] as Stat;
}

/** @internal */
export function exists(value: NativeValue): Stat | null {
  return value[1] === null ? null : stat(value);
}

/** @internal */
export function created(value: NativeValue): Created {
  return { path: value[1] as string, stat: value[2] as Stat };
}

/** @internal */
export function data(value: NativeValue): Data {
  return { data: value[1] as Buffer | null, stat: value[2] as Stat };
}

/** @internal */
export function children(value: NativeValue): Children {
  return { names: value[1] as string[], stat: value[2] as Stat };
}

/** @internal */
export function acl(value: NativeValue): AclResult {
  const entries = value[1] as NativeAcl[];
  const list: Acl[] = entries.map(([perms, scheme, id]) => ({ perms, scheme, id }));
  return { acl: list, stat: value[2] as Stat };
}

/** @internal */
export function multi(value: NativeValue): MultiResult[] {
  return (value[1] as NativeValue[]).map(multiResult);
}

function multiResult(value: NativeValue): MultiResult {
  switch (value[0] as MultiKind) {
    case MultiKind.Create:
      return { op: "create", ...created(value) };
    case MultiKind.Delete:
      return { op: "delete" };
    case MultiKind.Set:
      return { op: "set", stat: stat(value) };
    case MultiKind.Check:
      return { op: "check" };
  }
}

/** @internal */
export function multiRead(value: NativeValue): ReadResult[] {
  return (value[1] as NativeValue[]).map(readResult);
}

function readResult(value: NativeValue): ReadResult {
  switch (value[0] as ReadKind) {
    case ReadKind.Data:
      return { op: "get", ...data(value) };
    case ReadKind.Children:
      return { op: "get_children", names: value[1] as string[] };
    case ReadKind.Failure:
      return { op: "error", error: PinfoldError.fromNative(value[1] as NativeError) };
  }
}

/** @internal */
export function paths(value: NativeValue): string[] {
  return value[1] as string[];
}

/** @internal */
export function count(value: NativeValue): number {
  return value[1] as number;
}

/** @internal A 64-bit number. */
export function number(value: NativeValue): bigint {
  return value[1] as bigint;
}

/** @internal A number of things, which a plain number holds. */
export function length(value: NativeValue): number {
  return Number(value[1]);
}

/** @internal */
export function truth(value: NativeValue): boolean {
  return value[1] as boolean;
}

/** @internal */
export function cached(value: NativeValue): Data | null {
  return value[1] === null ? null : data(value);
}

/** @internal */
export function identities(value: NativeValue): Identity[] {
  return (value[1] as [string, string][]).map(([scheme, user]) => ({ scheme, user }));
}

/** @internal */
export function task(value: NativeValue): string {
  return value[1] as string;
}

// Records of recipes, by the names of their fields.

type Decode<T> = (value: NativeValue) => T;

function dateOf(time: bigint): Date | null {
  return time === 0n ? null : new Date(Number(time));
}

/** The names and fields of the accessors for each event kind. Other records have no kind. */
const ACCESSORS_BY_KIND = new Map<unknown, [string, string][]>();
for (const [name, [field, ...kinds]] of Object.entries(ACCESSORS)) {
  for (const kind of kinds) {
    ACCESSORS_BY_KIND.set(kind, [...(ACCESSORS_BY_KIND.get(kind) ?? []), [name, field]]);
  }
}

/**
 * @internal Adds the named accessors to a record. They are not enumerable, so a deep comparison and
 * `toJSON` see only the fields.
 */
export function withAccessors<T extends Record<string, unknown>>(fields: T): T {
  const { kind } = fields;
  for (const [name, field] of ACCESSORS_BY_KIND.get(kind) ?? []) {
    if (field in fields) Object.defineProperty(fields, name, { value: fields[field] });
  }
  return fields;
}

function one<T>(names: readonly string[]): Decode<T> {
  const dates = [...DATES].filter(([name]) => names.includes(name));
  return (value) => {
    const fields: Record<string, unknown> = {};
    for (const [at, name] of names.entries()) fields[name] = value[at + 1];
    for (const [name, date] of dates) {
      // Hidden, as in a stat: the record is what was told.
      Object.defineProperty(fields, date, { value: dateOf(fields[name] as bigint) });
    }
    return jsonable(withAccessors(fields)) as T;
  };
}

function nullable<T>(names: readonly string[]): Decode<T | null> {
  const decode = one<T>(names);
  return (value) => (value[1] === null ? null : decode(value));
}

function many<T>(names: readonly string[]): Decode<T[]> {
  const decode = one<T>(names);
  return (value) => (value[1] as NativeValue[]).map(decode);
}

/** @internal */
export const leader = nullable<Leader>(FIELDS.leader);
/** @internal */
export const participants = many<Participant>(FIELDS.participant);
/** @internal */
export const members = many<Member>(FIELDS.member);
/** @internal */
export const keptNode = nullable<KeptNode>(FIELDS.kept_node);
/** @internal */
export const partitions = many<Partition>(FIELDS.partition);
/** @internal */
export const queueItem = nullable<QueueItem>(FIELDS.queue_item);
/** @internal */
export const taskResult = one<TaskResult>(FIELDS.task_result);
/** @internal */
export const taskStatus = nullable<TaskStatus>(FIELDS.task_status);
/** @internal */
export const recipeEvent = one<RecipeEvent>(FIELDS.recipe_event);
/** @internal */
export const counts = one<QueueCounts>(FIELDS.queue_counts);
/** @internal */
export const metrics = one<QueueMetrics>(FIELDS.queue_metrics);
/** @internal */
export const deadLetters = many<DeadLetter>(FIELDS.dead_letter);
/** @internal */
export const schedules = many<Schedule>(FIELDS.schedule);
