// Runs a statement on one of the application's database clients.

import * as argument from "../../argument";
import type { NativeStatement } from "../../native";

/** A client of node-postgres, or any object whose `query` method runs SQL with parameters. */
export interface QueryClient {
  /** Returns the selected rows, or an object with them in `rows`, or a promise of either. */
  // biome-ignore lint/suspicious/noExplicitAny: each driver has its own type for the parameters.
  query(sql: string, parameters: any[]): unknown;
}

/** A database of better-sqlite3, which runs each statement before the call returns. */
export interface SynchronousClient {
  readonly inTransaction: boolean;
  prepare(sql: string): {
    readonly reader: boolean;
    all(...parameters: unknown[]): unknown[];
    run(...parameters: unknown[]): unknown;
  };
}

/** A connection to PostgreSQL or SQLite, or a pool of connections. */
export type SqlClient = QueryClient | SynchronousClient;

/** The kind of a database. */
export type SqlDialect = "postgresql" | "sqlite";

/** @internal Returns `client`, or throws if it cannot run statements. */
export function checkClient(name: string, client: SqlClient): SqlClient {
  if (hasMethod(client, "query") || isSynchronous(client)) return client;
  throw argument.invalid(
    `${name} must be a database client with a query(sql, parameters) method, or a database of ` +
      "better-sqlite3",
  );
}

/** @internal */
export function hasMethod(value: unknown, name: string): boolean {
  return typeof Object(value)[name] === "function";
}

function isSynchronous(client: unknown): client is SynchronousClient {
  return hasMethod(client, "prepare") && typeof Object(client).inTransaction === "boolean";
}

/** @internal Returns whether `client` is in a transaction that may not wait for a promise. */
export function isInSynchronousTransaction(client: unknown): boolean {
  return isSynchronous(client) && client.inTransaction;
}

/** @internal Returns the dialect of a known driver. */
export function dialectOf(client: unknown): SqlDialect | undefined {
  if (isSynchronous(client)) return "sqlite";
  // A client of node-postgres has this method.
  return hasMethod(client, "escapeLiteral") || isPool(client) ? "postgresql" : undefined;
}

/** @internal Returns whether `client` is a pool of node-postgres. */
export function isPool(client: unknown): boolean {
  return "idleCount" in Object(client);
}

/** @internal Makes a pool of node-postgres discard a connection that takes longer than `ms`. */
export function withTimeout(client: SqlClient, ms: number): SqlClient {
  if (!isPool(client)) return client;
  return { query: (text, values) => Object(client).query({ text, query_timeout: ms }, values) };
}

/** @internal Asks the database for its kind, in a way that aborts no transaction. */
export async function probeDialect(client: SqlClient): Promise<SqlDialect> {
  try {
    await execute(client, { sql: "SELECT version()", parameters: [] });
    return "postgresql";
  } catch (error) {
    if (argument.reason(error).includes("no such function")) return "sqlite";
    throw error;
  }
}

/** @internal Starts a statement, and returns the driver's result. */
export function execute(client: SqlClient, { sql, parameters }: NativeStatement): unknown {
  if (!isSynchronous(client)) return client.query(sql, parameters);
  const statement = client.prepare(sql);
  return statement.reader ? statement.all(...parameters) : statement.run(...parameters);
}

/** @internal Converts the result of a statement to the answer that the core reads. */
export function toAnswer(result: unknown): string {
  const rows: unknown = Array.isArray(result) ? result : Object(result).rows;
  const values = Array.isArray(rows) ? rows.map((row) => Object.values(row)) : [];
  return JSON.stringify({ rows: values }, (_, it) => (typeof it === "bigint" ? `${it}` : it));
}
