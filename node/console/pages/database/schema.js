// The columns, keys, indexes and triggers of a table.
import { badge, card, code, grid, h, link, region, text } from "../../ui.js";
import { ALIAS, query } from "./cells.js";

/**
 * @typedef {{ name: string, type: string, sql: string, at?: string }} Entry a table or view in the schema, with `at` as
 *   it was at that time
 * @typedef {{ name: string, type: string, notnull: number, dflt_value: string | null, pk: number, hidden: number }}
 *   TableColumn `hidden` is not 0 for a generated column
 * @typedef {Entry & { columns: TableColumn[], key: string[], hasRowid: boolean }} Table `key` identifies a row, and is
 *   empty if nothing does
 */

/** The tables and views, without those in which a full-text index stores its data. @param {View} view @param {string} [at] */
export async function entries(view, at) {
  const sql = `SELECT name, ${ALIAS}.type, sql FROM sqlite_schema AS ${ALIAS} JOIN pragma_table_list AS t USING (name)
    WHERE ${ALIAS}.type IN ('table', 'view') AND t.type != 'shadow' AND name NOT GLOB 'sqlite_*'
    AND name NOT GLOB '_orama_*' ORDER BY name`;
  return (await query(view, sql, [], at)).items.map((item) => /** @type {Entry} */ ({ ...item, at }));
}

/** @param {View} view @param {Entry} entry @returns {Promise<Table>} */
export async function describe(view, entry) {
  // `hidden != 1` skips the hidden columns of a full-text table, such as `rank`, which hold no data.
  const sql = `SELECT ${ALIAS}.*, wr FROM pragma_table_list(?1), pragma_table_xinfo(?1) AS ${ALIAS}
    WHERE hidden != 1 ORDER BY cid`;
  const { items } = await query(view, sql, [entry.name], entry.at);
  const columns = /** @type {(TableColumn & { wr: number })[]} */ (items);
  if (!columns.length) throw new Error("The table no longer exists.");
  // Identifies rows by rowid, because a rowid table's primary key may be NULL in several rows. This needs a rowid alias
  // that no column shadows.
  const rowid = ["rowid", "_rowid_", "oid"].filter(
    (alias) => !columns.some(({ name }) => name.toLowerCase() === alias),
  );
  const primary = columns.filter(({ pk }) => pk).sort((a, b) => a.pk - b.pk);
  const key = entry.type === "view" ? [] : columns[0].wr ? primary.map(({ name }) => name) : rowid.slice(0, 1);
  return { ...entry, columns, key, hasRowid: key.length > 0 && !columns[0].wr };
}

/**
 * @param {{ name: string, type?: string }[]} tables @param {object | undefined} current
 * @param {(name: string) => string} hrefOf
 */
export function tableMenu(tables, current, hrefOf) {
  const links = tables.map((table) => {
    const attributes = { href: hrefOf(table.name), "aria-current": table === current && "true" };
    return h("a", attributes, h("bdi", { title: table.name }, table.name), table.type === "view" && h("small", "view"));
  });
  return h("nav.menu.tables", { "aria-label": "Tables and views" }, links);
}

/** @param {TableColumn} column */
export const constraints = ({ pk, notnull, hidden }) =>
  [pk && "primary key", notnull && "not null", hidden && "generated"].filter((label) => typeof label === "string");

/** @param {View} view @param {Entry} entry */
export const schema = (view, entry) =>
  region(view, async () => {
    const sql = "SELECT type, sql FROM sqlite_schema WHERE tbl_name = ? COLLATE NOCASE AND sql NOT NULL ORDER BY name";
    const [{ columns }, references, attached] = await Promise.all([
      describe(view, entry),
      query(view, "SELECT * FROM pragma_foreign_key_list(?)", [entry.name]),
      query(view, sql, [entry.name]),
    ]);
    /** @param {TableColumn} column */
    const parents = ({ name }) =>
      references.items
        .filter(({ from }) => from === name)
        .map(({ table, to }) =>
          h("div", h("a", { href: link("database", { tab: "schema", table }) }, h("bdi", table, to && `(${to})`))),
        );
    /** @type {Column<TableColumn>[]} */
    const titles = [
      { title: "Column", cell: ({ name }) => h("span.mono", text(name, 60)) },
      { title: "Type", cell: ({ type }) => type || h("span.muted", "any") },
      { title: "Constraints", cell: (column) => constraints(column).map((label) => [badge(label), " "]) },
      { title: "Default", cell: ({ dflt_value }) => h("span.mono", text(dflt_value ?? "", 60)) },
      { title: "References", cell: parents },
    ];
    const definitions = (/** @type {string} */ kind) =>
      attached.items.filter(({ type }) => type === kind).map(({ sql }) => code(String(sql)));
    const [indexes, triggers] = [definitions("index"), definitions("trigger")];
    const noIndexes = h(
      "p.muted",
      "None besides primary key and UNIQUE constraints. Add one with CREATE INDEX in the SQL editor.",
    );
    return [
      card(text(entry.name, 60), grid("Columns", titles, columns)),
      card("Definition", code(entry.sql)),
      entry.type === "table" && card("Indexes", indexes.length ? indexes : noIndexes),
      triggers.length > 0 && card("Triggers", triggers),
    ];
  });
