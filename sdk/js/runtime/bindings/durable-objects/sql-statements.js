// Keeps prepared statements, because preparing a simple one takes longer than running it.
import { sqlite } from "orama:native";
import { withoutLimitClause } from "./sql-limit.js";

/** @typedef {import("orama:native").Statement & { isWorthKeeping?: boolean }} Statement */

const STATEMENTS_MAX = 100;
const SQL_MAX_LENGTH = 8192;
/** Most objects run these once, in their constructor. */
const RUNS_ONCE = /^\s*(?:create|alter|drop|pragma)\b/i;

/**
 * @param {string} sql
 * @returns {Statement}
 */
function prepare(sql) {
  try {
    return sqlite.prepare(sql);
  } catch (error) {
    const isAtLimit = /^near "(?:order|limit)": syntax error/i.test(/** @type {Error} */ (error).message);
    const rewritten = isAtLimit && withoutLimitClause(sql);
    if (!rewritten) throw error;
    return sqlite.prepare(rewritten);
  }
}

export class StatementCache {
  /** @type {Map<string, Statement>} The statements that are not running, from the least recently used. */
  #idle = new Map();

  /**
   * The first statement of the SQL, for the caller alone. A cursor that is dropped before its end takes its statement
   * with it, which releases the tables.
   * @param {string} sql
   */
  take(sql) {
    const statement = this.#idle.get(sql);
    if (statement) {
      this.#idle.delete(sql);
      return statement;
    }
    const prepared = prepare(sql);
    prepared.isWorthKeeping = sql.length <= SQL_MAX_LENGTH && !RUNS_ONCE.test(sql);
    return prepared;
  }

  /**
   * @param {string} sql
   * @param {Statement} statement It must have been reset.
   */
  keep(sql, statement) {
    if (!statement.isWorthKeeping) return;
    this.#idle.set(sql, statement);
    if (this.#idle.size > STATEMENTS_MAX) this.#idle.delete(/** @type {string} */ (this.#idle.keys().next().value));
  }
}
