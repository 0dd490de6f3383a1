// JSON serialization of records. JSON numbers cannot represent every 64-bit integer.

/** The names of the 64-bit fields that hold identifiers. These fields must not lose precision. */
type Id = "czxid" | "mzxid" | "pzxid" | "zxid" | "ephemeralOwner" | "token";

const IDS: ReadonlySet<string> = new Set<Id>([
  "czxid",
  "mzxid",
  "pzxid",
  "zxid",
  "ephemeralOwner",
  "token",
]);

/**
 * The shape of a record after `JSON.stringify`. A 64-bit identifier, such as a zxid, session ID or
 * fencing token, becomes a decimal string. Other 64-bit values, such as times and counts, become
 * numbers.
 */
export type Json<T> = {
  readonly [Name in keyof T as T[Name] extends Date | null | Method
    ? never
    : Name]: T[Name] extends bigint ? (Name extends Id ? string : number) : T[Name];
};

type Method = (...args: never[]) => unknown;

/** @internal Returns a copy of `record` in which each `bigint` is a string or a number. */
export function json<T extends object>(record: T): Json<T> {
  const fields = Object.entries(record).map(([name, value]) => {
    if (typeof value !== "bigint") return [name, value];
    return [name, IDS.has(name) ? value.toString() : Number(value)];
  });
  return Object.fromEntries(fields) as Json<T>;
}

const TO_JSON: PropertyDescriptor = {
  configurable: true,
  writable: true,
  value(this: object) {
    return json(this);
  },
};

/**
 * @internal Adds a `toJSON` method to `record`. The method is not enumerable. As a result, a deep
 * comparison still treats the record as equal to a plain object with the same fields.
 */
export function jsonable<T extends object>(record: T): T & { toJSON(): Json<T> } {
  return Object.defineProperty(record, "toJSON", TO_JSON) as T & { toJSON(): Json<T> };
}
