// One row: shows its complete values, and inserts, updates or deletes it.
import { button, can, confirm, empty, form, format, h, header, parseJson, toast } from "../../ui.js";
import { aliased, argument, column, listed, quoted, selectCells, toInput, write } from "./cells.js";
import { valueField } from "./row-field.js";
import { selection } from "./selection.js";

/** @typedef {import("./cells.js").Cell} Cell @typedef {import("./cells.js").Sql} Sql */

/**
 * A condition that holds while a column has this value. Values that cannot be sent back, because they are long,
 * infinite or invalid UTF-8, are compared by their length.
 * @param {string} name @param {Cell} cell @returns {Sql}
 */
function stillHas(name, cell) {
  const { type, value, bytes = 0 } = cell;
  const isExact = type === "real" ? Number.isFinite(value) : bytes <= 1024 && !String(value).includes("\ufffd");
  if (isExact) return { sql: `${column(name)} IS ? COLLATE BINARY`, args: [argument(cell)] };
  return { sql: `octet_length(${column(name)}) = ?`, args: [bytes] };
}

/**
 * The URL names the row by its key in `row`, or by `offset` if it has none.
 * @param {View} view @param {import("./schema.js").Table} table
 */
export async function rowPage(view, table) {
  const { name, columns, key } = table;
  const id = view.query.get("row");
  const isNew = id === "new";
  const canEdit = key.length > 0 && id !== null && !table.at && can("deploy");
  const back = view.href({ row: "", offset: "" });
  const title = isNew ? "New row" : id ? `Row ${id}` : "Row";
  const byKey = {
    sql: key.map((item) => `${column(item)} = ?`).join(" AND "),
    args: id && !isNew ? parseJson(`[${id}]`) : [],
  };
  const from = id
    ? { ...byKey, sql: `FROM ${aliased(table)} WHERE ${byKey.sql}`, at: table.at }
    : selection(view, table).range(Number(view.query.get("offset")), 1);
  const expressions = columns.map((item) => column(item.name));
  const read = async () => (await selectCells(view, expressions, from))[0];

  const row = isNew ? [] : await read();
  if (!row)
    return [
      header(title, { parent: [name, back] }),
      h("div.card", empty("There is no such row", "It may have been deleted.")),
    ];
  const fields = columns.map((item, at) => valueField(item, row[at], canEdit));
  const list = h(
    "div.stack",
    fields.map(({ element }) => element),
  );

  /** Fails unless the row is as it was shown. Its key does not tell, because a new row may reuse a deleted one's. */
  async function ensureCurrent() {
    const current = await read();
    if (!current) throw new Error("Someone else has deleted this row. Nothing was saved.");
    const changed = [...columns.keys()].filter(
      (at) => current[at].type !== row[at].type || current[at].value !== row[at].value,
    );
    if (!changed.length) return;
    const values = changed.map(
      (at) => `${columns[at].name} is now ${current[at].value === null ? "NULL" : toInput(current[at]).slice(0, 60)}`,
    );
    const problem =
      "Someone else has changed or replaced this row, so nothing was written. Choose Reload to start again.";
    throw new Error([problem, ...values].join("\n"));
  }

  /**
   * Runs a statement on the row, unless the row has changed since it was shown.
   * @param {string} sql @param {unknown[]} args
   */
  async function change(sql, args) {
    await ensureCurrent();
    const conditions = [byKey, ...columns.flatMap((item, at) => (item.hidden ? [] : stillHas(item.name, row[at])))];
    const guarded = {
      sql: listed(`${sql} WHERE ${conditions.map((item) => item.sql).join(" AND ")}`),
      args: [...args, ...conditions.flatMap((item) => item.args)],
    };
    const [{ rows_affected }] = await write(view, [guarded]);
    if (!rows_affected) await ensureCurrent();
    return rows_affected;
  }

  /** @param {number} affected @param {string} message */
  function finish(affected, message) {
    if (!affected)
      throw new Error("Nothing was written. A trigger or an ON CONFLICT clause of the table ignored the change.");
    toast(message);
    view.go(back);
  }

  async function save() {
    const edited = fields.filter((field) => field.isEdited());
    const [names, args] = [edited.map((field) => quoted(field.name)), edited.map((field) => argument(field.cell()))];
    if (isNew) {
      const values = names.length
        ? `(${names.join(", ")}) VALUES (${names.map(() => "?").join(", ")})`
        : "DEFAULT VALUES";
      const [{ rows_affected }] = await write(view, [{ sql: `INSERT INTO ${quoted(name)} ${values}`, args }]);
      return finish(rows_affected, "Row inserted");
    }
    if (!edited.length) return view.go(back);
    const assignments = names.map((item) => `${item} = ?`).join(", ");
    finish(await change(`UPDATE ${aliased(table)} SET ${assignments}`, args), "Row saved");
  }

  const remove = () =>
    confirm("Delete row", `${id} of ${name}`, "Foreign keys and triggers may change other rows too.", async () =>
      finish(await change(`DELETE FROM ${aliased(table)}`, []), "Row deleted"),
    );
  const actions = canEdit &&
    !isNew && [
      button("Reload", view.reload, { icon: "retry" }),
      button("Delete row", remove, { kind: "danger", icon: "trash" }),
    ];
  const about = table.at
    ? `As it was at ${format.dateTime(table.at)}.`
    : !key.length && "Read-only: these rows have no key that identifies them.";
  const body = canEdit
    ? form(list, isNew ? "Insert row" : "Save row", save, { buttons: h("a.button.cancel", { href: back }, "Cancel") })
    : list;
  return [header(title, { parent: [name, back], about, actions }), h("div.card.padded", body)];
}
