// One namespace as its operator sees it: traffic, limits, API keys and suspension.
import {
  badge,
  button,
  can,
  card,
  code,
  confirm,
  facts,
  field,
  format,
  formDialog,
  h,
  header,
  link,
  namespace,
  notice,
  region,
  select,
  signIn,
  tabs,
} from "../../ui.js";
import { keysCard } from "../access/keys.js";
import { trafficCharts } from "../overview/traffic.js";
import { limitsCard } from "./limits.js";
import { busiest, REFRESH_MILLIS } from "./load.js";

/** Nothing for an active namespace. @param {Schemas["NamespaceInfo"]} info */
export const stateBadge = ({ suspended, state }) =>
  suspended ? badge("suspended", "bad") : state !== "active" && badge(state, "warn");

/** @param {View} view @param {string} name */
function openAsDeveloper(view, name) {
  const fields = [
    h(
      "p.muted",
      "This creates an API key that expires in an hour. The tenant sees it in the audit log.",
      namespace() && ` It replaces this tab's key for ${namespace()}.`,
    ),
    field("Access", select("scope", { read: "Read only", admin: "Full access" })),
  ];
  return formDialog(`Open ${name} as a developer`, fields, "Open namespace", async ({ scope }) => {
    const key = {
      label: "Operator in the console",
      scopes: [/** @type {Schemas["Scope"]} */ (scope)],
      expires_in: 3600,
    };
    await signIn((await view.api.post("/v1/admin/namespaces/{namespace}/keys", { namespace: name }, key)).api_key);
    view.go(link("overview"));
  });
}

/** @param {View} view @param {Schemas["NamespaceInfo"]} info */
async function switchSuspension(view, { name, suspended }) {
  const verb = suspended ? "unsuspend" : "suspend";
  const action = () => view.api.post(`/v1/admin/namespaces/{namespace}/${verb}`, { namespace: name });
  const consequence =
    "Its requests get 403, its WebSockets close, and its events and schedules wait. Its data is kept.";
  if (await (suspended ? action() : confirm("Suspend namespace", name, consequence, action))) view.reload();
}

/** @param {View} view @param {string} namespace */
async function traffic(view, namespace) {
  const stats = await view.api.get("/v1/admin/stats", { namespace });
  const functions = busiest("Function", stats.functions, (row) => row.function, stats.total);
  return [trafficCharts(stats), card("Functions by CPU time in the last hour", functions)];
}

/** @param {View} view @param {string} name */
async function disk(view, name) {
  const usage = (await view.api.get("/v1/admin/usage")).namespaces.find((item) => item.name === name);
  return facts({
    Database: format.bytes(usage?.database_bytes ?? 0),
    Files: format.bytes(usage?.file_bytes ?? 0),
    "Function versions": format.bytes(usage?.module_bytes ?? 0),
    Logs: format.bytes(usage?.record_bytes ?? 0),
  });
}

/** @param {View} view @param {string} name */
export async function namespacePage(view, name) {
  const info = (await view.api.get("/v1/admin/namespaces")).namespaces.find((item) => item.name === name);
  if (!info) throw new Error(`There is no namespace named ${name}.`);
  const { suspended } = info;
  const actions = can("operator") && [
    h("a.button", { href: link("audit", { tab: "all", namespace: name }) }, "Audit log"),
    !suspended && button("Open as developer", () => openAsDeveloper(view, name)),
    button(suspended ? "Lift suspension" : "Suspend", () => switchSuspension(view, info), {
      kind: suspended ? "primary" : "danger",
    }),
  ];
  const about = `${format.plural(info.functions, "function")} · created ${format.dateTime(info.created_at)}`;
  const { current, element } = tabs(view, { usage: "Usage", limits: "Limits", keys: "API keys" }, ["name"]);
  const content = {
    usage: () => [
      region(view, () => traffic(view, name), REFRESH_MILLIS),
      card(
        "Disk usage",
        region(view, () => disk(view, name)),
      ),
    ],
    limits: () => limitsCard(view, name),
    keys: () => keysCard(view, name),
  };
  const advice = ["Its events and schedules wait until you resume it.", code(`orama namespace resume ${name}`)];
  return [
    header(name, { parent: ["Namespaces", link("namespaces")], badges: stateBadge(info), about, actions }),
    info.state === "paused" && notice("warn", h("div.stack.tight", advice)),
    element,
    content[current](),
  ];
}
