// Keeps prepared statements, because preparing a simple one takes longer than running it.
import { sqlite } from "orama:native";
import { withoutLimitClause } from "./sql-limit.js";

/** @typedef {import("orama:native").Statement & { isWorthKeeping?: boolean, deletes?: boolean, sets?: string }} Statement */

const STATEMENTS_MAX = 100;
const SQL_MAX_LENGTH = 8192;
/** Most objects run these once, in their constructor. */
const RUNS_ONCE = /^\s*(?:create|alter|drop|pragma)\b/i;
const SETS_KEYS = /^pragma\b[^=(]*?((?:defer_)?foreign_keys)\W*[=(]/i;
const LEADING_COMMENTS = /^(?:\s+|--.*|\/\*[\s\S]*?\*\/)*/;
/** It includes the commands with which an FTS5 index deletes rows or frees their room. */
const DELETES =
  /^(?:delete\b|drop\b|with\b.*\)\s*delete\s+from\b|insert\s+into\s+"?(\w+)"?\s*\(\s*"?\1\b[^)]*\)\s*(?:values\s*\(|select)\s*'(?:delete|optimize|merge)\b)/is;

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

/** The text of the statement. @param {string} sql @param {Statement} statement */
const firstOf = (sql, { rest }) => sql.slice(0, sql.length - rest.length).replace(LEADING_COMMENTS, "");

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
    if (prepared.writes) prepared.deletes = DELETES.test(firstOf(sql, prepared));
    else prepared.sets = SETS_KEYS.exec(firstOf(sql, prepared))?.[1].toLowerCase();
    // SQLite applies these while it prepares them.
    if (prepared.sets) prepared.isWorthKeeping = false;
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
