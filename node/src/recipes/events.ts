import type { ACCESSORS, RecipeEvent, RecipeEventKind } from "../vocabulary";

/**
 * Maps each event kind to the fields that are populated for that kind. All other fields are empty
 * or 0.
 */
interface FieldsByKind {
  readonly leader_changed: "payload" | "token";
  readonly member_joined: "worker" | "payload" | "attempt" | "token";
  readonly member_updated: "worker" | "payload" | "attempt" | "token";
  readonly member_left: "worker";
  readonly node_added: "path" | "payload" | "token";
  readonly node_changed: "path" | "payload" | "token";
  readonly node_removed: "path";
  readonly node_kept: "path" | "token";
  readonly node_gone: "reason";
  readonly node_waiting: "token";
  readonly partition_gained: "item" | "token";
  readonly partition_revoked: "item";
  readonly partition_lost: "item" | "reason";
  readonly session_lost: "reason";
  readonly session_renewed: never;
  readonly initialized: never;
}

type Accessor = keyof typeof ACCESSORS & keyof RecipeEvent;

/** The names of the accessors that events of any of these kinds have. */
type AccessorOf<Kind> = {
  [Name in Accessor]: Kind extends (typeof ACCESSORS)[Name][number] ? Name : never;
}[Accessor];

type Empty<Value> = Value extends string
  ? ""
  : Value extends number
    ? 0
    : Value extends bigint
      ? 0n
      : Value;

/**
 * A `RecipeEvent` of one of the given kinds. Checking `event.kind` narrows the type, so that it has
 * only the fields of that kind.
 */
export type EventOf<Kind extends RecipeEventKind> = {
  [K in Kind]: {
    readonly [Field in Exclude<keyof RecipeEvent, Accessor>]: Field extends "kind"
      ? K
      : K extends keyof FieldsByKind
        ? Field extends FieldsByKind[K]
          ? RecipeEvent[Field]
          : Empty<RecipeEvent[Field]>
        : RecipeEvent[Field];
  } & {
    readonly [Name in AccessorOf<K>]: NonNullable<RecipeEvent[Name]>;
  } & {
    // An accessor of the other kinds can be read before `kind` is checked, and is then undefined.
    readonly [Name in Exclude<AccessorOf<Kind>, AccessorOf<K>>]?: never;
  };
}[Kind];

/** The events that a recipe emits when it loses its session and resumes in a new one. */
type SessionEventKind = "session_lost" | "session_renewed";

/** An event emitted by a `TreeCache`, with the `path`, `data` and `mzxid` of a znode. */
export type CacheEvent = EventOf<
  "node_added" | "node_changed" | "node_removed" | "initialized" | SessionEventKind
>;

/** An event emitted by `Group.watch`, with the `member`, its `data` and its `capacity`. */
export type MemberEvent = EventOf<
  "member_joined" | "member_updated" | "member_left" | "initialized" | SessionEventKind
>;

/** An event emitted by a `Partitioner` when the ownership of `item` changes. */
export type PartitionEvent = EventOf<
  "partition_gained" | "partition_revoked" | "partition_lost" | SessionEventKind
>;

/** An event emitted by a `PersistentNode` when its znode appears, disappears or is blocked. */
export type NodeEvent = EventOf<"node_kept" | "node_gone" | "node_waiting" | SessionEventKind>;
