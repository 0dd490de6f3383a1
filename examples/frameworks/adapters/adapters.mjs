// Gives the clients of four libraries the `query` method that an outbox needs.
import { CompiledQuery } from "kysely";

// [readme adapters
export const fromPrisma = (db) => ({ query: (sql, args) => db.$queryRawUnsafe(sql, ...args) });
export const fromKnex = (db) => ({ query: (s, args) => db.raw(s.replace(/\$\d+/g, "?"), args) });
export const fromKysely = (db) => ({ query: (...a) => db.executeQuery(CompiledQuery.raw(...a)) });
export const fromPostgres = (db) => ({ query: (sql, args) => db.unsafe(sql, args) });
// readme]
