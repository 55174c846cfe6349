// Point-in-time recovery: the list of changes, a preview of a table at an earlier time, and the restore.
import {
  badge,
  button,
  card,
  confirm,
  empty,
  field,
  format,
  formDialog,
  grid,
  h,
  input,
  link,
  namespace,
  notice,
  region,
  table,
  text,
} from "../../ui.js";
import { aliased, column, query, quoted, selectCells, showCell } from "./cells.js";
import { tableMenu } from "./schema.js";

const PREVIEW_ROWS = 50;
/** Lists the tables and their columns in one query, because each history query may have to rebuild the database. */
const TABLES = `SELECT name, (SELECT json_group_array(name) FROM pragma_table_xinfo(t.name) WHERE hidden != 1) AS names
  FROM pragma_table_list AS t WHERE type IN ('table', 'virtual') AND name NOT GLOB 'sqlite_*'
  AND name NOT GLOB '_orama_*' ORDER BY name = 'orama_migrations', name`;
/** The table that a statement changes, unless its name is unusual. */
const TARGET = /\b(?:FROM|INTO|UPDATE|RESTORE|TABLE(?: IF(?: NOT)? EXISTS)?)\s+["`[]?(\w+)/i;
/** @type {Record<Schemas["ChangeKind"], Tone>} */
const TONES = { rows: "neutral", schema: "info", restore: "warn" };

/** @param {Query} [query] */
const historyLink = (query) => link("database", { tab: "history", ...query });

/** Shows a time. The tooltip keeps the API's microseconds, which a `Date` would lose. @param {string} at */
const moment = (at) => h("time", { title: at }, format.dateTime(at) || text(at, 40));

/** @param {View} view */
export function recovery(view) {
  const at = view.query.get("at");
  return at ? preview(view, at) : changes(view);
}

/**
 * Prompts for confirmation, restores, and then offers to undo the restore.
 * @param {View} view @param {string} label @param {string} at @param {string | null} name of a table, or null for all
 */
async function restore(view, label, at, name) {
  const subject = name === null ? "All tables return" : "The table returns";
  const body = name === null ? { at } : { at, tables: [name] };
  // A failed preview is ignored, because the restore reports its own errors.
  const preview = await view.api.post("/v1/rqlite/history/preview", {}, body).catch(() => undefined);
  /** @type {(start: string, tables?: string[]) => Child} */
  const listed = (start, tables) => !!tables?.length && notice("warn", `${start}: ${tables.join(", ")}.`);
  const consequence = h(
    "div.stack",
    h("p", `${subject} to the state of `, moment(at), ". Later changes are undone. You can undo this restore."),
    listed("These tables did not exist at that time, and are dropped", preview?.dropped),
    listed("A delete may have cascaded to tables that are not restored", preview?.cascaded),
    notice(
      "warn",
      "Passwords and sessions that your application stores there go back too, so revoked ones work again. ",
      "Stored files, API keys and wallet sessions stay current.",
    ),
  );
  let undo = "";
  const action = async () => {
    undo = (await view.api.post("/v1/rqlite/history/restore", {}, body)).undo_at;
  };
  if (await confirm(label, name ?? namespace(), consequence, action)) view.go(historyLink({ undo, restored: name }));
}

/** @param {View} view */
async function changes(view) {
  const { since, bytes, changes, warning } = await view.api.get("/v1/rqlite/history");
  if (!since) return h("div.card", empty("No history", "The operator has turned point-in-time recovery off."));

  const [undo, name] = [view.query.get("undo"), view.query.get("restored")];
  const restored =
    undo &&
    notice(
      "good",
      name === null ? "The database" : h("code", text(name, 60)),
      " was restored at ",
      moment(undo),
      ". ",
      button("Undo restore", () => restore(view, "Undo restore", undo, name), { kind: "link" }),
    );

  const time = input("at", { type: "datetime-local", step: 1, required: true });
  const choose = () =>
    formDialog("Preview an earlier time", field("Time", time, "In your browser's time zone."), "Preview", ({ at }) =>
      view.go(historyLink({ at: new Date(at).toISOString() })),
    );
  /** @param {Schemas["HistoryChange"]} change */
  const before = ({ at, statement }) =>
    h("a", { href: historyLink({ at, table: TARGET.exec(statement)?.[1] }) }, "Preview before");
  return [
    restored,
    warning && notice("warn", `Note that ${warning}`),
    h(
      "div.row.spread",
      h("p.muted", "You can restore any time since ", moment(since), `. The history uses ${format.bytes(bytes)}.`),
      button("Choose a time", choose),
    ),
    table(view, {
      label: "Changes",
      load: async () => changes,
      search: ({ statement }) => statement,
      columns: [
        { title: "Time", cell: ({ at }) => moment(at), sort: ({ at }) => at },
        { title: "Kind", class: "optional", cell: ({ kind }) => badge(kind, TONES[kind]) },
        { title: "Statement", class: "wide", cell: ({ statement }) => h("span.mono", text(statement, 160)) },
        {
          title: "Rows",
          class: "number",
          cell: ({ kind, rows_affected }) => kind === "rows" && format.number(rows_affected),
          sort: ({ rows_affected }) => rows_affected,
        },
        { title: "Actions", class: "actions", cell: before },
      ],
      empty: empty("No large changes", "Statements that change many rows or the schema appear here."),
    }),
  ];
}

/** @param {View} view @param {string} at */
function preview(view, at) {
  const content = region(view, async () => {
    const tables = /** @type {{ name: string, names: string }[]} */ ((await query(view, TABLES, [], at)).items);
    const selected = tables.find(({ name }) => name === view.query.get("table")) ?? tables[0];
    const top = h(
      "div.row.spread",
      h("p", "The database as it was at ", h("strong", moment(at)), "."),
      button("Restore database", () => restore(view, "Restore database", at, null), { kind: "danger" }),
    );
    if (!selected) return [top, h("div.card", empty("No tables", "The database was empty at that time."))];
    const menu = tableMenu(tables, selected, (table) => historyLink({ at, table }));
    return [top, h("div.split", menu, pastRows(view, at, selected.name, JSON.parse(selected.names)))];
  });
  return [h("p", h("a", { href: historyLink() }, "Back to the changes")), content];
}

/** @param {View} view @param {string} at @param {string} name @param {string[]} names of its columns */
function pastRows(view, at, name, names) {
  const rows = region(view, async () => {
    const expressions = [`(SELECT count(*) FROM ${quoted(name)})`, ...names.map(column)];
    const from = { sql: `FROM ${aliased({ name })} LIMIT ${PREVIEW_ROWS}`, args: [], at };
    const records = await selectCells(view, expressions, from, (nth) => nth > 0);
    if (!records.length) return empty("No rows", "The table was empty at that time.");
    /** @type {Column<import("./cells.js").Cell[]>[]} */
    const columns = names.map((title, nth) => ({ title, cell: (row) => showCell(row[nth + 1]) }));
    const total = Number(records[0][0].value);
    const summary = `${total > records.length ? `The first ${records.length} of ` : ""}${format.plural(total, "row")}`;
    return [h("div.cells", grid("Rows", columns, records)), h("div.pager.muted", summary)];
  });
  rows.classList.add("flush", "cells");
  const action = button("Restore table", () => restore(view, "Restore table", at, name), { kind: "small" });
  return card(text(name, 60), rows, action);
}
