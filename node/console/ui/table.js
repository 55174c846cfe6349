// Tables, which never put more than one page of rows in the document.
import { fill, h } from "../core/dom.js";
import * as format from "../core/format.js";
import { button, filters, input } from "./form.js";
import { empty, region, shown } from "./page.js";

const PAGE_ROWS = 50;
/** A cell with more characters may wrap, so that it pushes no column off the screen. Shorter ones stay on one line. */
const SHORT_CELL_CHARS = 16;

/**
 * Just the rows, without states or paging.
 * @template Row
 * @param {string} label @param {(Column<Row> | false)[]} allColumns @param {Row[]} rows
 * @param {(column: Column<Row>) => HTMLElement | undefined} [heading] replaces a column's `th`
 */
export function grid(label, allColumns, rows, heading) {
  const columns = allColumns.filter((column) => column !== false);
  const head = columns.map(
    (column) => heading?.(column) ?? h("th", { class: column.class }, h("span", shown(column.title))),
  );
  const body = rows.map((row) => {
    const cells = columns.map((column) => h("td", { class: column.class }, shown(column.cell(row))));
    for (const cell of cells) cell.classList.toggle("long", (cell.textContent ?? "").length > SHORT_CELL_CHARS);
    return h("tr", cells);
  });
  const element = h("table", h("thead", h("tr", head)), h("tbody", body));
  return h("div.scroll", { tabindex: 0, role: "group", "aria-label": label }, element);
}

/** @param {Child} summary @param {false | (() => unknown)} previous @param {false | (() => unknown)} next */
export function pager(summary, previous, next, labels = ["Previous", "Next"]) {
  const step = (/** @type {string} */ label, /** @type {typeof next} */ action) =>
    button(label, action || (() => {}), { kind: "small", disabled: !action });
  return (
    (previous || next) &&
    h("div.pager.row.spread", h("span.muted", summary), h("div.row", step(labels[0], previous), step(labels[1], next)))
  );
}

/**
 * A table with loading, empty and error states. If `load` returns an array, the rows are searched, sorted and paged in
 * the browser, with `q`, `sort` and `page` in the URL. If it returns `{ rows, next }`, `next` is the cursor that is
 * passed to `load` for the following page.
 * @template Row
 * @param {View} view
 * @param {object} options
 * @param {string} options.label
 * @param {(cursor?: string) => Promise<Row[] | { rows: Row[], next?: string | number | null }>} options.load
 * @param {(Column<NoInfer<Row>> | false)[]} options.columns
 * @param {Child | (() => Child)} options.empty
 * @param {(row: NoInfer<Row>) => string} [options.search] the text that a search box looks in
 * @param {number} [options.refreshMillis]
 */
export function table(view, { label, load, columns, search, refreshMillis, ...options }) {
  const body = h("div");
  const nothing = () => (typeof options.empty === "function" ? options.empty() : options.empty);
  /** @type {string[]} */
  let cursors = [];
  /** @type {Row[]} */
  let all = [];
  const change = (/** @type {Query} */ query) => (view.setQuery(query), fill(body, local()));

  /** @returns {Child} */
  function local() {
    const [term, sort] = [view.query.get("q")?.toLowerCase() ?? "", view.query.get("sort") ?? ""];
    const rows = all.filter((row) => !search || search(row).toLowerCase().includes(term));
    if (!rows.length) return all.length ? empty("Nothing matches", "Change or clear the search.") : nothing();
    const sign = sort.startsWith("-") ? -1 : 1;
    const key = columns
      .filter((column) => column !== false)
      .find((column) => column.title === sort.replace(/^-/, ""))?.sort;
    if (key) rows.sort((a, b) => sign * (Number(key(a) > key(b)) - Number(key(a) < key(b))));
    const heading = (/** @type {Column<Row>} */ { title, ...column }) => {
      const isSorted = key && key === column.sort;
      const descend = isSorted ? sign > 0 : column.class?.includes("number");
      const toggle = button(title, () => change({ sort: descend ? `-${title}` : title, page: "" }), { kind: "link" });
      return (
        column.sort &&
        h("th", { class: column.class, "aria-sort": isSorted && (sign > 0 ? "ascending" : "descending") }, toggle)
      );
    };
    const pages = Math.ceil(rows.length / PAGE_ROWS);
    const page = Math.min(Math.max(Math.floor(Number(view.query.get("page"))) || 1, 1), pages);
    const [from, to] = [(page - 1) * PAGE_ROWS, Math.min(page * PAGE_ROWS, rows.length)];
    const summary = `${format.number(from + 1)}–${format.number(to)} of ${format.number(rows.length)}`;
    const turn = (/** @type {number} */ page) => page >= 1 && page <= pages && (() => change({ page }));
    return [grid(label, columns, rows.slice(from, to), heading), pager(summary, turn(page - 1), turn(page + 1))];
  }

  /** @param {Row[]} rows @param {string | number | null} [next] */
  function remote(rows, next) {
    const turn = (/** @type {string[]} */ to) => () => ((cursors = to), content.reload());
    const steps = pager(
      `Page ${cursors.length + 1}`,
      cursors.length > 0 && turn(cursors.slice(0, -1)),
      next != null && turn([...cursors, String(next)]),
    );
    return [rows.length ? grid(label, columns, rows) : nothing(), steps];
  }

  let latest = 0;
  async function loadPage() {
    const turn = ++latest;
    const loaded = await load(cursors.at(-1));
    if (turn !== latest) return body;
    return fill(body, Array.isArray(loaded) ? ((all = loaded), local()) : remote(loaded.rows, loaded.next));
  }
  const content = region(view, loadPage, refreshMillis);
  const box = input("q", { type: "search", placeholder: "Search", "aria-label": `Search ${label.toLowerCase()}` });
  const element = h("div.card.table", search && filters(view, box, () => change({ page: "" })), content);
  /** `reload` keeps the page, and `restart` returns to the first one, as after a change of filters. */
  return Object.assign(element, { reload: content.reload, restart: () => ((cursors = []), content.reload()) });
}
