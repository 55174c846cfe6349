// The list of functions.
import {
  ago,
  badge,
  can,
  code,
  empty,
  field,
  fill,
  form,
  format,
  h,
  header,
  input,
  link,
  silentNodes,
  table,
} from "../../ui.js";
import { canOpen, openLink, urlsOf } from "./urls.js";

/** @typedef {Schemas["FunctionInfo"]} Version */

export const noFunctions = () =>
  empty(
    "No functions yet",
    "Deploy one, and it appears here.",
    code("orama function init hello --language js\norama function deploy hello"),
  );

/** @param {Version} info */
export const badges = (info) => [
  badge(`v${info.version}`),
  !!info.canary_version && badge(`canary v${info.canary_version}`, "warn"),
  info.status === "inactive" && badge("disabled", "warn"),
  info.is_public && badge("public", "info"),
  info.is_internal && badge("internal"),
];

/**
 * @param {string} title @param {(calls: Schemas["FunctionCalls"]) => number} value
 * @param {(value: number) => Child} show @returns {Column<Version>}
 */
const measure = (title, value, show, extraClass = "") => ({
  title,
  class: `number ${extraClass}`,
  cell: ({ calls }) => (calls?.count ? show(value(calls)) : h("span.muted", "–")),
  sort: ({ calls }) => (calls?.count ? value(calls) : -1),
});

/** For a key that may invoke functions, but not list them. @param {View} view */
export function chooseFunction(view) {
  const name = field(
    "Function",
    input("name", { required: true }),
    "This API key can invoke functions, but not list them.",
  );
  const chooser = form(name, "Open function", ({ name }) => view.go(link("function", { name })));
  return [header("Functions"), h("div.card.padded", chooser)];
}

/** @param {View} view */
export default function functions(view) {
  if (!can("read", "deploy")) return chooseFunction(view);
  const notes = h("div");
  async function load() {
    const list = await view.api.get("/v1/functions", { calls: 1, urls: 1 });
    fill(notes, silentNodes(list.silent));
    return list.functions;
  }
  const nameOf = (/** @type {Version} */ info) =>
    h("a", { href: link("function", { name: info.name }) }, h("strong", info.name));
  const siteOf = (/** @type {Version} */ info) => {
    const [url] = urlsOf(info);
    return url && !!info.urls?.site?.length && canOpen(info) && openLink(url, new URL(url).host);
  };
  const list = table(view, {
    label: "Functions",
    load,
    refreshMillis: 10_000,
    search: ({ name }) => name,
    empty: noFunctions,
    columns: [
      {
        title: "Name",
        cell: (info) => h("div.row", nameOf(info), badges(info), siteOf(info)),
        sort: ({ name }) => name,
      },
      measure("Invocations", ({ count }) => count, format.number),
      measure(
        "Errors",
        ({ errors }) => errors,
        (errors) => h("span", { class: errors ? "toned bad" : "muted" }, format.number(errors)),
      ),
      measure("Mean duration", ({ total_ms, count }) => total_ms / count, format.duration, "optional"),
      measure("Slowest", ({ slowest_ms }) => slowest_ms, format.duration, "optional"),
      {
        title: "Last invoked",
        class: "number optional",
        cell: (info) => ago(info.last_used),
        sort: (info) => info.last_used ?? "",
      },
      {
        title: "Deployed",
        class: "number optional",
        cell: (info) => ago(info.created_at),
        sort: (info) => info.created_at,
      },
    ],
  });
  const about = "Counts and durations cover 24 hours, or the time since the nodes restarted.";
  return [header("Functions", { about }), notes, list];
}
