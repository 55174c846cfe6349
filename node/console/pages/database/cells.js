// Reads and writes SQLite values losslessly. The API's JSON does not distinguish a BLOB from text, or 1.0 from 1, so
// queries also select each value's type.
import { format, h, text } from "../../ui.js";

/**
 * @typedef {string | number | bigint | null} Scalar
 * @typedef {{ type: string, value: Scalar, bytes?: number }} Cell `type` as from `typeof()`; a BLOB is in base64
 * @typedef {{ sql: string, args: unknown[] }} Sql
 */

/** @param {string} name */
export const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

/** The alias of the browsed table. The Slow statements tab also uses it to hide the console's own queries. */
export const ALIAS = "_console";

/** @param {{ name: string }} table */
export const aliased = ({ name }) => `${quoted(name)} AS ${ALIAS}`;

/** A qualified column name. Unqualified, a dropped column would be read as a string literal. @param {string} name */
export const column = (name) => `${ALIAS}.${quoted(name)}`;

/** @param {View} view @param {string} sql @param {unknown[]} [args] @param {string} [at] an earlier time to read */
export async function query(view, sql, args = [], at) {
  const { items, columns } = await (at
    ? view.api.post("/v1/rqlite/history/query", {}, { sql, args, at })
    : view.api.post("/v1/rqlite/query", {}, { sql, args }));
  return { columns, items: /** @type {Record<string, Scalar>[]} */ (items) };
}

/** Makes the history list a statement, even if it changes only one row. @param {string} sql */
export const listed = (sql) => `/* history */ ${sql}`;

/**
 * Runs writes in one transaction, which unlike `/exec` also accepts the scope `deploy`.
 * @param {View} view @param {Sql[]} statements
 */
export async function write(view, statements) {
  const ops = statements.map(({ sql, args }) => ({ kind: "exec", sql, args }));
  const { results } = await view.api.post("/v1/rqlite/transaction", {}, { ops, return_results: true });
  return /** @type {{ rows_affected: number, columns?: string[], rows?: Record<string, Scalar>[] }[]} */ (results);
}

/**
 * Selects expressions as cells.
 * @param {View} view @param {string[]} expressions @param {Sql & { at?: string }} from the rest of the statement
 * @param {(at: number) => boolean} [isShortened] whether only the start of a long value is needed
 * @returns {Promise<Cell[][]>}
 */
export async function selectCells(view, expressions, from, isShortened) {
  const list = expressions.map((expr, at) => {
    const value = isShortened?.(at) ? `iif(octet_length(${expr}) > 400, substr(${expr}, 1, 100), ${expr})` : expr;
    return `${value} AS v${at}, typeof(${expr}) || ' ' || ifnull(octet_length(${expr}), 0) AS t${at}`;
  });
  const { items } = await query(view, `SELECT ${list.join(", ")} ${from.sql}`, from.args, from.at);
  return items.map((item) =>
    expressions.map((_, at) => {
      const [type, bytes] = String(item[`t${at}`]).split(" ");
      return { type, bytes: Number(bytes), value: type === "real" ? Number(item[`v${at}`]) : item[`v${at}`] };
    }),
  );
}

/** A cell as an argument of a statement. @param {Cell} cell */
export function argument({ type, value }) {
  if (type === "real") return JSON.rawJSON(Number(value).toExponential());
  return type === "blob" ? { blob: value } : value;
}

/** A cell as the user types it. @param {Cell} cell */
export function toInput({ type, value }) {
  if (type === "blob") return Uint8Array.fromBase64(String(value)).toHex();
  return type === "real" ? String(value).replace(/^-?\d+$/, "$&.0") : String(value ?? "");
}

/** Parses what the user typed. @param {string} type @param {string} typed @returns {Cell} */
export function fromInput(type, typed) {
  const trimmed = typed.trim();
  if (type === "integer") {
    if (/^[-+]?\d+$/.test(trimmed) && BigInt.asIntN(64, BigInt(trimmed)) === BigInt(trimmed))
      return { type, value: BigInt(trimmed) };
    throw new Error("Enter a whole number from -9223372036854775808 to 9223372036854775807.");
  }
  if (type === "real") {
    if (trimmed && Number.isFinite(Number(trimmed))) return { type, value: Number(trimmed) };
    throw new Error("Enter a finite number, such as 1.5 or 2e-3.");
  }
  if (type === "blob") {
    const hex = typed.replace(/\s/g, "");
    if (hex.length % 2 === 0 && !/[^\da-f]/i.test(hex)) return { type, value: Uint8Array.fromHex(hex).toBase64() };
    throw new Error("Enter two hexadecimal digits for each byte, such as 00ff.");
  }
  return { type, value: type === "null" ? null : typed };
}

/** A cell in a grid. @param {Cell} cell */
export function showCell(cell) {
  const { type, value, bytes } = cell;
  if (value === null || (value === "" && type === "text" && !bytes))
    return h("i.muted", value === null ? "NULL" : "empty");
  const typed = toInput(cell);
  const size = bytes !== undefined && h("small.muted", ` ${format.bytes(bytes)}`);
  if (type === "blob") return [`x'${typed.slice(0, 32)}${typed.length > 32 ? "…" : "'"}`, size];
  // Cells from `selectCells` may already be truncated, so they show their size instead of a "Show all" button.
  return size && typed.length > 60 ? [text(`${typed.slice(0, 59).toWellFormed()}…`), size] : text(typed, 60);
}
