// Turns the filters and the sort order in the URL into SQL.
import { aliased, argument, column, fromInput } from "./cells.js";

/** @typedef {[column: string, operator: string, value: string]} Filter */

export const OPERATORS = ["=", "≠", "<", "≤", ">", "≥", "contains", "is NULL", "is not NULL"];
const COMPARISONS = ["=", "IS NOT", "<", "<=", ">", ">="];

/**
 * The type of value that a column prefers, by SQLite's rules of affinity.
 * @param {{ type: string }} column
 */
export function preferredType({ type }) {
  const rules = { integer: /INT/i, text: /CHAR|CLOB|TEXT/i, blob: /BLOB/i, real: /REAL|FLOA|DOUB/i };
  return Object.entries(rules).find(([, pattern]) => pattern.test(type))?.[0];
}

/** @param {View} view @returns {Filter[]} */
export function filtersOf(view) {
  try {
    return JSON.parse(view.query.get("where") ?? "[]").map((/** @type {unknown[]} */ [name, operator, value]) =>
      [name, operator, value].map(String),
    );
  } catch {
    throw new Error("The filters in this URL are invalid. Choose the table again to clear them.");
  }
}

/** Ignores case. SQLite's `lower` knows only A to Z, so other letters are replaced. @param {string} name @param {string} typed */
function contains(name, typed) {
  const needle = [...typed].map((char) => char.toLowerCase());
  const letters = [...new Set([...typed, ...needle.map((char) => char.toUpperCase())])].filter(
    (char) => char > "~" && char !== char.toLowerCase() && [...char].length === 1,
  );
  const haystack = letters.reduce((sql) => `replace(${sql}, ?, ?)`, `lower(${column(name)})`);
  const args = [...letters.flatMap((char) => [char, char.toLowerCase()]), needle.join("")];
  return { sql: `instr(${haystack}, ?)`, args };
}

/** The number that a filter's text stands for, if any. @param {string} typed */
function numberOf(typed) {
  if (/^(true|false)$/i.test(typed)) return Number(typed.toLowerCase() === "true");
  if (/^[-+]?\d+$/.test(typed)) return argument(fromInput("integer", typed));
  if (/^[-+]?\d*\.?\d+(e[-+]?\d+)?$/i.test(typed)) return argument(fromInput("real", typed));
}

/** @param {import("./schema.js").Table} table @param {Filter} filter @returns {import("./cells.js").Sql} */
export function condition(table, [name, operator, typed]) {
  if (!OPERATORS.includes(operator)) throw new Error(`There is no filter ${operator}.`);
  const value = column(name);
  if (operator.endsWith("NULL")) return { sql: `${value} ${operator}`, args: [] };
  if (operator === "contains") return contains(name, typed);
  const comparison = COMPARISONS[OPERATORS.indexOf(operator)];
  const plain = (/** @type {unknown} */ arg) => ({ sql: `${value} ${comparison} ?`, args: [arg] });
  const type = preferredType(table.columns.find((item) => item.name === name) ?? { type: "" });
  if (type === "text") return plain(typed);
  const hex = /^x'(.*)'$/i.exec(typed)?.[1];
  if (hex !== undefined) return plain(argument(fromInput("blob", hex)));
  const number = numberOf(typed.trim());
  const isNumeric = type === "integer" || type === "real";
  if (number === undefined && (isNumeric || /^\s*[-+]?[\d.]+,[\d.,]+\s*$/.test(typed)))
    throw new Error(`Enter a number for ${name}, such as 12000 or 1.5. To find text, choose contains.`);
  if (isNumeric) return plain(number);
  if (operator === "=") return { sql: `${value} IN (?, ?)`, args: [number ?? typed, typed] };
  if (operator === "≠") return { sql: `(${value} IS NOT ? AND ${value} IS NOT ?)`, args: [number ?? typed, typed] };
  // Such a column may hold dates as text, which SQLite ranks above every number. The `+` keeps the argument text.
  const sql = `iif(typeof(${value}) = 'text', +${value} ${comparison} ?, ${value} ${comparison} ?)`;
  return { sql, args: [typed, number ?? null] };
}

/** @param {View} view @param {import("./schema.js").Table} table */
export function selection(view, table) {
  const conditions = filtersOf(view).map((filter) => condition(table, filter));
  const from = `FROM ${aliased(table)} WHERE ${conditions.map(({ sql }) => sql).join(" AND ") || "1"}`;
  const args = conditions.flatMap((item) => item.args);
  const sort = table.columns.find(({ name }) => name === view.query.get("sort"))?.name;
  const direction = sort && view.query.has("desc") ? " DESC" : "";
  // The key breaks ties, so that no row is on two pages.
  const terms = [...(sort ? [sort] : []), ...table.key].map((name) => column(name) + direction);
  const order = terms.length ? `ORDER BY ${terms.join(", ")}` : "";

  /**
   * A range of the rows. Only their keys are sorted and skipped, which is much cheaper than whole rows.
   * @param {number} offset @param {number} limit
   */
  function range(offset, limit) {
    const rest = `${from} ${order} LIMIT ? OFFSET ?`;
    const key = table.key.map(column).join(", ");
    const sql = key ? `FROM ${aliased(table)} WHERE (${key}) IN (SELECT ${key} ${rest}) ${order}` : rest;
    return { sql, args: [...args, limit, offset], at: table.at };
  }
  return { from, args, order, sort, range };
}
