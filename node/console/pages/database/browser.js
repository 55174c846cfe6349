// The rows of a table, with filters, sorting and paging.
import {
  button,
  can,
  card,
  empty,
  field,
  fill,
  format,
  formDialog,
  grid,
  h,
  icon,
  input,
  pager,
  region,
  select,
  text,
  toJson,
} from "../../ui.js";
import { argument, column, query, selectCells, showCell } from "./cells.js";
import { exportTable } from "./csv.js";
import { describe } from "./schema.js";
import { condition, filtersOf, OPERATORS, preferredType, selection } from "./selection.js";

const PAGE_ROWS = 50;

/** @param {View} view @param {import("./schema.js").Entry} entry @param {Child} [action] one more button */
export const browser = (view, entry, action) =>
  region(view, async () => tableCard(view, await describe(view, entry), action));

/** @param {View} view @param {import("./schema.js").Table} table @param {Child} action */
function tableCard(view, table, action) {
  const filters = filtersOf(view);
  const canEdit = table.key.length > 0 && !table.at && can("deploy");
  const verb = canEdit ? "Edit" : "View";
  /** @param {import("./selection.js").Filter[]} updated */
  const filterBy = (updated) => view.go(view.href({ where: updated.length ? JSON.stringify(updated) : "", page: "" }));

  /** @param {Query} changes */
  async function show(changes) {
    view.setQuery(changes);
    rows.ariaBusy = "true";
    await rows.reload();
    rows.ariaBusy = null;
  }

  /** @param {string} name @param {string} type */
  function heading(name, type) {
    const order = view.query.get("sort") === name && (view.query.has("desc") ? "descending" : "ascending");
    const next = { sort: order === "descending" ? "" : name, desc: order === "ascending" ? 1 : "", page: "" };
    const toggle = button(name, () => show(next), { kind: "link", label: `Sort by ${name}` });
    return h("th", { "aria-sort": order }, toggle, h("small", type));
  }

  /** @param {number} page */
  function noRows(page) {
    const back = button("Go to the first page", () => show({ page: "" }));
    if (page > 1) return empty("This page is past the last row", "The table has fewer rows.", back);
    if (filters.length)
      return empty("No rows match", "Remove a filter to see more. Text is compared only with text, not with numbers.");
    if (table.at) return empty("No rows", "The table was empty at that time.");
    if (table.type === "view") return empty("No rows yet", "Fill the tables that this view reads.");
    return empty("No rows yet", "Insert a row here, from a function, or with orama db import.");
  }

  const rows = region(view, async () => {
    const page = Math.min(Math.max(Math.floor(Number(view.query.get("page"))) || 1, 1), 1e12);
    const offset = (page - 1) * PAGE_ROWS;
    const { key, columns } = table;
    const expressions = [...key, ...columns.map(({ name }) => name)].map(column);
    // Fetches one extra row to find out whether there is a next page.
    const range = selection(view, table).range(offset, PAGE_ROWS + 1);
    const records = await selectCells(view, expressions, range, (at) => at >= key.length);
    if (!records.length) return noRows(page);

    /** @param {number} at */
    function open(at) {
      const row = toJson(records[at].slice(0, key.length).map(argument)).slice(1, -1);
      const href = view.href(key.length ? { table: table.name, row } : { table: table.name, offset: offset + at });
      return h("a", { href, "aria-label": `${verb} row ${offset + at + 1}` }, verb);
    }
    /** @type {Column<number>[]} */
    const cells = columns.map(({ name }, nth) => ({
      title: name,
      cell: (at) => showCell(records[at][key.length + nth]),
    }));
    const headingOf = (/** @type {Column<number>} */ item) =>
      cells.includes(item) ? heading(item.title, columns[cells.indexOf(item)].type) : undefined;
    const jump = input("page", { type: "number", min: 1, value: page, onchange: () => show({ page: jump.value }) });
    const indexes = [...records.keys()].slice(0, PAGE_ROWS);
    return [
      grid("Rows", [{ title: "Row", class: "actions", cell: open }, ...cells], indexes, headingOf),
      pager(
        h("label.row", "Page", jump, pageCount),
        page > 1 && (() => show({ page: page - 1 })),
        records.length > PAGE_ROWS && (() => show({ page: page + 1 })),
      ),
    ];
  });
  rows.classList.add("flush", "cells");

  // The count loads separately, because it scans the whole table. If it fails, paging works without a total.
  const [total, pageCount] = [h("span.muted.subtitle"), h("span")];
  const { from, args } = selection(view, table);
  query(view, `SELECT count(*) AS n ${from}`, args, table.at).then(
    ({ items: [{ n }] }) => {
      fill(total, format.plural(Number(n), "row"));
      fill(pageCount, `of ${format.number(Math.ceil(Number(n) / PAGE_ROWS))}`);
    },
    () => {},
  );

  async function addFilter() {
    const names = table.columns.map(({ name }) => new Option(name, name));
    const hint = h("span", "Write a BLOB as x'00ff'.");
    const showHint = (at = 0) => (hint.hidden = (preferredType(table.columns[at]) ?? "blob") !== "blob");
    /** @type {HTMLSelectElement} */
    const chooser = h("select", { name: "column", onchange: () => showHint(chooser.selectedIndex) }, names);
    showHint();
    const fields = [
      field("Column", chooser),
      field("Operator", select("operator", Object.fromEntries(OPERATORS.map((item) => [item, item])))),
      field("Value", input("value", { class: "exact" }), hint),
    ];
    await formDialog("Filter rows", fields, "Apply", ({ column, operator, value }) => {
      /** @type {import("./selection.js").Filter} */
      const filter = [column, operator, operator.endsWith("NULL") ? "" : value];
      // Rejects an invalid value while the dialog is still open.
      condition(table, filter);
      filterBy([...filters, filter]);
    });
  }

  const chips = filters.map((filter, at) => {
    const remove = button(`Remove filter ${at + 1}`, () => filterBy(filters.toSpliced(at, 1)), {
      icon: "close",
      kind: "icon small",
    });
    return h("span.chip", text(filter[0], 40), ` ${filter[1]} `, text(filter[2], 40), remove);
  });
  const progress = h("span.muted.progress", { role: "status" });
  const actions = [
    progress,
    button("Filter", addFilter, { kind: "small" }),
    button("Export CSV", () => exportTable(view, table, progress), { kind: "small", icon: "download" }),
    canEdit &&
      h("a.button.small.primary", { href: view.href({ table: table.name, row: "new" }) }, icon("plus"), "Insert row"),
    action,
  ];
  return card([text(table.name, 60), " ", total], [chips.length > 0 && h("div.row.chips", chips), rows], actions);
}
