// Finds out where a handler was when it exceeded its time limit or missed a heartbeat.
//
// JavaScript has no stack for a suspended function. A waiting handler is therefore located by the
// latest timer or I/O request that it has started, and a blocking one by interrupting it.

import { createHook } from "node:async_hooks";
import { dirname } from "node:path";
import type { StartFrame } from "./channel";
import { Watchdog } from "./watchdog";

/** The resources that never keep a handler waiting, or that are too frequent to record. */
const SKIPPED = new Set(["PROMISE", "TickObject", "Microtask", "Immediate"]);
/** The number of operations that are kept. Libraries start some from their own callbacks. */
const MAX_OPERATIONS = 16;
const MAX_FRAMES = 30;
/**
 * A capture takes about 10 µs, so the process makes about one per millisecond. Each task has an
 * equal share for each kind of operation, so that frequent operations do not hide rare ones, and
 * can save up this many captures.
 */
const MAX_CAPTURE_BURST = 100;
/** A handler is likely to be waiting for a timer of this length when its time runs out. */
const LONG_TIMER_MS = 100;
/**
 * How often each attempt may capture each kind of long timer without using its task's share. A
 * handler that sleeps is then located in a busy process, but queries' timeouts are only sampled.
 */
const LONG_TIMER_INTERVAL_MS = LONG_TIMER_MS / 2;
/** How long the watchdog may keep the deadline of a run that has ended. */
const STALE_DEADLINE_MS = 100;
const PACKAGE = dirname(dirname(__dirname));

/** An object whose `stack` is only formatted when it is read. */
type Capture = { stack?: string };

/** The type of an operation, or for a long timer, the binary logarithm of its duration. */
type Kind = string | number;

/** An attempt that has a limit. Times are those of `performance.now()`. */
interface Limited {
  readonly start: StartFrame;
  readonly startedAt: number;
  reportedAt: number;
  /** The stacks of the latest operations, oldest first. */
  readonly operations: Capture[];
  /** Whether an operation after the last of them was not captured. */
  hasSkipped?: boolean;
  /** The time at which each kind of long timer was last captured outside the task's share. */
  longTimers?: Map<Kind, number>;
}

export class Stacks {
  readonly #runs = new Map<number, Limited>();
  readonly #currentRun: () => number | undefined;
  readonly #report: (run: number, trace: string) => void;
  #watchdog: Watchdog | undefined;
  #deadline = Infinity;
  #updatedAt = 0;
  /** The time up to which each share of the captures is used, by task and kind. */
  readonly #capturedUntil = new Map<string, Map<Kind, number>>();
  #shareCount = 0;

  /** `report` receives the stack of each run that is overdue while the event loop is blocked. */
  constructor(currentRun: () => number | undefined, report: (run: number, trace: string) => void) {
    this.#currentRun = currentRun;
    this.#report = report;
  }

  /** Follows a run if it has a limit. An application without limits pays nothing. */
  add(start: StartFrame): void {
    if (start.time_limit_ms === undefined && start.heartbeat_ms === undefined) return;
    this.#watchdog ??= this.#enable();
    const now = performance.now();
    const limited = { start, startedAt: now, reportedAt: now, operations: [] };
    this.#runs.set(start.run, limited);
    if (deadlineOf(limited) < this.#deadline) this.#setDeadline(deadlineOf(limited));
  }

  onProgress(run: number): void {
    const limited = this.#runs.get(run);
    if (limited?.start.heartbeat_ms === undefined) return;
    limited.reportedAt = performance.now();
    this.#updateDeadline();
  }

  delete(run: number): void {
    if (!this.#runs.delete(run)) return;
    // Searching all runs after each one would take quadratic time.
    const isStale = performance.now() - this.#updatedAt > STALE_DEADLINE_MS;
    if (isStale || this.#runs.size === 0) this.#updateDeadline();
  }

  /** Returns where a waiting handler is, or an empty string if that is unknown. */
  describe(run: number): string {
    const limited = this.#runs.get(run);
    const all = (limited?.operations ?? []).map(framesOf).reverse();
    const isOwn = (frame: string): boolean => !frame.includes("/node_modules/");
    const frames = all.find((it) => it.some(isOwn)) ?? all.find((it) => it.length > 0);
    const which = limited?.hasSkipped ? "An earlier" : "The handler's last";
    return frames ? [`${which} timer or I/O request was started`, ...frames].join("\n") : "";
  }

  #enable(): Watchdog {
    const init = (_id: number, type: string, _trigger: number, resource: object): void => {
      if (SKIPPED.has(type) || this.#runs.size === 0) return;
      const limited = this.#runs.get(this.#currentRun() ?? -1);
      if (!limited) return;
      limited.hasSkipped = !this.#mayCapture(limited, type, resource);
      if (limited.hasSkipped) return;
      if (limited.operations.push(capture()) > MAX_OPERATIONS) limited.operations.shift();
    };
    // Versions of Node that do not know `trackPromises` ignore it.
    const callbacks = { init, trackPromises: false };
    createHook(callbacks).enable();
    return new Watchdog(() => {
      const trace = ["The event loop was blocked", ...framesOf(capture())].join("\n");
      const now = performance.now();
      for (const [run, limited] of this.#runs) {
        if (deadlineOf(limited) > now) continue;
        this.#runs.delete(run);
        this.#report(run, trace);
      }
      this.#updateDeadline();
    });
  }

  #mayCapture(limited: Limited, type: string, resource: object): boolean {
    const { attempt, name } = limited.start;
    // Retries are rare, and the last attempt provides the stack of a failed job.
    if (attempt > 1) return true;
    const now = performance.now();
    const duration = type === "Timeout" ? (Object(resource)._idleTimeout ?? 0) : 0;
    if (duration < LONG_TIMER_MS) return this.#useShare(name, type, now);
    const kind = Math.floor(Math.log2(duration));
    limited.longTimers ??= new Map();
    const capturedAt = limited.longTimers.get(kind) ?? -Infinity;
    if (now - capturedAt < LONG_TIMER_INTERVAL_MS) return this.#useShare(name, kind, now);
    limited.longTimers.set(kind, now);
    return true;
  }

  /** Takes one capture from a share. Returns `false` if the share is used up. */
  #useShare(task: string, kind: Kind, now: number): boolean {
    const shares = this.#capturedUntil.get(task) ?? new Map<Kind, number>();
    const until = shares.get(kind) ?? -Infinity;
    if (until > now) return false;
    if (!shares.has(kind)) this.#shareCount++;
    const interval = this.#shareCount + 1;
    shares.set(kind, Math.max(until, now - MAX_CAPTURE_BURST * interval) + interval);
    this.#capturedUntil.set(task, shares);
    return true;
  }

  #updateDeadline(): void {
    let earliest = Infinity;
    for (const limited of this.#runs.values()) earliest = Math.min(earliest, deadlineOf(limited));
    this.#updatedAt = performance.now();
    this.#setDeadline(earliest);
  }

  #setDeadline(deadline: number): void {
    this.#deadline = deadline;
    this.#watchdog?.set(deadline);
  }
}

function deadlineOf({ start, startedAt, reportedAt }: Limited): number {
  const { time_limit_ms: limit = Infinity, heartbeat_ms: heartbeat = Infinity } = start;
  return Math.min(startedAt + limit, reportedAt + heartbeat);
}

function capture(): Capture {
  const [target, { stackTraceLimit }] = [{}, Error];
  // An assignment would throw if the application has frozen `Error`.
  Reflect.set(Error, "stackTraceLimit", MAX_FRAMES);
  Error.captureStackTrace(target);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return target;
}

/** Returns the frames that are neither in Node nor in this package. */
function framesOf({ stack }: Capture): string[] {
  const isForeign = (frame: string): boolean =>
    frame.includes(PACKAGE) || /[( ](node:|<anonymous>|index \d)/.test(frame);
  return String(stack)
    .split("\n")
    .slice(1)
    .filter((frame) => !isForeign(frame));
}
