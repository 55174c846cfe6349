// The binding `env.DB`: the namespace's database with the API of Cloudflare D1, including the wording of its errors.
import { system } from "orama:native";
import { bytesOf, isBinary } from "./bytes.js";
import {
  READ,
  READ_ALONE,
  STATEMENTS,
  WRITE,
  joined,
  queueLeading,
  resolved,
  sendSql,
  startLeading,
} from "./sql-queue.js";
import { bindingHasTransaction, sendOnBinding } from "./sql-transactions.js";

const { toObject, toObjects } = system;

/** SQL that is certainly read-only. Anything else is queued as a possible write. */
const SINGLE_SELECT = /^\s*select\b[^;]*(;\s*)?$/i;
const TRANSACTION_CONTROL =
  /^(?:\s|--[^\n]*\n|\/\*(?:[^*]|\*(?!\/))*\*\/)*(begin|commit|end|rollback|savepoint|release)\b/i;
const SCHEMA_CHANGE = /^\s*(create|alter|drop)\b/i;
/** Limits of the SQL text cache: the number of entries, and the length of each. */
const [TEXTS_MAX, TEXT_MAX_LENGTH] = [100, 2000];
/** The names that D1 appends to a message. */
const SQLITE_CODES = {
  CONSTRAINT_VIOLATION: "SQLITE_CONSTRAINT",
  INVALID_ARGUMENT: "SQLITE_ERROR",
  PAYLOAD_TOO_LARGE: "SQLITE_TOOBIG",
  STORAGE_QUOTA_EXCEEDED: "SQLITE_FULL",
};

const d1Error = (prefix, message, cause = message) => new Error(`${prefix}: ${message}`, { cause: new Error(cause) });

/** @param {{ error: string, code: string }} failure */
function messageOf({ error, code }) {
  if (/^the statement has \w+ parameters?, /.test(error)) return "Wrong number of parameter bindings for SQL query.";
  if (error === "sql: there is no statement in it") return "No SQL statements detected.";
  const message = error.replace(/use db_transaction$/, "use batch()");
  if (!(code in SQLITE_CODES)) return message;
  if (error === "datatype mismatch") return `${message}: SQLITE_MISMATCH`;
  const extended = code === "CONSTRAINT_VIOLATION" ? ` (extended: SQLITE_CONSTRAINT_${constraintOf(error)})` : "";
  return `${message}: ${SQLITE_CODES[code]}${extended}`;
}

/** @param {string} error An unrecognized message is assumed to come from a trigger's RAISE. */
function constraintOf(error) {
  if (/^cannot store \w+ value in /.test(error)) return "DATATYPE";
  if (error === "constraint failed") return "PRIMARYKEY";
  return /^(UNIQUE|NOT NULL|CHECK|FOREIGN KEY) constraint failed/.exec(error)?.[1].replace(" ", "") ?? "TRIGGER";
}

const isByte = (item) => typeof item === "number" && item >= 0 && item < 256;

/** Serializes a bound value as JSON. */
function argument(value) {
  if (Number.isSafeInteger(value)) return `${value}`;
  if (typeof value === "string") return JSON.stringify(value.toWellFormed());
  if (typeof value === "number") {
    if (!Number.isFinite(value)) return "null";
    // The decimal form of a larger number is not exact, and may not fit into an INTEGER.
    return Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toExponential() : `${value}`;
  }
  if (typeof value === "boolean" || value === null) return `${value}`;
  if (Array.isArray(value) && value.every(isByte)) value = Uint8Array.from(value);
  if (isBinary(value)) return `{"blob":"${bytesOf(value).toBase64()}"}`;
  throw d1Error("D1_TYPE_ERROR", `Type '${typeof value}' not supported for value '${String(value)}'`);
}

/** Replaces each `{ blob }` with an array of bytes, which is what D1 returns. */
function decodeBlobs(rows) {
  for (const row of rows)
    for (let at = 0; at < row.length; at++)
      if (typeof row[at] === "object" && row[at]) row[at] = system.toNumbers(Uint8Array.fromBase64(row[at].blob));
}

/**
 * A cache: analyzing SQL costs as much as a point read.
 * @type {Map<string, { start: string, onlyReads: boolean, control: string | undefined }>}
 */
const texts = new Map();

/** @param {D1PreparedStatement} prepared */
function textOf(prepared) {
  const sql = `${prepared.statement}`;
  let text = texts.get(sql);
  if (text) return text;
  const start = `{"sql":${JSON.stringify(sql.toWellFormed())},"args":[`;
  const onlyReads = SINGLE_SELECT.test(sql);
  text = { start, onlyReads, control: onlyReads ? undefined : TRANSACTION_CONTROL.exec(sql)?.[1].toLowerCase() };
  if (texts.size === TEXTS_MAX) texts.clear();
  if (sql.length <= TEXT_MAX_LENGTH) texts.set(sql, text);
  return text;
}

/** @type {(prepared: D1PreparedStatement, text: { start: string }) => string} The JSON that the host reads. */
let operationOf;

/**
 * Runs statements as one transaction, or on one snapshot if none of them writes.
 * @param {D1PreparedStatement[]} statements
 */
function send(statements) {
  if (statements.length === 0) throw d1Error("D1_ERROR", "No SQL statements detected.");
  let access = statements.length === 1 ? READ : READ_ALONE;
  /** @type {string | undefined} */
  let control;
  const ops = joined(statements, (prepared) => {
    const text = textOf(prepared);
    control ??= text.control;
    if (!text.onlyReads) access = WRITE;
    return operationOf(prepared, text);
  });
  return control || bindingHasTransaction() ? sendOnBinding(ops, control) : sendSql(STATEMENTS, ops, access);
}

/** @typedef {(message: string, index: number) => Error} ErrorOf */

/** @type {ErrorOf} */
const queryError = (message) => d1Error("D1_ERROR", message);

/** Returns the result of one statement, or throws the error of that statement or of the whole request. */
function resultAt(envelope, index, errorOf = queryError) {
  if (envelope.error) throw errorOf(messageOf(envelope), envelope.failed_index ?? 0);
  const result = envelope.results[index];
  if (result.error) throw errorOf(messageOf(result), index);
  if (result.rows_cut) throw d1Error("D1_ERROR", "the statement has run, but its rows do not fit into memory");
  result.columns ??= [];
  result.rows ??= [];
  if (result.blobs) decodeBlobs(result.rows);
  return result;
}

/**
 * @param {D1PreparedStatement} prepared
 * @returns {import("orama").D1Result<any>}
 */
function withMeta(prepared, { columns, rows, rows_affected: changes = 0, last_insert_id = 0 }, duration) {
  if (rows.length > 0) toObjects(columns, rows);
  const meta = {
    served_by: "orama",
    duration,
    changes,
    last_row_id: last_insert_id,
    changed_db: changes > 0 || (!textOf(prepared).onlyReads && SCHEMA_CHANGE.test(prepared.statement)),
    size_after: 0,
    rows_read: rows.length,
    rows_written: changes,
  };
  return { success: true, meta, results: rows };
}

/**
 * @param {D1PreparedStatement[]} statements
 * @param {ErrorOf} [errorOf]
 */
async function execute(statements, errorOf) {
  const startedAt = system.now();
  const envelope = await send(statements);
  const duration = (system.now() - startedAt) / statements.length;
  return statements.map((prepared, index) => withMeta(prepared, resultAt(envelope, index, errorOf), duration));
}

/**
 * Runs one statement. This is the hot path of most functions, so it is a single async function.
 * @param {D1PreparedStatement} prepared
 * @param {(result: any, option: any, prepared: D1PreparedStatement) => any} convert
 */
async function executeOne(prepared, convert, option) {
  const text = textOf(prepared);
  const ops = operationOf(prepared, text);
  if (text.control || bindingHasTransaction())
    return convert(resultAt(await sendOnBinding(ops, text.control), 0), option, prepared);
  const leading = text.onlyReads && queueLeading(STATEMENTS, ops);
  let envelope = await (leading ? resolved : sendSql(STATEMENTS, ops, text.onlyReads ? READ : WRITE));
  if (leading) envelope = startLeading(leading);
  if (envelope.then) envelope = await envelope;
  return convert(resultAt(envelope, 0), option, prepared);
}

function toFirst({ columns, rows }, column) {
  if (rows.length === 0) return null;
  if (column === undefined) return toObject(columns, rows[0]);
  const at = columns.lastIndexOf(column);
  if (at < 0) throw d1Error("D1_COLUMN_NOTFOUND", `Column not found (${column})`, "Column not found");
  return rows[0][at];
}

const toAll = (result, startedAt, prepared) => withMeta(prepared, result, system.now() - startedAt);
const toRaw = ({ columns, rows }, options) => (options?.columnNames ? [columns].concat(rows) : rows);

class D1PreparedStatement {
  #args;

  /** @param {unknown[]} params */
  constructor(statement, params = []) {
    this.statement = statement;
    this.params = params;
    this.#args = params.length === 0 ? "" : joined(params, argument);
  }

  static {
    operationOf = (prepared, text) => `${text.start}${prepared.#args}]}`;
  }

  bind(...values) {
    return new D1PreparedStatement(this.statement, values);
  }

  /** @returns {Promise<any>} */
  first(column) {
    return executeOne(this, toFirst, column);
  }

  all() {
    return executeOne(this, toAll, system.now());
  }

  run() {
    return this.all();
  }

  /** @returns {Promise<any>} */
  raw(options) {
    return executeOne(this, toRaw, options);
  }
}

/** The JSON of a prepared statement, as the host reads it. Undefined for any other value. @param {unknown} value */
export function preparedOperation(value) {
  if (value instanceof D1PreparedStatement) return operationOf(value, textOf(value));
}

const prepare = (query) => new D1PreparedStatement(query);
const batch = async (statements) => execute([...statements]);

/** @type {import("orama").D1Database} */
export const d1 = {
  prepare,
  batch,

  /** As in D1, a line break ends a statement. */
  async exec(query) {
    const lines = query.trim().split("\n");
    const numbers = lines.flatMap((line, number) => (/^\s*(--|$)/.test(line) ? [] : [number]));
    const results = await execute(
      numbers.map((number) => prepare(lines[number])),
      (message, at) => d1Error("D1_EXEC_ERROR", `Error in line ${numbers[at] + 1}: ${lines[numbers[at]]}: ${message}`),
    );
    return { count: results.length, duration: results.reduce((sum, { meta }) => sum + meta.duration, 0) };
  },

  // Every read is linearizable, which satisfies any constraint or bookmark.
  withSession: () => ({ prepare, batch, getBookmark: () => null }),
};
