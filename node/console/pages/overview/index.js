// Overview: a namespace's traffic, failures and use of limits.
import {
  card,
  empty,
  fill,
  filters,
  format,
  grid,
  h,
  header,
  link,
  meter,
  namespace,
  notice,
  region,
  select,
  stat,
} from "../../ui.js";
import { amountOf, titleOf } from "../operator/limits.js";
import { RESTART_NOTE, trafficCharts } from "./traffic.js";

const REFRESH_MILLIS = 5000;
const ROWS = 8;
const PERIODS = { 10: "Last 10 minutes", 30: "Last 30 minutes", "": "Last hour" };

/** @param {string} name @param {Query} [query] */
const functionLink = (name, query) => h("a", { href: link("function", { name, ...query }) }, h("strong", name));

/** @param {View} view */
async function traffic(view) {
  const stats = await view.api.get("/v1/stats", { minutes: view.query.get("minutes") });
  const { invocations, errors, mean_ms, p95_ms, cpu_ms, sql_ms, requests } = stats.total;
  const duration = (/** @type {number | null | undefined} */ millis) =>
    millis == null ? "–" : format.duration(millis);
  const errorRate = format.percent(errors / (invocations || 1));
  const totals = [
    stat("HTTP requests", format.number(requests), "To functions and the API"),
    stat("Invocations", format.number(invocations), "From all triggers"),
    stat("Error rate", errorRate, `${format.number(errors)} failed or 5xx`, errors ? "bad" : undefined),
    stat("Mean duration", duration(mean_ms), `Estimated 95th percentile: ${duration(p95_ms)}`),
    stat("CPU time", duration(cpu_ms), `SQL time ${duration(sql_ms)}`),
  ];
  const busiest = grid(
    "Busiest functions",
    [
      { title: "Function", cell: (row) => functionLink(row.function) },
      { title: "Invocations", class: "number", cell: (row) => format.number(row.invocations) },
      { title: "Mean duration", class: "number optional", cell: (row) => duration(row.mean_ms) },
      { title: "CPU time", class: "number", cell: (row) => duration(row.cpu_ms) },
    ],
    stats.functions.slice(0, ROWS),
  );
  const functions = h("a", { href: link("functions") }, "functions");
  const idle = empty("No invocations in this period", ["Deploy or invoke one of your ", functions, "."]);
  return { top: [h("div.stats", totals), trafficCharts(stats)], busiest: stats.functions.length ? busiest : idle };
}

/** The functions with the highest error rates. @param {View} view */
async function failures(view) {
  const { functions } = await view.api.get("/v1/functions", { calls: 1 });
  const failing = functions.flatMap(({ name, calls }) => (calls?.errors ? [{ name, ...calls }] : []));
  if (!failing.length) return empty("No failures", "The counts cover 24 hours, or the time since the nodes restarted.");
  return grid(
    "Failing functions",
    [
      { title: "Function", cell: ({ name }) => functionLink(name, { status: "failed,5xx" }) },
      { title: "Errors", class: "number", cell: ({ errors }) => format.number(errors) },
      {
        title: "Error rate",
        class: "number",
        cell: ({ errors, count }) => h("span.toned.bad", format.percent(errors / count)),
      },
    ],
    failing.sort((a, b) => b.errors / b.count - a.errors / a.count).slice(0, ROWS),
  );
}

/** @param {View} view */
async function limits(view) {
  const { limits, suspended } = await view.api.get("/v1/namespace/limits");
  const set = limits.filter(({ value }) => value !== "unlimited");
  const gauges = set.map(({ name, value, used, utilization }) =>
    h(
      "div",
      h("div.row.spread", titleOf(name), h("span.muted", used && `${amountOf(used)} of `, amountOf(value))),
      meter(utilization ?? 0, titleOf(name)),
    ),
  );
  return [
    suspended && notice("bad", "The operator has suspended this namespace."),
    set.length ? h("div.columns", gauges) : h("p.muted", "The operator has set no limits for this namespace."),
  ];
}

/** @param {View} view */
export default function overview(view) {
  const failureList = region(view, () => failures(view), 3 * REFRESH_MILLIS);
  const failureLogs = h("a", { href: link("logs", { status: "failed,5xx" }) }, "All failures");
  const failing = card("Failing in the last 24 hours", h("div.flush", failureList), failureLogs);
  const busiest = h("div.flush");
  async function loadTraffic() {
    const parts = await traffic(view);
    fill(busiest, parts.busiest);
    return parts.top;
  }
  const top = region(view, loadTraffic, REFRESH_MILLIS);
  const period = filters(view, select("minutes", PERIODS, "", { "aria-label": "Period" }), top.reload);
  const gauges = region(view, () => limits(view), REFRESH_MILLIS);
  return [
    header("Overview", { about: `Namespace ${namespace()}. ${RESTART_NOTE}`, actions: period }),
    top,
    h("div.columns", failing, card("Busiest functions", busiest)),
    card("Limits", gauges),
  ];
}
