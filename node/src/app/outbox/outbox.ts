// The tables through which jobs commit together with the application's own rows.

import * as argument from "../../argument";
import { PinfoldError } from "../../error";
import { clearTimeout, setTimeout } from "../../host/timers";
import {
  type NativeError,
  type NativeOutboxTable,
  type NativeStatement,
  native,
} from "../../native";
import {
  checkClient,
  describeError,
  dialectOf,
  execute,
  hasMethod,
  isInPostgresTransaction,
  isInSqliteTransaction,
  isolated,
  isPool,
  probeDialect,
  type SqlClient,
  type SqlDialect,
  toAnswer,
} from "./driver";

/** Options for `App.outbox`. */
export interface OutboxOptions {
  /** The name of the table, or `schema.name`. Default: `pinfold_outbox`. */
  readonly table?: string | undefined;
  /**
   * The kind of database. Default: detected. For a driver other than node-postgres and
   * better-sqlite3, `Outbox.schema` assumes PostgreSQL until a statement has run.
   */
  readonly dialect?: SqlDialect | undefined;
}

/** The committed rows of an App in an outbox. */
export interface OutboxStats {
  /** The number of rows that wait to become jobs. */
  readonly rows: number;
  /** The number of rows that are kept with an error, because they can never be submitted. */
  readonly failed: number;
  /** The age of the oldest waiting row, or `null` if no row waits. */
  readonly oldestAgeMs: number | null;
}

/** A table that holds the jobs of `submitIn` until a worker has submitted them. */
export interface Outbox {
  /** The statement that creates the table unless it exists, for your own migration. */
  readonly schema: string;
  /** Creates the table unless it exists. Several processes may call this at the same time. */
  createTable(): Promise<void>;
  /** Counts the App's rows in the table. */
  stats(): Promise<OutboxStats>;
}

const DEFAULT_TABLE = "pinfold_outbox";
const PARAMSTYLES = { postgresql: "numeric_dollar", sqlite: "qmark" };
/** How often the relay checks whether the application's transaction on its connection has ended. */
const TRANSACTION_POLL_MS = 5;
/** How long after its time limit a statement is abandoned, if the database has not cancelled it. */
const CANCEL_MS = 1_000;

/** @internal A request of the core's relay. */
export interface Query {
  readonly request: string;
  /** The time after which the database must cancel the statement. */
  readonly limit_ms: number;
}

type Tables = Readonly<Record<SqlDialect, NativeOutboxTable>>;

/** @internal The outboxes of one App. They have the same table, each in its own database. */
export class Outboxes {
  readonly all: Database[] = [];
  readonly #root: string;
  readonly #maxRequest: number | undefined;

  constructor(root: string, maxRequest: number | undefined) {
    this.#root = root;
    this.#maxRequest = maxRequest;
  }

  add(client: SqlClient, options: OutboxOptions | undefined): Outbox {
    const given = argument.options("options", options, { table: 1, dialect: 1 });
    const { table = DEFAULT_TABLE, dialect = dialectOf(checkClient("database", client)) } = given;
    if (dialect !== undefined && !Object.hasOwn(PARAMSTYLES, dialect)) {
      throw argument.invalid(
        `options.dialect must be postgresql or sqlite, not ${String(dialect)}`,
      );
    }
    const tables = describeTables(this.#root, argument.text("options.table", table));
    const first = this.all[0]?.name;
    if (first !== undefined && first !== table) {
      throw argument.invalid(
        `the App already has the outbox ${JSON.stringify(first)}; further ones must have the ` +
          "same table, because submitIn cannot tell which database a client belongs to",
      );
    }
    const name = first === undefined ? table : `${table} (${this.all.length + 1})`;
    const database = new Database(name, checkClient("database", client), tables, dialect);
    this.all.push(database);
    return {
      get schema() {
        return tables[database.dialect ?? "postgresql"].schema();
      },
      createTable: async () => {
        const create = (): Promise<string> =>
          database.run((it) => ({ sql: it.schema(), parameters: [] }));
        // In PostgreSQL, all but one of several concurrent `CREATE TABLE IF NOT EXISTS` fail.
        await create().catch(create);
      },
      stats: async () => {
        const stats = tables.sqlite.stats(await database.run((it) => it.statsStatement()));
        return { rows: stats.rows, failed: stats.failed, oldestAgeMs: stats.oldestAgeMs ?? null };
      },
    };
  }

  /** Checks a call of `submitIn`, also in a test mode. */
  check(client: SqlClient): void {
    if (this.all.length === 0) {
      const message = `the App ${this.#root} has no outbox; call app.outbox(database) first`;
      throw new PinfoldError("INVALID_STATE", message);
    }
    if (isPool(client)) throw poolRefusal();
  }

  /**
   * Inserts a row after `check`, given the arguments of `task_submit`. With a
   * synchronous driver, this happens during the call, and an error is thrown.
   */
  insert(client: SqlClient, submission: unknown[]): unknown {
    const first = this.all[0] as Database;
    const insertIn = (dialect: SqlDialect): unknown => {
      const table = first.tables[dialect];
      const statement = unwrap(table.insert(submission, this.#maxRequest));
      if (dialect !== "postgresql" || !this.#mayBePool(client)) {
        return explained(table, () => execute(client, statement));
      }
      return explained(table, async () => {
        if (!(await isInPostgresTransaction(client, first.name))) throw poolRefusal();
        return execute(client, statement);
      });
    };
    const isUniform = this.all.every((it) => it.dialect === first.dialect);
    const dialect = dialectOf(client) ?? (isUniform ? first.dialect : undefined);
    if (dialect) return insertIn(dialect);
    return probeDialect(client).then((found) => {
      if (this.all.length === 1) first.dialect = found;
      return insertIn(found);
    });
  }

  /**
   * Returns whether `client` is an outbox's own database, from an unknown driver. That is usually a
   * pool, but a library such as typeorm-transactional makes it join the current transaction.
   */
  #mayBePool(client: SqlClient): boolean {
    return dialectOf(client) === undefined && this.all.some((it) => it.client === client);
  }
}

/** @internal The database of one outbox, as its relay reaches it. */
export class Database {
  /** The name of the outbox among those of its App. */
  readonly name: string;
  readonly tables: Tables;
  dialect: SqlDialect | undefined;
  readonly client: SqlClient;
  #isRelayed = false;

  constructor(name: string, client: SqlClient, tables: Tables, dialect: SqlDialect | undefined) {
    this.name = name;
    this.tables = tables;
    this.dialect = dialect;
    this.client = client;
  }

  /** Runs a statement, and resolves to its answer. */
  async run(
    statement: (table: NativeOutboxTable) => NativeStatement,
    client: SqlClient = this.client,
  ): Promise<string> {
    this.dialect ??= await probeDialect(this.client);
    const table = this.tables[this.dialect];
    const prepared = statement(table);
    return toAnswer(prepared, await explained(table, () => execute(client, prepared)));
  }

  /** Answers a request of the relay. It never rejects. */
  async answer({ request, limit_ms: limitMs }: Query): Promise<string> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    try {
      this.#survivePoolErrors();
      await this.#waitForCommit();
      const abandoned = new Promise<never>((_, reject) => {
        const error = (): Error =>
          new Error(`the database has not answered within ${limitMs / 1000} seconds`);
        timer = setTimeout(() => reject(error()), limitMs + CANCEL_MS).unref();
      });
      const prelude = this.tables.postgresql.prelude(limitMs);
      const client = isolated(this.client, prelude, limitMs + CANCEL_MS);
      const answer = this.run((table) => unwrap(table.statement(request)), client);
      return await Promise.race([answer, abandoned]);
    } catch (error) {
      return JSON.stringify({ error: Buffer.from(argument.reason(error)).toString() });
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Waits while the application has a transaction on a shared connection to SQLite. A row that the
   * relay lists before such a wait and reads after it has therefore been committed.
   */
  async #waitForCommit(): Promise<void> {
    this.dialect ??= await probeDialect(this.client);
    while (this.dialect === "sqlite" && (await isInSqliteTransaction(this.client))) {
      await new Promise((resolve) => setTimeout(resolve, TRANSACTION_POLL_MS).unref());
    }
  }

  /**
   * A pool of node-postgres emits an error when the database drops an idle connection, and the
   * relay always leaves one. Without a listener, a restart of the database would end the process.
   */
  #survivePoolErrors(): void {
    if (this.#isRelayed) return;
    this.#isRelayed = true;
    if (hasMethod(this.client, "on")) Object(this.client).on("error", () => {});
  }
}

function describeTables(root: string, name: string): Tables {
  const describe = (dialect: SqlDialect): NativeOutboxTable =>
    new native.NativeOutboxTable(root, name, dialect, PARAMSTYLES[dialect]);
  try {
    return { postgresql: describe("postgresql"), sqlite: describe("sqlite") };
  } catch (error) {
    throw argument.invalid((error as Error).message);
  }
}

function poolRefusal(): Error {
  return argument.invalid(
    "submitIn cannot use a pool, because the job would commit even if your transaction rolls " +
      "back; pass the client that runs the transaction, such as that of pool.connect(), or use " +
      "submit outside a transaction",
  );
}

/** Calls `run`, and adds the remedy to the error for a missing table. */
function explained(table: NativeOutboxTable, run: () => unknown): unknown {
  const rethrow = (cause: unknown): never => {
    const message = table.explain(describeError(cause));
    throw message === null ? cause : new PinfoldError("INVALID_STATE", message, {}, { cause });
  };
  try {
    const result = run();
    return hasMethod(result, "then") ? Promise.resolve(result).catch(rethrow) : result;
  } catch (error) {
    return rethrow(error);
  }
}

function unwrap(reply: NativeStatement | NativeError): NativeStatement {
  if (Array.isArray(reply)) throw PinfoldError.fromNative(reply);
  return reply;
}
