// A task that has a handler in this program.

import * as argument from "../argument";
import { maxArguments } from "./parameters";
import type { Declaration } from "./schedule";
import type { Conversions } from "./serializer";

export type Handler = (...args: unknown[]) => unknown;

export class Definition {
  readonly name: string;
  readonly handler: Handler;
  readonly schedules: readonly Declaration[];
  /** Whether a child of `pinfold work` runs no other task at the same time. */
  readonly isExclusive: boolean;
  readonly conversions: Conversions;
  readonly #maxArguments: number;

  constructor(
    name: string,
    handler: Handler,
    schedules: Declaration[],
    isExclusive: boolean,
    conversions: Conversions,
  ) {
    this.name = name;
    this.handler = handler;
    this.schedules = schedules;
    this.isExclusive = isExclusive;
    this.conversions = conversions;
    this.#maxArguments = maxArguments(handler);
  }

  /**
   * Rejects arguments that the handler would ignore. Missing arguments cannot be detected, because
   * an optional parameter looks like any other at run time.
   */
  checkCount(args: readonly unknown[]): void {
    const max = this.#maxArguments;
    if (args.every((value, index) => index < max || value === undefined)) return;
    throw argument.invalid(
      `task ${JSON.stringify(this.name)} takes ${max} argument${max === 1 ? "" : "s"}, ` +
        `but got ${args.length}`,
    );
  }
}
