// The statements that have used the most database time.
import { empty, format, h, link, table, text } from "../../ui.js";
import { ALIAS } from "./cells.js";

/** @typedef {Schemas["StatementInfo"]} Info */

/**
 * @param {string} title
 * @param {Exclude<keyof Info, "sql">} key @param {(value: number) => string} unit @returns {Column<Info>}
 */
const measure = (title, key, unit) => ({
  title,
  class: "number",
  cell: (info) => unit(info[key]),
  sort: (info) => info[key],
});

/** Links to the query plan. The statistics omit values, so NULL is used; it rarely matters. @param {Info} info */
function explain({ sql }) {
  const href = link("database", { tab: "sql", sql: `EXPLAIN QUERY PLAN ${sql.replace(/\?\d*/g, "NULL")}` });
  return /^\s*(SELECT|WITH|UPDATE|DELETE)\b/i.test(sql) && h("a", { href }, "Explain");
}

/** @param {View} view */
export const slowStatements = (view) => [
  h(
    "p.muted",
    "By total time since the nodes started. The queries of the Rows tab are not listed. ",
    "Many scanned rows suggest a missing index.",
  ),
  table(view, {
    label: "Statements",
    load: async () =>
      (await view.api.get("/v1/rqlite/statements")).statements.filter(({ sql }) => !sql.includes(ALIAS)),
    search: ({ sql }) => sql,
    columns: [
      { title: "Statement", class: "wide", cell: ({ sql }) => h("span.mono", text(sql, 160)) },
      measure("Runs", "runs", format.number),
      measure("Total", "total_ms", format.duration),
      measure("Mean", "mean_ms", format.duration),
      measure("Longest", "longest_ms", format.duration),
      measure("Scanned rows per run", "scanned_rows", format.number),
      { title: "Query plan", class: "actions", cell: explain },
    ],
    empty: empty("No statements yet", "Statements appear here once a function or the SQL editor has run them."),
  }),
];
