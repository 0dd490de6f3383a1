// The types that an App adds to those of JSON.

import * as argument from "../argument";

/** Converts the values of one type to JSON data and back. */
export interface TypeConversion<Value = unknown> {
  /** Whether `value` has this type. It is asked only about values that JSON cannot represent. */
  matches(value: unknown): boolean;
  /** Returns JSON data, which may itself contain added types. */
  encode(value: Value): unknown;
  /** Rebuilds the value from the result of `encode`. */
  decode(data: unknown): Value;
}

/** The types that an App adds to those of JSON, by the name that is stored with each value. */
export type Serializer = Readonly<Record<string, TypeConversion>>;

/** @internal */
export type Conversions = ReadonlyMap<string, TypeConversion>;

/** @internal Validates the `serializer` option. */
export function toConversions(subject: string, serializer: Serializer = {}): Conversions {
  if (typeof serializer !== "object" || serializer === null) {
    throw argument.invalid(`${subject} must be an object that maps names to types`);
  }
  const conversions = new Map(Object.entries(serializer));
  for (const [name, conversion] of conversions) {
    for (const method of ["matches", "encode", "decode"] as const) {
      argument.listener(`${subject}.${name}.${method}`, conversion?.[method] ?? null);
    }
  }
  return conversions;
}
