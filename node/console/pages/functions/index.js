// The list of functions.
import { ago, badge, code, empty, fill, format, h, header, link, silentNodes, table } from "../../ui.js";

/** @typedef {Schemas["FunctionInfo"]} Version */

export const noFunctions = () =>
  empty(
    "No functions yet",
    "Deploy one, and it appears here.",
    code("orama function init hello --language js\norama function deploy hello"),
  );

/** @param {Version} one */
export const badges = (one) => [
  badge(`v${one.version}`),
  one.status === "inactive" && badge("disabled", "warn"),
  one.is_public && badge("public", "info"),
  one.is_internal && badge("internal"),
];

/**
 * @param {string} title @param {(calls: Schemas["FunctionCalls"]) => number} value
 * @param {(value: number) => Child} show @returns {Column<Version>}
 */
const measure = (title, value, show, more = "") => ({
  title,
  class: `number ${more}`,
  cell: ({ calls }) => (calls?.count ? show(value(calls)) : h("span.muted", "–")),
  sort: ({ calls }) => (calls?.count ? value(calls) : -1),
});

/** @param {View} view */
export default function functions(view) {
  const notes = h("div");
  async function load() {
    const list = await view.api.get("/v1/functions", { calls: 1 });
    fill(notes, silentNodes(list.silent));
    return list.functions;
  }
  const nameOf = (/** @type {Version} */ one) =>
    h("a", { href: link("function", { name: one.name }) }, h("strong", one.name));
  const list = table(view, {
    label: "Functions",
    load,
    refreshMillis: 10_000,
    search: ({ name }) => name,
    empty: noFunctions,
    columns: [
      { title: "Name", cell: (one) => h("div.row", nameOf(one), badges(one)), sort: ({ name }) => name },
      measure("Invocations", ({ count }) => count, format.number),
      measure(
        "Failed",
        ({ failed }) => failed,
        (failed) => h("span", { class: failed ? "toned bad" : "muted" }, format.number(failed)),
      ),
      measure("Mean duration", ({ total_ms, count }) => total_ms / count, format.duration, "optional"),
      measure("Slowest", ({ slowest_ms }) => slowest_ms, format.duration, "optional"),
      {
        title: "Last invoked",
        class: "number optional",
        cell: (one) => ago(one.last_used),
        sort: (one) => one.last_used ?? "",
      },
      {
        title: "Deployed",
        class: "number optional",
        cell: (one) => ago(one.created_at),
        sort: (one) => one.created_at,
      },
    ],
  });
  return [
    header("Functions", { about: "Counts and durations cover 24 hours, or the time since the nodes restarted." }),
    notes,
    list,
  ];
}
