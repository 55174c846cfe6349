// Cluster: its health, and the last hour of all nodes and namespaces.
import { card, format, h, header, notice, region, stat } from "../../ui.js";
import { trafficCharts } from "../overview/traffic.js";
import { busiest, namespaceLink, nodeCharts, REFRESH_MILLIS } from "./load.js";
import { problemsOf, warningNotice } from "./warnings.js";

/** @param {View} view */
async function health(view) {
  const list = await view.api.get("/v1/admin/warnings");
  return [!problemsOf(list).length && notice("good", `Healthy. ${list.summary}`), list.warnings.map(warningNotice)];
}

/** @param {View} view */
async function lastHour(view) {
  const stats = await view.api.get("/v1/admin/stats");
  const { total, nodes } = stats;
  /** @param {(node: Schemas["NodeStats"]) => number | undefined} value */
  const sum = (value) => nodes.reduce((all, node) => all + (value(node) ?? 0), 0);
  const [used, cores] = [sum((node) => node.points.at(-1)?.cpu_cores), sum((node) => node.cores)];
  const memory = sum((node) => node.points.at(-1)?.memory_bytes);
  const errorRate = format.percent(total.errors / (total.invocations || 1));
  const namespaces = busiest("Namespace", stats.namespaces, (row) => namespaceLink(row.namespace), total);
  const functions = busiest("Function", stats.functions, (row) => `${row.namespace} / ${row.function}`, total);
  return [
    h(
      "div.stats",
      stat("CPU now", format.percent(used / (cores || 1)), `of ${format.plural(cores, "core")}`),
      stat("Memory now", format.bytes(memory), `on ${format.plural(nodes.length, "node")}`),
      stat("HTTP requests", format.number(total.requests), "in the last hour"),
      stat("Invocations", format.number(total.invocations), "in the last hour"),
      stat("Error rate", errorRate, `${format.number(total.errors)} failed or 5xx`, total.errors ? "bad" : undefined),
    ),
    nodeCharts(stats),
    h("div.columns", card("Namespaces by CPU time", namespaces), card("Functions by CPU time", functions)),
    trafficCharts(stats),
  ];
}

/** @param {View} view */
export default (view) => [
  header("Cluster", { about: "Health, and the last hour of all nodes and namespaces." }),
  region(view, () => health(view), REFRESH_MILLIS),
  region(view, () => lastHour(view), REFRESH_MILLIS),
];
