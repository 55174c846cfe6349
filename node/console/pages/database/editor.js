// The SQL editor. SQL in the URL is only shown, never run.
import {
  ApiError,
  button,
  can,
  card,
  code,
  empty,
  field,
  fill,
  form,
  format,
  formDialog,
  grid,
  h,
  namespace,
  notice,
  saveFile,
  text,
  textarea,
} from "../../ui.js";
import { query, showCell, write } from "./cells.js";
import { csv } from "./csv.js";
import { statementsOf } from "./statements.js";

/** @typedef {import("./statements.js").Statement} Statement */

const SHOWN_ROWS = 200;

/** @param {View} view */
export function editor(view) {
  const draftKey = `sql:${namespace()}`;
  const area = textarea("sql", view.query.get("sql") ?? sessionStorage.getItem(draftKey) ?? "", {
    rows: 8,
    required: true,
    placeholder: "SELECT name FROM sqlite_schema",
  });
  area.addEventListener("input", () => {
    if (view.query.has("sql")) view.setQuery({ sql: "" });
    // Very long drafts are not saved: sessionStorage has a quota, and they exceed the SQL request limit anyway.
    sessionStorage.setItem(draftKey, area.value.length < 1_000_000 ? area.value : "");
  });
  const results = h("div.stack");
  const status = h("span.muted", { role: "status" });

  /** @param {Statement[]} statements */
  async function execute(statements) {
    const startedAt = performance.now();
    const cards = [];
    if (statements.every(({ isRead }) => isRead)) {
      for (const { sql } of statements) cards.push(resultCard(sql, await query(view, sql)));
    } else {
      const writes = statements.map(({ sql }) => ({ sql, args: [] }));
      const outcomes = await write(view, writes).catch((error) => {
        const index =
          error instanceof ApiError ? /** @type {{ failed_index?: number }} */ (error.body).failed_index : undefined;
        if (index === undefined || statements.length === 1) throw error;
        const start = statements[index].sql.slice(0, 200);
        throw new Error(`Statement ${index + 1} failed, so nothing was changed: ${error.message}\n${start}`);
      });
      const affected = outcomes.reduce((sum, result) => sum + result.rows_affected, 0);
      const committed = format.plural(outcomes.length, "statement");
      cards.push(notice("good", `Committed ${committed}. ${format.plural(affected, "row")} changed.`));
      for (const [at, { rows }] of outcomes.entries()) {
        if (rows) cards.push(resultCard(statements[at].sql, { columns: Object.keys(rows[0] ?? {}), items: rows }));
      }
    }
    fill(results, cards);
    fill(status, `Done in ${format.duration(Math.round(performance.now() - startedAt))}`);
  }

  async function run() {
    fill(results);
    fill(status);
    const statements = statementsOf(area.value);
    if (!statements.length) throw new Error("Enter a statement.");
    if (!can("deploy") && !statements.every(({ isRead }) => isRead))
      throw new Error("This API key can only read. Writing needs the scope deploy or admin.");
    const destructive = statements.filter(({ warning }) => warning);
    const listed = destructive.map(({ sql, warning }) => h("div", h("p", warning, ":"), code(sql)));
    const count = format.plural(destructive.length, "destructive statement");
    const question = ["Run ", count, " in ", h("code", namespace()), "?"];
    // The statements run after the dialog has closed, so that an error appears next to the SQL.
    if (destructive.length && !(await formDialog(question, listed, "Run anyway", () => {}, { danger: true }))) return;
    await execute(statements);
  }

  const writeHint = can("deploy") ? "A script that writes runs as one transaction." : "This API key can only read.";
  const hint = `Ctrl-Enter or ⌘-Enter runs it. ${writeHint} Results show a BLOB in base64.`;
  return [h("div.card.padded", form(field("SQL", area, hint), "Run", run, { buttons: status })), results];
}

/** @param {string} sql @param {Awaited<ReturnType<typeof query>>} result */
function resultCard(sql, { columns, items }) {
  const excerpt = sql.length > 80 ? `${sql.slice(0, 80)}…` : sql;
  const title = [format.plural(items.length, "row"), " ", h("span.muted.mono.subtitle", text(excerpt))];
  if (!items.length) return card(title, empty("No rows", "The statement ran, and returned nothing."));
  /** @type {Column<(typeof items)[0]>[]} */
  const cells = columns.map((name) => ({ title: name, cell: (item) => showCell({ type: "text", value: item[name] }) }));
  const more =
    items.length > SHOWN_ROWS &&
    h("p.pager.muted", `Showing the first ${SHOWN_ROWS} rows. The CSV export has all of them.`);
  const save = () => saveFile("result.csv", csv([columns, ...items.map((item) => columns.map((name) => item[name]))]));
  return card(
    title,
    h("div.flush.cells", grid("Result", cells, items.slice(0, SHOWN_ROWS)), more),
    button("Export CSV", save, { kind: "small", icon: "download" }),
  );
}
