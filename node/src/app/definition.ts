// A task that has a handler in this program.

import * as argument from "../argument";
import type { Connection } from "./connection";
import { maxArguments } from "./parameters";
import { type Predicate, toPredicate } from "./retry-on";
import type { Conversions } from "./serializer";
import type { Route } from "./task";

export type Handler = (...args: unknown[]) => unknown;

/** The options that only apply where a task's handler runs. */
export type Traits = Pick<Definition, "isExclusive" | "submitsOnce" | "retryOn">;

/** The names of the options that `toTraits` checks. */
export const TRAIT_NAMES = { exclusive: 1, submitOnce: 1, retryOn: 1 };

/** Checks the options that only apply where a task's handler runs. */
export function toTraits(
  subject: string,
  given: { readonly [Name in keyof typeof TRAIT_NAMES]?: unknown },
): Traits {
  const { exclusive = false, submitOnce = false, retryOn } = given;
  return {
    isExclusive: argument.bool(`${subject}.exclusive`, exclusive),
    submitsOnce: argument.bool(`${subject}.submitOnce`, submitOnce),
    retryOn: toPredicate(`${subject}.retryOn`, retryOn),
  };
}

export class Definition {
  readonly name: string;
  /** The words that name the task in an error message. */
  readonly subject: string;
  /** The current name of the task, if `name` is a former one. */
  readonly aliasOf: string | undefined;
  readonly handler: Handler;
  /** Whether a child of `pinfold work` runs no other task at the same time. */
  readonly isExclusive: boolean;
  /** Whether each attempt finds the jobs that an earlier one has submitted. */
  readonly submitsOnce: boolean;
  /** Returns whether an error leads to another attempt. Without it, every error does. */
  readonly retryOn: Predicate | undefined;
  readonly conversions: Conversions;
  readonly connection: Connection;
  readonly #maxArguments: number;

  constructor(
    name: string,
    handler: Handler,
    { isExclusive, submitsOnce, retryOn }: Traits,
    { conversions, connection, names }: Route,
  ) {
    this.name = name;
    this.subject = `task ${JSON.stringify(name)}`;
    this.aliasOf = name === names[0] ? undefined : names[0];
    this.handler = handler;
    this.isExclusive = isExclusive;
    this.submitsOnce = submitsOnce;
    this.retryOn = retryOn;
    this.conversions = conversions;
    this.connection = connection;
    this.#maxArguments = maxArguments(handler);
  }

  /** A text that changes with the arguments that the handler accepts, as far as those are known. */
  get shape(): string {
    return JSON.stringify([String(this.#maxArguments), ...[...this.conversions.keys()].sort()]);
  }

  /** Returns the arguments for a job of `onFailure`, whose handler may ignore the failure. */
  failureArguments(failure: object): unknown[] {
    return this.#maxArguments > 0 ? [failure] : [];
  }

  /**
   * Rejects arguments that the handler would ignore. Missing arguments cannot be detected, because
   * an optional parameter looks like any other at run time.
   */
  checkCount(args: readonly unknown[]): void {
    const max = this.#maxArguments;
    if (args.every((value, index) => index < max || value === undefined)) return;
    throw argument.invalid(
      `${this.subject} takes ${max} argument${max === 1 ? "" : "s"}, but got ${args.length}`,
    );
  }
}
