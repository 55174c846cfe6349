// The load of nodes, namespaces and functions, from the nodes' own samples.
import { chart, empty, format, grid, h, link } from "../../ui.js";

export const REFRESH_MILLIS = 5000;
const BUSIEST_ROWS = 8;

/** @param {string} name */
export const namespaceLink = (name) => h("a", { href: link("namespaces", { name }) }, h("strong", name));

/** @param {Schemas["ClusterStats"]} stats */
export function nodeCharts({ points, nodes }) {
  const times = points.map(({ at }) => at);
  /** @param {(point: Schemas["NodePoint"], cores: number) => number} value */
  const series = (value) =>
    nodes.map(({ name, cores, points }) => {
      const values = new Map(points.map((point) => [point.at, value(point, cores)]));
      return { name, values: times.map((at) => values.get(at)) };
    });
  const cpu = series((point, cores) => point.cpu_cores / cores);
  const memory = series((point) => point.memory_bytes);
  return h(
    "div.columns",
    chart("CPU by node", times, cpu, { unit: format.percent }),
    chart("Memory by node", times, memory, { unit: format.bytes }),
  );
}

/**
 * The rows with the most CPU time.
 * @template {Schemas["Traffic"]} Row
 * @param {string} title @param {Row[]} rows @param {(row: Row) => Child} cell @param {Schemas["Traffic"]} total
 */
export function busiest(title, rows, cell, total) {
  if (!rows.length) return empty("No traffic in the last hour", "This list fills when functions are invoked.");
  return grid(
    `${title}s by CPU time`,
    [
      { title, cell },
      { title: "CPU time", class: "number", cell: (row) => format.duration(row.cpu_ms) },
      { title: "Share", class: "number", cell: (row) => format.percent(row.cpu_ms / (total.cpu_ms || 1)) },
      { title: "Invocations", class: "number optional", cell: (row) => format.number(row.invocations) },
    ],
    rows.slice(0, BUSIEST_ROWS),
  );
}
