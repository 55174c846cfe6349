// The namespace's SQL database.
import { host } from "orama:native";
import { invalid, noOptions, optionsOf, text } from "./arguments.js";
import { encode, parseJson } from "./bytes.js";
import { payload, toJson } from "./encoder.js";
import { inObject } from "./operations.js";
import { OramaError, errorIn } from "./platform.js";
import {
  QUERIES,
  READ,
  READ_ALONE,
  TRANSACTION,
  WRITE,
  finishStatements,
  joined,
  parse,
  sendSql,
} from "./sql-queue.js";
import { inTransaction } from "./sql-transactions.js";
import { argument, bound, rejectNamedArguments } from "./statement.js";

function statementOf(first, args) {
  if (typeof first?.sql !== "string") return bound(first, args);
  noOptions(args[0], "a statement of `db`");
  return first;
}

function argumentsOf({ sql, args = [] }) {
  if (args.length === 1 && typeof args[0] === "object") rejectNamedArguments(sql, args[0]);
  return `[${joined(args, argument)}]`;
}

/** The JSON members that say how a statement runs. `commitWith` takes D1's statements too, so it marks the others. */
export const [AS_QUERY, AS_EXEC, AS_EXACT] = ['"kind":"query"', '"kind":"exec"', '"exact":true'];

const operation = (statement, member) =>
  `{${member},"sql":${JSON.stringify(statement.sql)},"args":${argumentsOf(statement)}}`;

export const operations = (statements, member) =>
  `${statements.flat().map((item) => operation(statementOf(item, []), member))}`;

function throwError(envelope) {
  if (envelope.error) throw errorIn(envelope);
  return envelope;
}

function checked(response) {
  if (!response.error) return response;
  /** @type {import("orama").OramaError} */
  const error = errorIn(response);
  if (response.failed_index !== undefined) error.index = response.failed_index;
  throw error;
}

function result({ rows = [], rows_affected = 0, last_insert_id = 0, rows_cut }) {
  const done = { rows, rowsAffected: rows_affected, lastInsertId: last_insert_id };
  return rows_cut ? Object.defineProperty({ ...done, rowsCut: true }, "rows", { get: throwRowsCut }) : done;
}

function throwRowsCut() {
  throw new OramaError("the statement has run, but its rows do not fit into memory", "PAYLOAD_TOO_LARGE");
}

const queued = (statement) => sendSql(QUERIES, operation(statement, AS_QUERY), READ);
const rowsOf = (envelope) => checked(checked(envelope).results[0]).rows;

function commit(request, topic, message) {
  finishStatements();
  return checked(parse(TRANSACTION, host.exec_and_publish(request, topic, message)));
}

/** @param {boolean} isLiteral Otherwise the host replaces each `{{seq}}` in the message. */
async function commitAndPublish(topic, message, statements, isLiteral) {
  const request = `{"exact_ops":[${operations(statements, AS_EXEC)}],"literal":${isLiteral}}`;
  const { results, seq, publish_error } = inObject
    ? await inObject.later(commit, request, text(topic, "the topic"), payload(message))
    : commit(request, text(topic, "the topic"), payload(message));
  if (publish_error)
    throw new OramaError(`the statements are committed, the message is not sent: ${publish_error}`, "INTERNAL");
  return { results: results.map(result), seq };
}

/**
 * Calls a transaction's callback with its `tx`.
 * @template T
 * @param {(tx: import("orama").Transaction) => T | Promise<T>} callback
 * @param {(op: string) => Promise<any>} send
 */
async function runCallback(callback, send) {
  /** @type {Set<Promise<any>>} */
  const running = new Set();
  let hasReturned = false;
  const runStatement = async (first, args) => {
    if (hasReturned) throw invalid("the transaction has ended: use `tx` only until its callback returns", Error);
    return result(throwError(await send(operation(statementOf(first, args), AS_EXEC))).results[0]);
  };
  const run = (first, args) => {
    const done = runStatement(first, args);
    running.add(done);
    return done.finally(() => running.delete(done));
  };
  try {
    const value = await callback({
      query: async (first, ...args) => (await run(first, args)).rows,
      first: async (first, ...args) => (await run(first, args)).rows[0],
      exec: (first, ...args) => run(first, args),
    });
    hasReturned = true;
    // The callback cannot have seen the errors of these.
    await Promise.all(running);
    return value;
  } finally {
    hasReturned = true;
  }
}

/** @type {typeof import("orama").db} */
export const db = {
  async query(first, ...args) {
    return rowsOf(await queued(statementOf(first, args)));
  },

  async first(first, ...args) {
    return rowsOf(await queued(statementOf(first, args)))[0];
  },

  async exec(first, ...args) {
    const envelope = await sendSql(TRANSACTION, operation(statementOf(first, args), AS_EXEC), WRITE);
    return result(throwError(envelope).results[0]);
  },

  /** @returns {Promise<any>} */
  async transaction(...statements) {
    if (typeof statements[0] === "function") {
      const [callback, options] = statements;
      const { readOnly = false } = optionsOf(options, "db.transaction", ["readOnly"]);
      if (typeof readOnly !== "boolean") throw invalid("readOnly must be true or false");
      return inTransaction((send) => runCallback(callback, send), readOnly, throwError);
    }
    const envelope = await sendSql(TRANSACTION, operations(statements, AS_EXEC), WRITE);
    return checked(envelope).results.map(result);
  },

  async snapshot(...statements) {
    const envelope = await sendSql(QUERIES, operations(statements, AS_QUERY), READ_ALONE);
    return checked(envelope).results.map((item) => checked(item).rows ?? []);
  },

  execAndPublish: (topic, message, ...statements) => commitAndPublish(topic, message, statements, true),

  async execAndPublishJson(topic, message, ...statements) {
    const json = toJson(message);
    if (!json.startsWith("{")) throw invalid("the message must be a JSON object");
    // In JSON, the placeholder can only be part of a string, where an escape has the same meaning.
    const rest = toJson({ ...parseJson(encode(json)), seq: undefined }).replaceAll("{{seq}}", "{\\u007bseq}}");
    return commitAndPublish(topic, `${rest.slice(0, -1)}${rest === "{}" ? "" : ","}"seq":{{seq}}}`, statements, false);
  },
};
