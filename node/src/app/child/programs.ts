// Ends the programs that an aborted attempt has signalled, so that they cannot overlap its retry.
//
// `execFile` rejects as soon as it has sent SIGTERM, although its program may still be running.

import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { LONGEST_MS } from "../../anchor";
import { clearTimeout, setTimeout } from "../../host/timers";

/** How long before the kill of this process its programs are killed, to leave time to answer. */
const KILL_MARGIN_MS = 250;

/** Calls `listener` for each program that is about to start, in the context of its caller. */
export function onProgram(listener: (program: ChildProcess) => void): void {
  subscribe("child_process", (message) => listener((message as { process: ChildProcess }).process));
}

function isRunning({ pid, exitCode, signalCode }: ChildProcess): boolean {
  return pid !== undefined && exitCode === null && signalCode === null;
}

/** The programs that one attempt has started. */
export class Programs {
  #started: ChildProcess[] = [];
  #killTimer: NodeJS.Timeout | undefined;
  #isOverdue = false;

  add(program: ChildProcess): void {
    this.#started = [...this.#started.filter(isRunning), program];
  }

  /**
   * Forgets the programs that have been signalled so far. Call this just before the abort. Any
   * signal sets `killed`, including one that only makes a server reload.
   */
  spareSignalled(): void {
    this.#started = this.#started.filter((program) => !program.killed);
  }

  /**
   * Kills the signalled programs before this process is killed in `limitMs`. They get at least half
   * of that time, because one may have to pass its signal on, as `docker run` does.
   */
  killWithin(limitMs: number): void {
    const delayMs = Math.min(Math.max(limitMs / 2, limitMs - KILL_MARGIN_MS), LONGEST_MS);
    clearTimeout(this.#killTimer);
    this.#killTimer = setTimeout(() => {
      this.#isOverdue = true;
      this.#kill();
    }, delayMs);
  }

  /** Calls `finish` once every signalled program has exited, possibly before it returns. */
  waitForSignalled(finish: () => void): void {
    if (this.#isOverdue) this.#kill();
    const [next] = this.#signalled();
    if (next) next.once("exit", () => this.waitForSignalled(finish));
    else finish();
  }

  /** Forgets all programs, because the attempt has ended. */
  clear(): void {
    clearTimeout(this.#killTimer);
    this.#started = [];
  }

  #signalled(): ChildProcess[] {
    return this.#started.filter((program) => program.killed && isRunning(program));
  }

  #kill(): void {
    for (const program of this.#signalled()) program.kill("SIGKILL");
  }
}
