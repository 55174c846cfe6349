// Turns the filters and the sort order in the URL into SQL.
import { aliased, argument, column, fromInput } from "./cells.js";

/** @typedef {[column: string, operator: string, value: string]} Filter */

export const OPERATORS = ["=", "≠", "<", "≤", ">", "≥", "contains", "is NULL", "is not NULL"];
const COMPARISONS = ["=", "IS NOT", "<", "<=", ">", ">="];

/**
 * The type of value that a column prefers, by SQLite's rules of affinity.
 * @param {import("./schema.js").TableColumn} column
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

/** @param {import("./schema.js").Table} table @param {Filter} filter @returns {import("./cells.js").Sql} */
export function condition(table, [name, operator, typed]) {
  if (!OPERATORS.includes(operator)) throw new Error(`There is no filter ${operator}.`);
  if (operator.endsWith("NULL")) return { sql: `${column(name)} ${operator}`, args: [] };
  if (operator === "contains") return { sql: `instr(lower(${column(name)}), lower(?))`, args: [typed] };
  // Infers the argument's type from its text, because SQLite does not convert arguments for an untyped column.
  const isText = table.columns.some((item) => item.name === name && preferredType(item) === "text");
  const number = /^(0|-?[1-9]\d*)$/.test(typed) ? "integer" : /^-?\d+\.\d+$/.test(typed) ? "real" : "text";
  const hex = /^x'(.*)'$/i.exec(typed)?.[1];
  const cell = isText
    ? fromInput("text", typed)
    : hex === undefined
      ? fromInput(number, typed)
      : fromInput("blob", hex);
  return { sql: `${column(name)} ${COMPARISONS[OPERATORS.indexOf(operator)]} ?`, args: [argument(cell)] };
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
    return { sql, args: [...args, limit, offset] };
  }
  return { from, args, order, sort, range };
}
