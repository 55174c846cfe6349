// The Database page: its tabs, and the list of tables.
import { button, can, code, empty, h, header, link, namespace, saveFile, stylesheet, tabs } from "../../ui.js";
import { browser } from "./browser.js";
import { editor } from "./editor.js";
import { recovery } from "./history.js";
import { rowPage } from "./row.js";
import { describe, schema, tableMenu } from "./schema.js";
import { slowStatements } from "./slow.js";

await stylesheet(import.meta.resolve("./database.css"));

/** @param {View} view */
export default async function database(view) {
  const titles = {
    rows: "Rows",
    schema: "Schema",
    sql: "SQL editor",
    slow: "Slow statements",
    history: can("admin") && "History",
  };
  const { current, element } = tabs(view, titles, ["table"]);
  const download = async () =>
    saveFile(`${namespace()}.db`, await (await view.api.send("GET", "/v1/rqlite/export")).blob());
  const top = [
    header("Database", { actions: button("Download SQLite file", download, { icon: "download" }) }),
    element,
  ];
  if (current === "sql") return [top, editor(view)];
  if (current === "slow") return [top, slowStatements(view)];
  if (current === "history") return [top, await recovery(view)];

  const tables = /** @type {import("./schema.js").Entry[]} */ ((await view.api.get("/v1/rqlite/schema")).tables);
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
