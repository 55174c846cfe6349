// The Database page: its tabs, and the list of tables.
import { button, can, code, empty, h, header, link, namespace, saveFile, stylesheet, tabs } from "../../ui.js";
import { browser } from "./browser.js";
import { editor } from "./editor.js";
import { recovery } from "./history.js";
import { rowPage } from "./row.js";
import { describe, entries, schema, tableMenu } from "./schema.js";
import { slowStatements } from "./slow.js";

await stylesheet(import.meta.resolve("./database.css"));

/** @param {View} view */
export default async function database(view) {
  const titles = {
    rows: "Rows",
    schema: "Schema",
    sql: "SQL editor",
    slow: can("read") && "Slow statements",
    history: can("admin") && "History",
  };
  const { current, element } = tabs(view, titles, ["table"]);
  const at = current === "history" ? view.query.get("at") : null;
  async function download() {
    const response = await view.api.send("GET", at ? "/v1/rqlite/history/export" : "/v1/rqlite/export", {
      params: { at },
    });
    saveFile(`${namespace()}${at ? `-${at}` : ""}.db`, await response.blob());
  }
  const top = [
    header("Database", {
      actions:
        can("read") && button(`Download SQLite file${at ? " of that time" : ""}`, download, { icon: "download" }),
    }),
    element,
  ];
  if (current === "sql") return [top, editor(view)];
  if (current === "slow") return [top, slowStatements(view)];
  if (current === "history") return recovery(view, top);

  const tables = await entries(view);
  if (!tables.length) {
    const start = h("a.button", { href: link("database", { tab: "sql" }) }, "Open the SQL editor");
    const advice = "Create a table in the SQL editor, or put SQL files in migrations/ and apply them:";
    return [top, h("div.card", empty("No tables yet", advice, code("orama db migrate"), start))];
  }
  const name = view.query.get("table") ?? (tables.find((item) => item.name !== "orama_migrations") ?? tables[0]).name;
  const entry = tables.find((item) => item.name === name);
  if (entry && (view.query.has("row") || view.query.has("offset"))) return rowPage(view, await describe(view, entry));

  const menu = tableMenu(tables, entry, (table) => link("database", { tab: view.query.get("tab"), table }));
  const hint = "It may have been dropped or renamed. Choose a table from the list.";
  const missing = h("div.card", empty("There is no such table", hint));
  const content = entry ? (current === "schema" ? schema : browser)(view, entry) : missing;
  return [top, h("div.split", menu, content)];
}
