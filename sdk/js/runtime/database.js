// The namespace's SQL database.
import { host } from "orama:native";
import { bytesOf, isBinary } from "./bytes.js";
import { isWorkers } from "./loop.js";
import { inObject } from "./operations.js";
import { OramaError, parsed, payload } from "./platform.js";
import { QUERIES, READ, READ_ALONE, TRANSACTION, WRITE, finishStatements, joined, sendSql } from "./sql-queue.js";

/** Builds a statement with bound arguments. In a tagged template, each `${…}` becomes an argument. */
export const sql = (text, ...args) => bound(text, args);

const bound = (text, args) => ({ sql: Array.isArray(text) ? text.join("?") : text, args });

const statementOf = (first, args) => (typeof first?.sql === "string" ? first : bound(first, args));

/** Serializes an argument as JSON. */
function argument(value, at) {
  if (Number.isFinite(value) || typeof value === "bigint") return `${value}`;
  if (value === undefined || typeof value === "function" || typeof value === "number" || typeof value === "symbol") {
    const found = typeof value === "function" ? "a function" : String(value);
    throw new OramaError(`args[${at}] is ${found}, which cannot be stored`, "INVALID_ARGUMENT");
  }
  if (typeof value === "string") return JSON.stringify(value.toWellFormed());
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  if (isBinary(value)) return `{"blob":"${bytesOf(value).toBase64()}"}`;
  // The format of SQLite's date functions, so that the values can be compared.
  if (value instanceof Date) {
    const time = value.toISOString().replace("T", " ");
    return `"${time.replace(/\.?0*Z$/, "")}"`;
  }
  return JSON.stringify(objectAsJson(value, at));
}

/**
 * `JSON.stringify` alone would drop an error's message, and the content of built-ins such as a Map or a File.
 * @param {any} value
 * @param {number} at
 * @returns {string}
 */
function objectAsJson(value, at) {
  if (typeof value.toJSON === "function") return JSON.stringify(value);
  if (value instanceof Error) return JSON.stringify({ ...value, name: value.name, message: value.message });
  const text = JSON.stringify(value);
  const type = value[Symbol.toStringTag] ?? (value instanceof RegExp ? "RegExp" : undefined);
  if (text === "{}" && type)
    throw new OramaError(`args[${at}] has the type ${type}, which cannot be stored`, "INVALID_ARGUMENT");
  return text;
}

const argumentsOf = ({ args = [] }) => `[${joined(args, argument)}]`;

const operation = (statement, kind) =>
  `{"kind":"${kind}","sql":${JSON.stringify(statement.sql)},"args":${argumentsOf(statement)}}`;

export const operations = (statements, kind) =>
  `${statements.flat().map((item) => operation(statementOf(item, []), kind))}`;

function checked(response) {
  if (!response.error) return response;
  /** @type {import("orama").OramaError} */
  const error = new OramaError(response.error, response.code);
  if (response.failed_index !== undefined) error.index = response.failed_index;
  throw error;
}

const parseResponse = (bytes) => checked(parsed("the statement", bytes));

function result({ rows = [], rows_affected = 0, last_insert_id = 0, rows_cut }) {
  return { rows, rowsAffected: rows_affected, lastInsertId: last_insert_id, ...(rows_cut && { rowsCut: true }) };
}

const runBlocking = (call, statement) => parseResponse(call(statement.sql, argumentsOf(statement)));

const queued = (statement) => sendSql(QUERIES, operation(statement, "query"), READ);
const rowsOf = (envelope) => checked(checked(envelope).results[0]).rows;

function execAndPublish(request, topic, message) {
  finishStatements();
  return parseResponse(host.exec_and_publish(request, topic, message));
}

// Blocking calls do not `await`, so that the stack of their errors shows the caller.
/** @type {typeof import("orama").db} */
export const db = {
  async query(first, ...args) {
    const statement = statementOf(first, args);
    return isWorkers() ? rowsOf(await queued(statement)) : runBlocking(host.db_query_v2, statement).rows;
  },

  async first(first, ...args) {
    const statement = statementOf(first, args);
    return (isWorkers() ? rowsOf(await queued(statement)) : runBlocking(host.db_query_v2, statement).rows)[0];
  },

  async exec(first, ...args) {
    const statement = statementOf(first, args);
    if (!isWorkers()) return result(runBlocking(host.db_execute_v2, statement));
    const { results, error, code } = await sendSql(TRANSACTION, operation(statement, "exec"), WRITE);
    if (error) throw new OramaError(error, code);
    return result(results[0]);
  },

  async transaction(...statements) {
    const envelope = sendSql(TRANSACTION, operations(statements, "exec"), WRITE);
    return checked(isWorkers() ? await envelope : envelope).results.map(result);
  },

  async snapshot(...statements) {
    const envelope = sendSql(QUERIES, operations(statements, "query"), READ_ALONE);
    return checked(isWorkers() ? await envelope : envelope).results.map((item) => checked(item).rows ?? []);
  },

  async execAndPublish(topic, message, ...statements) {
    const request = `{"ops":[${operations(statements, "exec")}]}`;
    const { results, seq, publish_error } = inObject
      ? await inObject.later(execAndPublish, request, topic, payload(message))
      : execAndPublish(request, topic, payload(message));
    if (publish_error) throw new OramaError(`the statements are committed, the message is not sent: ${publish_error}`);
    return { results: results.map(result), seq };
  },
  async execAndPublishJson(topic, message, ...statements) {
    const json = JSON.stringify(message);
    if (!json?.startsWith("{")) throw new TypeError("the message must be a JSON object");
    // In JSON, the placeholder can only be part of a string, where an escape has the same meaning.
    const rest = JSON.stringify({ ...JSON.parse(json), seq: undefined }).replaceAll("{{seq}}", "{\\u007bseq}}");
    return db.execAndPublish(topic, `${rest.slice(0, -1)}${rest === "{}" ? "" : ","}"seq":{{seq}}}`, ...statements);
  },
};
