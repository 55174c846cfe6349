// `storage.sql`: the object's own SQLite database, which runs in the engine.
import { sqlite } from "orama:native";
import { invalid } from "../../arguments.js";
import { bytesOf, isBinary, tag } from "../../bytes.js";
import { Statement } from "../../statement.js";
import { Cursor } from "./sql-cursor.js";
import { StatementCache } from "./sql-statements.js";

const PAGE_BYTES = 1024;

/** As in workerd, a value of another type is bound as its text: `true` becomes "true". */
function toParameter(value) {
  if (typeof value === "number" || typeof value === "string" || value === null || value === undefined) return value;
  if (typeof value === "bigint") throw new TypeError("Cannot convert a BigInt value to a number");
  if (value instanceof Statement) throw invalid("a result of `sql` cannot be bound");
  return isBinary(value) ? bytesOf(value) : `${value}`;
}

/** The database of an object, and its statements. */
export class Database {
  /** Replaced when the database is closed, by which a cursor knows that its statement is unusable. */
  statements = new StatementCache();
  transactions;

  /** @param {import("./storage-transactions.js").Transactions} transactions */
  constructor(transactions) {
    this.transactions = transactions;
  }

  /**
   * Runs all statements of the SQL, and returns a cursor for the last one.
   * @param {string} sql
   * @param {(string | number | Uint8Array | null | undefined)[]} parameters
   */
  execute(sql, parameters) {
    try {
      this.transactions.prepareForSql();
      let statement = this.#take(sql);
      while (statement.rest) {
        if (statement.parameters > 0)
          throw new Error(
            "When executing multiple SQL statements in a single call, only the last statement can have parameters.",
          );
        while (sqlite.step(statement) && statement.writes);
        sqlite.reset(statement);
        this.statements.keep(sql, statement);
        sql = statement.rest;
        statement = this.#take(sql);
      }
      if (statement.parameters !== parameters.length)
        throw new Error("Wrong number of parameter bindings for SQL query.");
      sqlite.bind(statement, parameters);
      return new Cursor(this, sql, statement);
    } catch (error) {
      this.transactions.abortIfCritical(error);
      throw error;
    }
  }

  /** @param {string} sql */
  #take(sql) {
    const statement = this.statements.take(sql);
    if (statement.writes) this.transactions.prepareForWrite(statement.deletes);
    else if (statement.sets === "defer_foreign_keys") this.transactions.noteDeferral();
    // SQLite ignores this one in a transaction, and a `DROP TABLE` would then cascade.
    else if (statement.sets === "foreign_keys" && this.transactions.endSpan()) return this.statements.take(sql);
    return statement;
  }

  size() {
    try {
      sqlite.open();
      return (sqlite.run("PRAGMA page_count") - sqlite.run("PRAGMA freelist_count")) * PAGE_BYTES;
    } catch (error) {
      this.transactions.abortIfCritical(error);
      throw error;
    }
  }

  /** Forgets the cached pages and schema. The next statement opens the database again. */
  close() {
    this.statements = new StatementCache();
    sqlite.close();
  }
}

export class SqlStorage {
  #database;

  /** @param {Database} database */
  constructor(database) {
    this.#database = database;
  }

  exec(query, ...bindings) {
    return this.#database.execute(`${query}`, bindings.map(toParameter));
  }

  get databaseSize() {
    return this.#database.size();
  }

  get Cursor() {
    return Cursor;
  }
}

tag(SqlStorage);
