// The result of `sql.exec`.
import { sqlite, system } from "orama:native";
import { tag } from "../../bytes.js";

/** @typedef {import("orama:native").SqlValue[]} Row */

/** Iterates over a cursor. It has no `return`, so that the cursor can continue after a loop has left it. */
class RowIterator extends /** @type {abstract new () => object} */ (Iterator) {
  #nextRow;

  /** @param {() => unknown} nextRow */
  constructor(nextRow) {
    super();
    this.#nextRow = nextRow;
  }

  next() {
    const value = this.#nextRow();
    return { done: value === undefined, value };
  }
}

export class Cursor {
  #database;
  #cache;
  #sql;
  /** @type {import("orama:native").Statement | undefined} It is at the next row. Undefined once it has ended. */
  #statement;
  /** @type {Row[]} The remaining rows of a statement that writes, from the last. */
  #buffered = [];
  /** @type {string[]} */
  #columnNames = [];
  #rowsRead = 0;
  #rowsWritten = 0;

  /**
   * @param {import("./sql.js").Database} database
   * @param {string} sql
   * @param {import("orama:native").Statement} statement
   */
  constructor(database, sql, statement) {
    this.#database = database;
    this.#cache = database.statements;
    this.#sql = sql;
    this.#statement = statement;
    let hasRow = sqlite.step(statement);
    // The first step prepares the statement again if the schema has changed.
    this.#columnNames = sqlite.columnNames(statement);
    // A write commits only at its statement's end. Do not leave that to a script that may never read all of RETURNING.
    if (hasRow && statement.writes) {
      try {
        for (; hasRow; hasRow = sqlite.step(statement)) this.#buffered.push(sqlite.row(statement));
      } catch (error) {
        // If the rows do not fit into memory, the write still ends here.
        sqlite.reset(statement);
        throw error;
      }
      this.#buffered.reverse();
    }
    if (!hasRow) this.#end(statement);
  }

  /** @param {import("orama:native").Statement} statement */
  #end(statement) {
    this.#statement = undefined;
    this.#rowsRead = sqlite.rowsRead(statement);
    this.#rowsWritten = sqlite.rowsWritten(statement);
    sqlite.reset(statement);
    this.#cache.keep(this.#sql, statement);
  }

  /** Looks one row ahead, so that the statement ends with its last row. @returns {Row | undefined} */
  #nextRow() {
    const statement = this.#statement;
    if (!statement) return this.#buffered.pop();
    if (this.#cache !== this.#database.statements)
      throw new Error("query canceled because reset() was called on the database");
    const row = sqlite.row(statement);
    let hasRow = false;
    try {
      hasRow = sqlite.step(statement);
    } catch (error) {
      this.#database.transactions.abortIfCritical(error);
      throw error;
    } finally {
      if (!hasRow) this.#end(statement);
    }
    return row;
  }

  #nextObject() {
    const row = this.#nextRow();
    return row && system.toObject(this.#columnNames, row);
  }

  next() {
    const value = this.#nextObject();
    return value ? { done: false, value } : { done: true };
  }

  toArray() {
    const rows = [];
    for (let row = this.#nextObject(); row; row = this.#nextObject()) rows.push(row);
    return rows;
  }

  one() {
    const row = this.#nextObject();
    if (!row) throw new Error("Expected exactly one result from SQL query, but got no results.");
    if (!this.#statement && this.#buffered.length === 0) return row;
    if (this.#statement) this.#end(this.#statement);
    this.#buffered = [];
    throw new Error("Expected exactly one result from SQL query, but got multiple results.");
  }

  raw() {
    return new RowIterator(() => this.#nextRow());
  }

  [Symbol.iterator]() {
    return new RowIterator(() => this.#nextObject());
  }

  get columnNames() {
    return this.#columnNames;
  }

  get rowsRead() {
    return this.#statement ? sqlite.rowsRead(this.#statement) : this.#rowsRead;
  }

  get rowsWritten() {
    return this.#rowsWritten;
  }
}

tag(Cursor);
