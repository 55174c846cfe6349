// Builds SQL statements, and serializes their arguments.
import { described, invalid, isInt64, text, typeOf } from "./arguments.js";
import { bytesOf, isBinary } from "./bytes.js";
import { jsonEncoder, keepWhole } from "./encoder.js";
import { OramaError } from "./platform.js";

/** A result of `sql`. Its class tells it from data with the same fields, such as a request's JSON. */
export class Statement {
  /** @param {string} sql @param {any[]} args */
  constructor(sql, args) {
    this.sql = sql;
    this.args = args;
  }

  /** `fragments.join(" AND ")` would otherwise be bound as a text, and match no row. @returns {never} */
  toString() {
    throw invalid("a result of `sql` is no text: put it directly into a template");
  }
}

/** Builds a statement with bound arguments. In a tagged template, each `${…}` becomes an argument or a fragment. */
export const sql = (source, ...args) => bound(source, args);

/** @param {any} source @param {any[]} args */
export function bound(source, args) {
  if (!Array.isArray(source)) return new Statement(typeof source === "string" ? source : text(source, "SQL"), args);
  for (let at = 0; at < args.length; at++)
    if (typeof args[at] === "object" && args[at] instanceof Statement) return spliced(source, args);
  return new Statement(source.join("?"), args);
}

/** @param {string[]} parts @param {any[]} values */
function spliced(parts, values) {
  const statement = new Statement(parts[0], []);
  values.forEach((value, at) => {
    const isFragment = value instanceof Statement;
    // No comment may hide the rest of the line, which may be a WHERE clause: neither a fragment's own, nor one that
    // forms at its edge, as in `10-${sql`-1`}`.
    statement.sql += isFragment ? ` ${value.sql}${value.sql.includes("--") ? "\n" : " "}` : "?";
    statement.sql += parts[at + 1];
    for (const item of isFragment ? value.args : [value]) statement.args.push(item);
  });
  return statement;
}

/**
 * Throws for an object that is meant for `:name`, and would be bound to it whole, as JSON.
 * @param {string} source
 * @param {unknown} value The statement's only argument.
 */
export function rejectNamedArguments(source, value) {
  if (typeOf(value) !== "Object") return;
  const code = source.replace(/'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]|--.*|\/\*.*?\*\//g, " ");
  if (/(^|[^\w$])[:@$][A-Za-z_]/.test(code))
    throw invalid("named arguments are not supported; pass the values in order, or write ? for a JSON value");
}

/** @param {number} at @param {string} problem */
const rejected = (at, problem) => new OramaError(`args[${at}]${problem}`, "INVALID_ARGUMENT");

const toJson = jsonEncoder(function (key, value) {
  if (value instanceof Statement) throw invalid("a result of `sql` cannot be bound: put it directly into a template");
  if (value instanceof Error) return { ...value, name: value.name, message: value.message };
  return keepWhole.call(this, key, value);
});

/** Serializes an argument as JSON. @param {any} value @param {number} at */
export function argument(value, at) {
  if (Number.isSafeInteger(value)) return `${value}`;
  if (typeof value === "string") return JSON.stringify(value.toWellFormed());
  if (Number.isFinite(value)) {
    if (!Number.isInteger(value)) return `${value}`;
    // Digits beyond the range of an INTEGER would be read as one.
    if (Math.abs(value) >= 2 ** 63) return value.toExponential();
    throw rejected(at, ` is a number beyond 2^53, which may have been rounded to another row's ID: pass a BigInt`);
  }
  if (value === null || typeof value === "boolean" || (typeof value === "bigint" && isInt64(value))) return `${value}`;
  if (typeof value !== "object") throw rejected(at, ` is ${described(value)}, which cannot be stored`);
  if (isBinary(value)) return `{"blob":"${bytesOf(value).toBase64()}"}`;
  // The format of SQLite's date functions, so that the values can be compared.
  if (value instanceof Date && !Number.isNaN(value.getTime())) {
    const time = value.toISOString().replace("T", " ");
    return `"${time.replace(/\.?0*Z$/, "")}"`;
  }
  try {
    return JSON.stringify(toJson(value));
  } catch (/** @type {any} */ error) {
    throw error?.code === "INVALID_ARGUMENT" ? rejected(at, `: ${error.message}`) : error;
  }
}
