// Gives the clients of four libraries the `query` method that an outbox needs.
import { CompiledQuery } from "kysely";

// [readme adapters
function adapter(isTransaction, query) {
  return (db, { isPool = false } = {}) => {
    if (!isPool && !isTransaction(db)) {
      throw new TypeError("expected a transaction; for app.outbox, pass { isPool: true }");
    }
    return { query: (sql, args) => query(db, sql, args) };
  };
}

export const fromPrisma = adapter(
  (db) => !db.$connect,
  (db, sql, args) => db.$queryRawUnsafe(sql, ...args),
);
export const fromKnex = adapter(
  (db) => db.isTransaction,
  (db, sql, args) => db.raw(sql.replace(/\$\d+/g, "?"), args),
);
export const fromKysely = adapter(
  (db) => db.isTransaction,
  (db, sql, args) => db.executeQuery(CompiledQuery.raw(sql, args)),
);
export const fromPostgres = adapter(
  (db) => "savepoint" in db,
  (db, sql, args) => db.unsafe(sql, args),
);
// readme]
