// Point-in-time recovery: the list of changes, and a preview of the tables at an earlier time.
import { badge, button, empty, field, format, formDialog, h, input, notice, region, table, text } from "../../ui.js";
import { browser } from "./browser.js";
import { folded, historyLink, moment, restore } from "./restore.js";
import { rowPage } from "./row.js";
import { describe, entries, tableMenu } from "./schema.js";

/** @type {Record<Schemas["ChangeKind"], Tone>} */
const TONES = { rows: "neutral", schema: "info", restore: "warn" };

/** @param {View} view @param {Child} top the page's heading and tabs */
export async function recovery(view, top) {
  const at = view.query.get("at");
  if (!at) return [top, await changes(view)];
  if (view.query.has("row") || view.query.has("offset"))
    return rowPage(view, await describe(view, { name: view.query.get("table") ?? "", type: "table", sql: "", at }));
  return [top, h("p", h("a", { href: historyLink() }, "Back to the changes")), region(view, () => preview(view, at))];
}

/** @param {View} view */
async function changes(view) {
  const { since, bytes, changes, warning } = await view.api.get("/v1/rqlite/history");
  if (!since) return h("div.card", empty("No history", "The operator has turned point-in-time recovery off."));

  const undo = view.query.get("undo");
  /** @type {string[]} */
  const names = JSON.parse(view.query.get("restored") ?? "[]");
  const restored =
    undo &&
    notice(
      "good",
      names.length ? h("code", text(names.join(", "), 120)) : "The database",
      names.length > 1 ? " were restored at " : " was restored at ",
      moment(undo),
      ". ",
      button("Undo restore", () => restore(view, "Undo restore", undo, names, { isUndo: true }), { kind: "link" }),
    );

  const time = input("at", { type: "datetime-local", step: 1, required: true });
  const choose = () =>
    formDialog("Preview an earlier time", field("Time", time, "In your browser's time zone."), "Preview", ({ at }) =>
      view.go(historyLink({ at: new Date(at).toISOString() })),
    );
  /** @param {Schemas["HistoryChange"]} change */
  const before = ({ at, table }) => h("a", { href: historyLink({ at, table }) }, "Preview before");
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
      empty: empty(
        "No large changes",
        "Statements that change many rows or the schema appear here, and the console's edits.",
      ),
    }),
  ];
}

/** @param {View} view @param {string} at */
async function preview(view, at) {
  const tables = (await entries(view, at)).filter(({ type }) => type === "table");
  const wanted = view.query.get("table");
  const selected = tables.find(({ name }) => wanted !== null && folded(name) === folded(wanted));
  const top = h(
    "div.row.spread",
    h("p", "The database as it was at ", h("strong", moment(at)), "."),
    button("Restore database", () => restore(view, "Restore database", at, []), { kind: "danger" }),
  );
  if (!tables.length) return [top, h("div.card", empty("No tables", "The database was empty at that time."))];
  const menu = tableMenu(tables, selected, (table) => historyLink({ at, table }));
  const advice = wanted
    ? ["There was no table ", text(wanted, 60), " at that time."]
    : "Its rows of that time appear here.";
  const content = selected
    ? browser(
        view,
        selected,
        button("Restore table", () => restore(view, "Restore table", at, [selected.name]), { kind: "small" }),
      )
    : h("div.card", empty("Choose a table", advice));
  return [top, h("div.split", menu, content)];
}
