// Namespaces: who uses the CPU now and this month, and the default limits.
import {
  button,
  can,
  empty,
  field,
  fill,
  format,
  formDialog,
  h,
  header,
  input,
  messageOf,
  notice,
  silentNodes,
  table,
  tabs,
} from "../../ui.js";
import { showNewKey } from "../access/keys.js";
import { limitsCard } from "./limits.js";
import { namespaceLink, REFRESH_MILLIS } from "./load.js";
import { namespacePage, stateBadge } from "./namespace.js";

const RECENT_MINUTES = 5;

/** This month's usage by namespace. @param {View} view */
async function monthlyUsage(view) {
  const month = new Date().toISOString().slice(0, 7);
  /** @type {Schemas["UsageRow"][]} */
  const rows = [];
  for (let /** @type {string | null | undefined} */ after = ""; after != null; ) {
    /** @type {Schemas["UsageReport"]} */
    const report = await view.api.get("/v1/admin/usage/{month}", { month, after });
    rows.push(...report.rows);
    after = report.next;
  }
  // If a name was reused, the newest namespace with that name is shown.
  rows.sort((a, b) => Date.parse(a.created_at) - Date.parse(b.created_at));
  return new Map(rows.map((row) => [row.namespace, row]));
}

/** @param {View} view */
function usageTable(view) {
  const [failures, silent] = [h("div.stack"), h("div")];
  /** Turns a failed report into a warning, so that the list still loads. @param {string} report */
  const without = (report) => (/** @type {unknown} */ error) =>
    void failures.append(notice("warn", `${report} is unavailable: ${messageOf(error)}`));
  // These reports load only once, because they make every node flush its usage or measure its disk.
  const reports = Promise.all([
    monthlyUsage(view).catch(without("This month's usage")),
    view.api.get("/v1/admin/usage").catch(without("Disk usage")),
  ]);

  async function load() {
    const [{ namespaces }, stats, [months, disk]] = await Promise.all([
      view.api.get("/v1/admin/namespaces"),
      view.api.get("/v1/admin/stats", { minutes: RECENT_MINUTES }),
      reports,
    ]);
    fill(silent, silentNodes(stats.silent));
    const recent = new Map(stats.namespaces.map((item) => [item.namespace, item.cpu_ms]));
    const sizes = new Map(
      disk?.namespaces.map((item) => [
        item.name,
        item.database_bytes + item.file_bytes + item.module_bytes + item.record_bytes,
      ]),
    );
    const rows = namespaces.map((item) => {
      const [cpu, month] = [recent.get(item.name), months?.get(item.name)];
      const share = cpu && cpu / stats.total.cpu_ms;
      return { ...item, cpu, share, month, bytes: sizes.get(item.name) };
    });
    return rows.sort((a, b) => (b.cpu ?? 0) - (a.cpu ?? 0) || (b.month?.cpu_micros ?? 0) - (a.month?.cpu_micros ?? 0));
  }

  /** @typedef {Awaited<ReturnType<typeof load>>[number]} Row */
  /**
   * @param {string} title @param {(row: Row) => number | undefined} value @param {(value: number) => string} unit
   * @returns {Column<Row>}
   */
  const amount = (title, value, unit, classes = "") => ({
    title,
    class: `number ${classes}`,
    cell: (row) => (value(row) ? unit(Number(value(row))) : "–"),
    sort: (row) => value(row) ?? 0,
  });
  const list = table(view, {
    label: "Namespaces",
    load,
    refreshMillis: 2 * REFRESH_MILLIS,
    search: ({ name }) => name,
    empty: empty("No namespaces yet", "Choose Create namespace to give a tenant its own functions, database and keys."),
    columns: [
      { title: "Namespace", cell: (row) => [namespaceLink(row.name), " ", stateBadge(row)], sort: ({ name }) => name },
      amount(`CPU, last ${RECENT_MINUTES} min`, ({ cpu }) => cpu, format.duration),
      amount("Share", ({ share }) => share, format.percent, "optional"),
      amount("CPU this month", ({ month }) => month && month.cpu_micros / 1000, format.duration),
      amount("Requests this month", ({ month }) => month?.requests, format.number, "optional"),
      amount("Disk", ({ bytes }) => bytes, format.bytes),
      amount("Functions", ({ functions }) => functions, format.number, "optional"),
    ],
  });
  return [failures, silent, list];
}

/** @param {View} view */
function create(view) {
  const fields = field("Name", input("name", { required: true }), "Lower-case letters, digits and hyphens.");
  return formDialog("Create a namespace", fields, "Create namespace", async ({ name }) => {
    const { api_key } = await view.api.post("/v1/admin/namespaces", {}, { name });
    showNewKey(api_key, `Namespace ${name} was created`).addEventListener("close", view.reload);
  });
}

/** @param {View} view */
export default function namespaces(view) {
  const name = view.query.get("name");
  if (name) return namespacePage(view, name);
  const { current, element } = tabs(view, { usage: "Usage", defaults: "Default limits" });
  const actions = can("operator") && button("Create namespace", () => create(view), { icon: "plus", kind: "primary" });
  return [
    header("Namespaces", { about: "Each tenant has a namespace. The busiest is listed first.", actions }),
    element,
    current === "usage" ? usageTable(view) : limitsCard(view),
  ];
}
