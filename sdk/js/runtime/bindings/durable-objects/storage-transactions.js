// Nested transactions over all of an object's storage. The host rolls back keys and the alarm, and SQLite its pages.
import { host, sqlite } from "orama:native";
import { BEGIN_DELETING, END_DELETING, atTurnEnd } from "./turn.js";

/** The operations of `durable_transaction`. */
const [BEGIN_SYNC, BEGIN_ASYNC, COMMIT, ROLL_BACK] = [0, 1, 2, 3];

export class Transactions {
  /** How many are open. */
  depth = 0;
  /** How many of them SQLite has begun. It joins on first use, so that an object without SQL never opens it. */
  #sqlDepth = 0;
  /** Whether SQLite's open transaction has a write that is no deletion. */
  #mayGrow = false;
  #isDeleting = false;
  /** Whether the outermost one is that of `spanTurn`. */
  #spansTurn = false;
  /** Whether this turn has set `defer_foreign_keys` outside a transaction. */
  #defersKeys = false;
  #abort;

  /** @param {(error: unknown) => never} abort Resets the object, and discards its unconfirmed writes. */
  constructor(abort) {
    this.#abort = abort;
  }

  /** @param {"sync" | "async"} kind */
  begin(kind) {
    host.durable_transaction(kind === "sync" ? BEGIN_SYNC : BEGIN_ASYNC);
    this.depth++;
  }

  /** If this throws, for example for a deferred foreign key, the transaction has been rolled back. */
  commit() {
    if (this.#sqlDepth === this.depth) {
      try {
        sqlite.run(this.depth === 1 ? "COMMIT" : "RELEASE nested");
      } catch (error) {
        if (sqlite.isDamaged()) this.#abort(error);
        this.rollBack();
        throw error;
      }
      this.#sqlDepth--;
    }
    host.durable_transaction(COMMIT);
    this.depth--;
  }

  rollBack() {
    if (this.#sqlDepth === this.depth) {
      try {
        if (this.depth > 1) sqlite.run("ROLLBACK TO nested; RELEASE nested");
        // After most failures of a commit, SQLite has rolled back already.
        else if (sqlite.inTransaction()) sqlite.run("ROLLBACK");
      } catch (error) {
        this.#abort(error);
      }
      this.#sqlDepth--;
    }
    host.durable_transaction(ROLL_BACK);
    this.depth--;
  }

  /** Remembers `defer_foreign_keys` for the rest of the turn. SQLite forgets it after the next statement. */
  noteDeferral() {
    if (this.depth > (this.#spansTurn ? 1 : 0)) return;
    this.#defersKeys = Boolean(sqlite.run("PRAGMA defer_foreign_keys"));
    atTurnEnd.push(() => {
      this.#defersKeys = false;
      this.endSpan();
    });
  }

  /** Makes the rest of the turn one transaction, at whose end SQLite checks the deferred foreign keys. */
  #spanTurn() {
    if (!sqlite.run("PRAGMA foreign_keys")) return;
    if (this.depth === 0) {
      this.begin("sync");
      this.#spansTurn = true;
      this.prepareForSql();
    }
    if (!sqlite.run("PRAGMA defer_foreign_keys")) sqlite.run("PRAGMA defer_foreign_keys = ON");
  }

  /** Commits the transaction of `spanTurn`. Returns false unless that is the only open one. */
  endSpan() {
    if (!this.#spansTurn || this.depth > 1) return false;
    this.#spansTurn = false;
    try {
      this.commit();
    } catch (error) {
      const { message } = /** @type {Error} */ (error);
      const reason = message.includes("SQLITE_CONSTRAINT") ? "constraints were violated" : "its commit failed";
      this.#abort(new Error(`the Durable Object was reset and its turn rolled back, because ${reason}: ${message}`));
    }
    return true;
  }

  /** Ends the transaction of `spanTurn`, whose SQL no longer matters. Throws inside any other. */
  prepareForDeleteAll() {
    if (this.depth > (this.#spansTurn ? 1 : 0)) throw new Error("Cannot call deleteAll() within a transaction");
    if (!this.#spansTurn) return;
    sqlite.run("ROLLBACK");
    this.#sqlDepth = 0;
    this.#spansTurn = false;
    this.commit();
  }

  /** Runs the callback in a transaction, which is rolled back if it throws. */
  runSync(callback) {
    this.begin("sync");
    let result;
    try {
      result = callback();
    } catch (error) {
      this.rollBack();
      throw error;
    }
    this.commit();
    return result;
  }

  /** Opens the database, and makes it a part of the open transactions. */
  prepareForSql() {
    sqlite.open();
    if (this.#sqlDepth === 0) this.#mayGrow = false;
    for (; this.#sqlDepth < this.depth; this.#sqlDepth++) sqlite.run(this.#sqlDepth ? "SAVEPOINT nested" : "BEGIN");
  }

  /** A transaction that only deletes may use new pages in a full namespace. @param {boolean} [deletes] */
  prepareForWrite(deletes) {
    if (this.#defersKeys && !this.#spansTurn) this.#spanTurn();
    this.#mayGrow = !deletes || (this.#sqlDepth > 0 && this.#mayGrow);
    if (this.#isDeleting === !this.#mayGrow) return;
    this.#isDeleting = !this.#mayGrow;
    host.durable_transaction(this.#isDeleting ? BEGIN_DELETING : END_DELETING);
  }

  /**
   * Aborts the object after an error of SQL that a script must not catch and continue from: the database is damaged,
   * or SQLite has rolled back a transaction whose later statements would then commit on their own.
   */
  abortIfCritical(error) {
    if (sqlite.isDamaged() || (this.#sqlDepth > 0 && !sqlite.inTransaction())) this.#abort(error);
  }
}
