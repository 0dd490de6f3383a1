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
 * equal share for each type of operation, so that frequent operations do not hide rare ones, and
 * can save up this many captures.
 */
const MAX_CAPTURE_BURST = 100;
/** A timer of this length is always captured, because a handler that sets it is not busy. */
const LONG_TIMER_MS = 100;
/** How long the watchdog may keep the deadline of a run that has ended. */
const STALE_DEADLINE_MS = 100;
const PACKAGE = dirname(dirname(__dirname));

/** An object whose `stack` is only formatted when it is read. */
type Capture = { stack?: string };

/** An attempt that has a limit. Times are those of `performance.now()`. */
interface Limited {
  readonly start: StartFrame;
  readonly startedAt: number;
  reportedAt: number;
  /** The stacks of the latest operations, oldest first. */
  readonly operations: Capture[];
  /** Whether an operation after the last of them was not captured. */
  hasSkipped?: boolean;
}

export class Stacks {
  readonly #runs = new Map<number, Limited>();
  readonly #currentRun: () => number | undefined;
  readonly #report: (run: number, trace: string) => void;
  #watchdog: Watchdog | undefined;
  #deadline = Infinity;
  #updatedAt = 0;
  /** The time up to which each share of the captures is used, by type and task. */
  readonly #capturedUntil = new Map<string, number>();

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
      const isLong = type === "Timeout" && Object(resource)._idleTimeout >= LONG_TIMER_MS;
      const { attempt, name } = limited.start;
      // Retries are rare, and the last attempt provides the stack of a failed job.
      limited.hasSkipped = !isLong && attempt === 1 && !this.#mayCapture(`${type} ${name}`);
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

  #mayCapture(share: string): boolean {
    const [now, until] = [performance.now(), this.#capturedUntil.get(share) ?? -Infinity];
    if (until > now) return false;
    const interval = this.#capturedUntil.size + 1;
    this.#capturedUntil.set(share, Math.max(until, now - MAX_CAPTURE_BURST * interval) + interval);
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
