// The namespace's SQL database.
import { host } from "orama:native";
import { invalid, text } from "./arguments.js";
import { payload, toJson } from "./encoder.js";
import { inObject } from "./operations.js";
import { OramaError, errorIn, parsed } from "./platform.js";
import { QUERIES, READ, READ_ALONE, TRANSACTION, WRITE, finishStatements, joined, sendSql } from "./sql-queue.js";
import { argument, bound } from "./statement.js";

const statementOf = (first, args) => (typeof first?.sql === "string" ? first : bound(first, args));

const argumentsOf = ({ args = [] }) => `[${joined(args, argument)}]`;

const operation = (statement, kind) =>
  `{"kind":"${kind}","sql":${JSON.stringify(statement.sql)},"args":${argumentsOf(statement)}}`;

export const operations = (statements, kind) =>
  `${statements.flat().map((item) => operation(statementOf(item, []), kind))}`;

function checked(response) {
  if (!response.error) return response;
  /** @type {import("orama").OramaError} */
  const error = errorIn(response);
  if (response.failed_index !== undefined) error.index = response.failed_index;
  throw error;
}

function result({ rows = [], rows_affected = 0, last_insert_id = 0, rows_cut }) {
  return { rows, rowsAffected: rows_affected, lastInsertId: last_insert_id, ...(rows_cut && { rowsCut: true }) };
}

const queued = (statement) => sendSql(QUERIES, operation(statement, "query"), READ);
const rowsOf = (envelope) => checked(checked(envelope).results[0]).rows;

function execAndPublish(request, topic, message) {
  finishStatements();
  return checked(parsed(host.exec_and_publish(request, topic, message)));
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
    const envelope = await sendSql(TRANSACTION, operation(statementOf(first, args), "exec"), WRITE);
    if (envelope.error) throw errorIn(envelope);
    return result(envelope.results[0]);
  },

  async transaction(...statements) {
    const envelope = await sendSql(TRANSACTION, operations(statements, "exec"), WRITE);
    return checked(envelope).results.map(result);
  },

  async snapshot(...statements) {
    const envelope = await sendSql(QUERIES, operations(statements, "query"), READ_ALONE);
    return checked(envelope).results.map((item) => checked(item).rows ?? []);
  },

  async execAndPublish(topic, message, ...statements) {
    const request = `{"ops":[${operations(statements, "exec")}]}`;
    const { results, seq, publish_error } = inObject
      ? await inObject.later(execAndPublish, request, text(topic, "the topic"), payload(message))
      : execAndPublish(request, text(topic, "the topic"), payload(message));
    if (publish_error)
      throw new OramaError(`the statements are committed, the message is not sent: ${publish_error}`, "INTERNAL");
    return { results: results.map(result), seq };
  },
  async execAndPublishJson(topic, message, ...statements) {
    const json = toJson(message);
    if (!json.startsWith("{")) throw invalid("the message must be a JSON object");
    // In JSON, the placeholder can only be part of a string, where an escape has the same meaning.
    const rest = JSON.stringify({ ...JSON.parse(json), seq: undefined }).replaceAll("{{seq}}", "{\\u007bseq}}");
    return db.execAndPublish(topic, `${rest.slice(0, -1)}${rest === "{}" ? "" : ","}"seq":{{seq}}}`, ...statements);
  },
};
