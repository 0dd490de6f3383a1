// What the public methods accept, checked before anything crosses into the native module: a wrong
// type becomes a PinfoldError (INVALID_ARGUMENT) and is never coerced or truncated.

import { types } from "node:util";
import { PinfoldError } from "./error";
import type { NativeAcl } from "./native";
import type { Acl } from "./vocabulary";

/** What is stored can be given as text, which is stored as UTF-8, or as bytes. */
export type DataLike = string | Uint8Array;

const INT32_MIN = -0x8000_0000;
const INT32_MAX = 0x7fff_ffff;
const UINT32_MAX = 0xffff_ffff;
const SAFE = Number.MAX_SAFE_INTEGER;

/** @internal */
export function invalid(message: string, options?: ErrorOptions): PinfoldError {
  return new PinfoldError("INVALID_ARGUMENT", message, {}, options);
}

/** @internal What a call rejects with whose time limit has passed. */
export function late(message: string): PinfoldError {
  return new PinfoldError("TIMEOUT", message);
}

function describe(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  return Array.isArray(value) ? "an array" : `a value of type ${typeof value}`;
}

/** @internal A string that survives the way to UTF-8: a lone surrogate would be replaced. */
export function text(name: string, value: unknown): string {
  if (typeof value !== "string") {
    throw invalid(`${name} must be a string, not ${describe(value)}`);
  }
  if (!value.isWellFormed()) {
    throw invalid(`${name} is not well-formed Unicode: it holds a lone surrogate`);
  }
  return value;
}

/** @internal What something that was thrown says, whatever it is. */
export function reason(thrown: unknown): string {
  try {
    // Only the meaning counts: what is not well-formed is replaced.
    return String(thrown instanceof Error ? thrown.message : thrown).toWellFormed();
  } catch {
    return "what was thrown cannot be shown";
  }
}

/** @internal Data of a znode. */
export function data(name: string, value: unknown): Buffer | null {
  return value === null ? null : bytes(name, value);
}

/**
 * @internal Bytes that cannot be null. Also not left out: what may be has a default where it is
 * taken, so that a misspelled name or a missing value overwrites nothing.
 */
export function bytes(name: string, value: unknown): Buffer {
  if (typeof value === "string") return Buffer.from(text(name, value), "utf8");
  if (Buffer.isBuffer(value)) return value;
  // `instanceof` would reject an array from another vm context.
  if (types.isUint8Array(value)) {
    return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  }
  const how = value instanceof Object ? "; JSON.stringify makes a string of it" : "";
  throw invalid(`${name} must be a string or a Uint8Array, not ${describe(value)}${how}`);
}

/** @internal A signed 32-bit number; a BigInt is refused rather than narrowed. */
export function int32(name: string, value: unknown): number {
  return integer(name, value, INT32_MIN, INT32_MAX);
}

/** @internal An unsigned 32-bit number. */
export function uint32(name: string, value: unknown): number {
  return integer(name, value, 0, UINT32_MAX);
}

/** @internal A signed 64-bit number: a BigInt, or a number that is exact. */
export function int64(name: string, value: unknown): bigint {
  const whole = typeof value === "bigint" ? value : BigInt(integer(name, value, -SAFE, SAFE));
  if (BigInt.asIntN(64, whole) === whole) return whole;
  throw invalid(`${name} must be from -2^63 to 2^63 - 1, not ${whole}`);
}

/** @internal A time to live; the native module knows its range. */
export function ttl(name: string, value: unknown): number {
  return integer(name, value, -SAFE, SAFE);
}

function integer(name: string, value: unknown, min: number, max: number): number {
  if (typeof value !== "number") {
    throw invalid(`${name} must be a number, not ${describe(value)}`);
  }
  if (!Number.isInteger(value) || value < min || value > max) {
    throw invalid(`${name} must be an integer from ${min} to ${max}, not ${value}`);
  }
  return value;
}

/** @internal The number of an enumeration's value. */
export function member(name: string, value: unknown, values: Record<string, number>): number {
  if (typeof value === "string" && Object.hasOwn(values, value)) return values[value] as number;
  const shown = typeof value === "string" ? JSON.stringify(value) : describe(value);
  throw invalid(`${name} must be one of ${Object.keys(values).join(", ")}, not ${shown}`);
}

/** @internal One of an enumeration, or undefined; the native module knows which there are. */
export function choice<T extends string>(name: string, value: T | undefined): T | undefined {
  return value === undefined ? value : (text(name, value) as T);
}

/** @internal true or false. */
export function bool(name: string, value: unknown): boolean {
  if (typeof value === "boolean") return value;
  throw invalid(`${name} must be a boolean, not ${describe(value)}`);
}

/** @internal A function, or undefined where it may be left out. */
export function listener<F>(name: string, value: F | undefined): F | undefined {
  return value === undefined ? value : callback(name, value);
}

/** @internal A function that is required. */
export function callback<F>(name: string, value: F | undefined): F {
  if (typeof value === "function") return value;
  throw invalid(`${name} must be a function, not ${describe(value)}`);
}

/** @internal The names of an options object: each is a key, whatever its value. */
export type Names<T> = { readonly [Name in keyof T]-?: unknown };

/** What options are called elsewhere, and what to write here, the option's name first. */
const ELSEWHERE = new Map([
  ["attempts", "maxAttempts"],
  ["concurrency", "capacity"],
  ["count", "limit"],
  ["ephemeral", 'mode: "ephemeral"'],
  ["flags", "mode"],
  ["port", 'listen: "127.0.0.1:PORT"'],
  ["sequential", 'mode: "persistent_sequential"'],
  ["timeout", "signal: AbortSignal.timeout(MILLISECONDS)"],
  ["timeoutMs", "signal: AbortSignal.timeout(MILLISECONDS)"],
  ["type", "op"],
  ["value", "data"],
]);

/** @internal An options object, or undefined. An option that has no such name is refused. */
export function options<T extends object>(
  name: string,
  value: T | undefined,
  names: Names<T>,
): Partial<T> {
  const given = object(name, value);
  for (const [option, value] of Object.entries(given)) {
    // One that is undefined is not given.
    if (value === undefined || Object.hasOwn(names, option)) continue;
    throw misnamed(name, option, Object.keys(names));
  }
  return given;
}

/** @internal An object, or undefined; its keys may be any. */
export function object<T extends object>(name: string, value: T | undefined): Partial<T> {
  if (value === undefined) return {};
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw invalid(`${name} must be an object, not ${describe(value)}`);
  }
  return value;
}

function misnamed(name: string, option: string, names: readonly string[]): PinfoldError {
  const part = option.toLowerCase();
  const longer = names.filter((known) => part.length > 2 && known.toLowerCase().includes(part));
  const here = ELSEWHERE.get(option) ?? "";
  const other = names.includes(here.split(":")[0] ?? "") ? here : "";
  const meant = longer.join(" or ") || other;
  const question = meant && ` Is it ${meant}?`;
  return invalid(`${name} has no ${option}.${question} There are: ${names.join(", ")}`);
}

/** @internal A signal, or undefined. */
export function signal(name: string, value: unknown): AbortSignal | undefined {
  // As Node does it: a test environment may have a class of its own.
  if (value === undefined) return value;
  if (typeof value === "object" && value !== null && "aborted" in value) {
    return value as AbortSignal;
  }
  throw invalid(`${name} must be an AbortSignal, not ${describe(value)}`);
}

/** @internal For a constructor that only the package can use: `method` is what makes one. */
export function internal(isOwn: boolean, { name }: { name: string }, method: string): void {
  if (!isOwn) throw invalid(`call ${name}.${method} instead of new ${name}(...)`);
}

/** @internal A list. */
export function list(name: string, value: unknown): readonly unknown[] {
  if (!Array.isArray(value)) throw invalid(`${name} must be an array, not ${describe(value)}`);
  return value;
}

/** @internal A list of texts; left out means empty. */
export function texts(name: string, value: unknown): string[] {
  return value === undefined ? [] : list(name, value).map((one, at) => text(`${name}[${at}]`, one));
}

/** @internal A list of bytes. */
export function payloads(name: string, value: unknown): Buffer[] {
  return list(name, value).map((one, at) => bytes(`${name}[${at}]`, one));
}

/** @internal A finite number. */
export function real(name: string, value: unknown): number {
  if (typeof value === "number" && Number.isFinite(value)) return value;
  throw invalid(`${name} must be a finite number, not ${describe(value)}`);
}

/** @internal A value as JSON, in UTF-8. */
export function json(name: string, value: unknown): Buffer {
  let written: string | undefined;
  try {
    written = JSON.stringify(value);
  } catch (cause) {
    throw invalid(`${name} has no form in JSON: ${reason(cause)}`, { cause });
  }
  if (written === undefined) throw invalid(`${name} has no form in JSON: ${describe(value)}`);
  return Buffer.from(written);
}

const ACL: Names<Acl> = { perms: 1, scheme: 1, id: 1 };

/** @internal An access control list, as the native module takes it. */
export function acl(name: string, value: readonly Acl[]): NativeAcl[] {
  return list(name, value).map((entry, index) => {
    const at = `${name}[${index}]`;
    const { perms, scheme, id } = options(at, entry as Acl, ACL);
    return [int32(`${at}.perms`, perms), text(`${at}.scheme`, scheme), text(`${at}.id`, id)];
  });
}

function credentials(name: string, value: unknown): [string, Buffer][] {
  return list(name, value).map((pair, index) => {
    const at = `${name}[${index}]`;
    const [scheme, secret] = list(at, pair);
    return [text(`${at} scheme`, scheme), bytes(`${at} secret`, secret)];
  });
}

/** @internal Returns the entries of a plain object whose values are strings. */
export function properties(name: string, value: unknown): [string, string][] {
  const given = object(name, value as object);
  // `Object.entries` would silently drop the entries of a Map or of Headers.
  if (Symbol.iterator in given) throw invalid(`${name} must be a plain object, not a collection`);
  return Object.entries(given).map(([key, entry]) => [
    text(`a name in ${name}`, key),
    text(`${name}[${JSON.stringify(key)}]`, entry),
  ]);
}

/** The function that checks and converts each type of the API table. */
const CHECKS = {
  AclList: (name: string, value: unknown) => acl(name, value as Acl[]),
  AuthList: credentials,
  Bool: bool,
  F64: real,
  I32: int32,
  I64: int64,
  Properties: properties,
  Text: text,
  TextList: texts,
  U32: uint32,
};

/** @internal The type of an option: a name from the API table, or an enumeration's values. */
export interface OptionType {
  readonly kind: keyof typeof CHECKS | Record<string, number>;
  readonly isNullable: boolean;
}

/** @internal Checks the options that `types` lists, and returns their values in that order. */
export function inOrder(
  prefix: string,
  given: object,
  types: Record<string, OptionType>,
): unknown[] {
  return Object.entries(types).map(([name, { kind, isNullable }]) => {
    const value = (given as Record<string, unknown>)[name];
    if (value === undefined || (value === null && isNullable)) return value;
    if (typeof kind === "string") return CHECKS[kind](prefix + name, value);
    member(prefix + name, value, kind);
    return value;
  });
}
