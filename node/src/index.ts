/// <reference types="node" preserve="true" />

/**
 * Pinfold for Node: a ZooKeeper client, coordination recipes and an embedded server.
 */
export { CREATOR_ACL, OPEN_ACL, Perms, READ_ACL } from "./acl";
export {
  App,
  type AppOptions,
  type AppWorker,
  type TaskDefaults,
  type TaskOptions,
  type WorkOptions,
} from "./app/app";
export {
  type CurrentTask,
  currentTask,
  currentTaskOrNull,
  type RunningTask,
  type TaskAttempt,
} from "./app/current";
export type { Lifespan, Middleware, SubmitHook } from "./app/hooks";
export type { JobCounts, JobInfo, JobQuery, JobState, WorkflowCounts } from "./app/info";
export {
  type CancelOptions,
  Job,
  JobFailedError,
  type ResultOptions,
} from "./app/job";
export { JobFailure } from "./app/job-failure";
export type { CallOptions, JobOptions, TaskKey } from "./app/options";
export type { QueryClient, SqlClient, SqlDialect, SynchronousClient } from "./app/outbox/driver";
export type { Outbox, OutboxOptions, OutboxStats } from "./app/outbox/outbox";
export type { RetryOn } from "./app/retry-on";
export type {
  AddScheduleOptions,
  ScheduleInfo,
  ScheduleTiming,
  TaskSchedule,
} from "./app/schedule";
export type { Serializer, TypeConversion } from "./app/serializer";
export type { JobResult, RemoteTask, Task } from "./app/task";
export type { BulkOptions, TaskLimitOptions, TaskManagement } from "./app/task-management";
export type { DataLike } from "./argument";
export { Client, type ClientEvents, type CreateOptions } from "./client";
export { PinfoldError } from "./error";
export type { Json } from "./json";
export type { LogRecord } from "./log";
export type { MultiOp, MultiResult, ReadOp, ReadResult } from "./multi";
export { Barrier, DoubleBarrier, Round } from "./recipes/barrier";
export { type CacheOptions, TreeCache } from "./recipes/cache";
export { Counter, type Int64Like } from "./recipes/counter";
export { type ElectionOptions, LeaderElection, type LeadOptions } from "./recipes/election";
export type {
  CacheEvent,
  EventOf,
  MemberEvent,
  NodeEvent,
  PartitionEvent,
} from "./recipes/events";
export { Followed } from "./recipes/followed";
export { Group, type JoinOptions, Membership } from "./recipes/group";
export { Held } from "./recipes/held";
export {
  type AcquireOptions,
  Hold,
  Leadership,
  type TimedOptions,
  type WaitOptions,
} from "./recipes/hold";
export {
  Lock,
  type LockOptions,
  ReadWriteLock,
  Semaphore,
  type SemaphoreOptions,
} from "./recipes/lock";
export { Consumption, LockingQueue, type PutOptions } from "./recipes/locking-queue";
export { type Owner, watchOwners } from "./recipes/owners";
export { Partitioner, type PartitionerOptions } from "./recipes/partitioner";
export { type NodeOptions, PersistentNode } from "./recipes/persistent-node";
export { PriorityQueue, Queue } from "./recipes/queue";
export { Recipe, type RecipeEvents } from "./recipes/recipe";
export {
  type ListenerOptions,
  type StateWatch,
  type StateWatchOptions,
  watchChildren,
  watchData,
} from "./recipes/state-watch";
export { Claim, type FailOptions } from "./recipes/tasks/claim";
export { FatalError, GiveBackError, RetryError } from "./recipes/tasks/failure";
export { Master, type MasterOptions, type Strategy } from "./recipes/tasks/master";
export {
  type ClaimOptions,
  type DeadLetterOptions,
  type ReplayOptions,
  type SubmitManyOptions,
  submit,
  TaskQueue,
} from "./recipes/tasks/queue";
export { type ScheduleOptions, Schedules } from "./recipes/tasks/schedules";
export {
  type Assignment,
  type RunOptions,
  type StopOptions,
  type TaskFunction,
  type TaskFunctions,
  type TaskHandler,
  Worker,
  type WorkerOptions,
} from "./recipes/tasks/worker";
export { copyTree, deleteTree, ensurePath, putData } from "./recipes/tree";
export { Server } from "./server";
export { EventStream } from "./stream";
export {
  type Acl,
  type AclResult,
  AssignmentStrategy,
  type Children,
  type ClientOptions,
  type Created,
  CreateMode,
  type Data,
  type DeadLetter,
  ElectionLayout,
  ErrorCode,
  type ErrorName,
  EventKind,
  type FreeWorker,
  type Identity,
  type KeptNode,
  type Leader,
  LockLayout,
  LockMode,
  LogLevel,
  type Member,
  MissedTimes,
  Outcome,
  type Participant,
  type Partition,
  type QueueCounts,
  type QueueItem,
  type QueueMetrics,
  type RecipeEvent,
  RecipeEventKind,
  type Schedule,
  type ServerOptions,
  SessionState,
  type Stat,
  type SubmitOptions,
  type TaskResult,
  type TaskStatus,
  TlsVerify,
  type WaitingTask,
  type WatchEvent,
  WatchMode,
  WatchType,
} from "./vocabulary";
export { Watch, type WatchListener } from "./watch";
