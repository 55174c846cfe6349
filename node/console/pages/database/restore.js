// The dialog that restores the database, or some of its tables, to an earlier time.
import { checkbox, format, formDialog, h, link, messageOf, namespace, notice, text } from "../../ui.js";
import { entries } from "./schema.js";

/** @param {Query} [query] */
export const historyLink = (query) => link("database", { tab: "history", ...query });

/** Shows a time. The tooltip keeps the API's microseconds, which a `Date` would lose. @param {string} at */
export const moment = (at) => h("time", { title: at }, format.dateTime(at) || text(at, 40));

/** A name as the node reports it. SQLite ignores the case of A to Z only. @param {string} name */
export const folded = (name) => name.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

/**
 * The other tables of that time and of today. Those that belong with `tables` come first, and are checked.
 * @param {View} view @param {string} at @param {string[]} tables @param {string[]} related
 */
async function otherTables(view, at, tables, related) {
  const past = await entries(view, at);
  const all = [...past, ...(await entries(view))].filter(({ type }) => type === "table");
  const names = new Set([...related, ...all.map(({ name }) => folded(name))]).difference(new Set(tables.map(folded)));
  const label = (/** @type {string} */ name) => [
    text(name, 60),
    !past.some((table) => folded(table.name) === name) && h("span.muted", " did not exist then, and is dropped"),
  ];
  const boxes = [...names].map((name) => checkbox(`table:${name}`, label(name), related.includes(name)));
  const advice =
    "Also restore these tables. Deletes cascade to the checked ones, or they belong to a full-text index. They lose their later changes too.";
  const group = h("div.stack.tight.choices", { role: "group", "aria-label": "Other tables" }, boxes);
  return boxes.length > 0 && [h("p", related.length ? advice : "Also restore these tables:"), group];
}

/**
 * Asks for confirmation, restores, and then offers to undo the restore.
 * @param {View} view @param {string} label @param {string} at @param {string[]} tables none for the whole database
 * @param {{ isUndo?: boolean }} [options]
 */
export async function restore(view, label, at, tables, { isUndo } = {}) {
  const bodyOf = (/** @type {string[]} */ names) => (names.length ? { at, tables: names } : { at });
  const effects = h("div.stack");
  /** A database that cannot be read may be the reason for the restore. @param {unknown} error */
  const unknown = (error) => void effects.append(notice("warn", `Some effects are unknown: ${messageOf(error)}`));
  const preview = await view.api.post("/v1/rqlite/history/preview", {}, bodyOf(tables)).catch(unknown);
  const others =
    tables.length > 0 && !isUndo && (await otherTables(view, at, tables, preview?.related ?? []).catch(unknown));
  view.signal.throwIfAborted();
  const subject = tables.length === 1 ? "The table returns" : tables.length ? "The tables return" : "All tables return";
  const fields = [
    h("p.muted", `${subject} to the state of `, moment(at), ". Later changes are undone. You can undo this restore."),
    effects,
    !!preview?.dropped.length &&
      notice("warn", `These tables did not exist at that time, and are dropped: ${preview.dropped.join(", ")}.`),
    others,
    notice(
      "warn",
      "Passwords and sessions that your application stores there go back too, so revoked ones work again. ",
      "Stored files, API keys and wallet sessions stay current.",
    ),
  ];
  /** @param {Record<string, string>} checked */
  async function action(checked) {
    const names = [...tables, ...Object.keys(checked).map((name) => name.slice("table:".length))];
    const { undo_at } = await view.api.post("/v1/rqlite/history/restore", {}, bodyOf(names));
    view.go(historyLink({ undo: undo_at, restored: JSON.stringify(names) }));
  }
  const title = [label, " ", h("code", text(tables.join(", ") || namespace(), 120)), "?"];
  await formDialog(title, fields, label, action, { danger: true });
}
