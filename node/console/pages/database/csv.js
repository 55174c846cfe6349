// CSV export. As with `orama db query --csv`, NULL is an empty field, empty text is `""`, and a BLOB is base64.
import { ApiError, fill, format, saveFile } from "../../ui.js";
import { column, query } from "./cells.js";
import { selection } from "./selection.js";

/** @typedef {import("./cells.js").Scalar} Scalar */

/**
 * Text that a spreadsheet would evaluate as a formula gets a leading `'`, as in the CLI's csv_cell.rs.
 * @param {Scalar} value
 */
function csvCell(value) {
  if (typeof value !== "string") return String(value ?? "");
  const isFormula = /^([\t\r\n]|\p{White_Space}*[=+\-@])/u.test(value);
  return isFormula || !value || /[",;\t\r\n]/.test(value)
    ? `"${isFormula ? "'" : ""}${value.replaceAll('"', '""')}"`
    : value;
}

/** @param {Scalar[][]} rows */
export const csv = (rows) => rows.map((row) => `${row.map(csvCell).join(",")}\r\n`).join("");

/**
 * Saves all rows that match the filters. They are read in batches, and so not from one snapshot.
 * @param {View} view @param {import("./schema.js").Table} table @param {HTMLElement} progress
 */
export async function exportTable(view, table, progress) {
  const { from, args, order, sort, range } = selection(view, table);
  const names = table.columns.map(({ name }) => name);
  // Pages by rowid where possible. An offset could skip or repeat rows during concurrent writes.
  const rowid = table.hasRowid && !sort && column(table.key[0]);
  const list = `${names.map((name, at) => `${column(name)} AS v${at}`).join(", ")}, ${rowid || "NULL"} AS id`;
  const parts = [new Blob([csv([names])])];
  let [count, limit] = [0, 50_000];
  /** @type {Scalar | undefined} */
  let last;
  try {
    for (;;) {
      fill(progress, `Exporting… ${format.plural(count, "row")}`);
      const rest =
        rowid && count
          ? { sql: `${from} AND ${rowid} > ? ${order} LIMIT ?`, args: [...args, last, limit] }
          : range(count, limit);
      try {
        const { items } = await query(view, `SELECT ${list} ${rest.sql}`, rest.args, table.at);
        parts.push(new Blob([csv(items.map((item) => names.map((_, at) => item[`v${at}`])))]));
        if (items.length < limit) return saveFile(`${table.name}.csv`, new Blob(parts));
        [count, last] = [count + limit, items[limit - 1].id];
      } catch (error) {
        // Retries with a smaller batch if the result exceeds the response limit of 32 MiB.
        if (!(error instanceof ApiError && error.status === 413 && limit > 1)) throw error;
        limit = Math.ceil(limit / 4);
      }
    }
  } finally {
    fill(progress);
  }
}
