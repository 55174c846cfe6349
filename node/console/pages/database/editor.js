// The SQL editor. SQL in the URL is only shown, never run.
import {
  ApiError,
  button,
  can,
  card,
  code,
  draft,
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
  saveDraft,
  saveFile,
  text,
  textarea,
} from "../../ui.js";
import { listed, query, showCell, write } from "./cells.js";
import { csv } from "./csv.js";
import { statementsOf, withoutTransaction } from "./statements.js";

/** @typedef {import("./statements.js").Statement} Statement */

const SHOWN_ROWS = 200;

/** @param {View} view */
export function editor(view) {
  const area = textarea("sql", view.query.get("sql") ?? draft(), {
    rows: 8,
    required: true,
    placeholder: "SELECT name FROM sqlite_schema",
  });
  area.addEventListener("input", () => {
    if (view.query.has("sql")) view.setQuery({ sql: "" });
    // Very long drafts are not saved: sessionStorage has a quota, and they exceed the SQL request limit anyway.
    saveDraft(area.value.length < 1_000_000 ? area.value : "");
  });
  const results = h("div.stack");
  const status = h("span.muted", { role: "status" });

  /** @param {Statement[]} statements */
  async function execute(statements) {
    const startedAt = performance.now();
    /** @param {number} index @param {string} outcome @param {Error} error */
    const failure = (index, outcome, error) =>
      statements.length === 1 || error.name === "AbortError"
        ? error
        : new Error(
            `Statement ${statements[index].nth} failed${outcome}: ${error.message}\n${statements[index].sql.slice(0, 200)}`,
          );
    if (statements.every(({ isRead }) => isRead)) {
      for (const [index, { sql }] of statements.entries()) {
        const result = await query(view, sql).catch((error) => Promise.reject(failure(index, "", error)));
        results.append(resultCard(sql, result));
      }
    } else {
      const writes = statements.map(({ sql, warning }) => ({ sql: warning ? listed(sql) : sql, args: [] }));
      const outcomes = await write(view, writes).catch((error) => {
        const index =
          error instanceof ApiError ? /** @type {{ failed_index?: number }} */ (error.body).failed_index : undefined;
        throw index === undefined ? error : failure(index, ", so nothing was changed", error);
      });
      const affected = outcomes.reduce((sum, result) => sum + result.rows_affected, 0);
      const committed = format.plural(outcomes.length, "statement");
      results.append(notice("good", `Committed ${committed}. ${format.plural(affected, "row")} changed.`));
      for (const [at, { columns, rows }] of outcomes.entries())
        if (columns && rows) results.append(resultCard(statements[at].sql, { columns, items: rows }));
    }
    fill(status, `Done in ${format.duration(Math.round(performance.now() - startedAt))}`);
  }

  async function run() {
    fill(results);
    fill(status);
    const statements = withoutTransaction(statementsOf(area.value));
    if (!statements.length) throw new Error("Enter a statement.");
    if (!can("deploy") && !statements.every(({ isRead }) => isRead))
      throw new Error("This API key can only read. Writing needs the scope deploy or admin.");
    const destructive = statements.filter(({ warning }) => warning);
    const list = destructive.map(({ sql, warning }) => h("div", h("p", warning, ":"), code(sql)));
    const count = format.plural(destructive.length, "destructive statement");
    const question = ["Run ", count, " in ", h("code", namespace()), "?"];
    // The statements run after the dialog has closed, so that an error appears next to the SQL.
    if (destructive.length && !(await formDialog(question, list, "Run anyway", () => {}, { danger: true }))) return;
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
