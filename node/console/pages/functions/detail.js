// One function. Without a name, the function that was deployed last.
import {
  ago,
  button,
  can,
  confirm,
  fill,
  filters,
  h,
  header,
  input,
  link,
  region,
  staleNotice,
  tabs,
  text,
} from "../../ui.js";
import { commonFilters, filterOf, neverInvoked, noMatch } from "../logs/index.js";
import { stream } from "../logs/stream.js";
import { RESTART_NOTE, trafficCharts } from "../overview/traffic.js";
import { breakerNotice } from "../queues/index.js";
import { canaryCard } from "./canary.js";
import { badges, chooseFunction, noFunctions } from "./index.js";
import { invokeTab } from "./invoke.js";
import { settingsTab } from "./settings.js";
import { triggersTab } from "./triggers.js";
import { urlList } from "./urls.js";
import { versionsTab } from "./versions.js";

/** @typedef {Schemas["FunctionInfo"]} Version */

/** Opens the latest function, and waits for one if there is none. @param {View} view */
async function latest(view) {
  async function openNewest() {
    const { functions } = await view.api.get("/v1/functions");
    const [newest] = functions.sort((a, b) => Date.parse(b.created_at) - Date.parse(a.created_at));
    if (newest) view.go(link("function", { name: newest.name }), { replace: true });
  }
  await openNewest();
  view.every(1000, () => openNewest().catch(() => {}));
  return [header("Welcome to Orama"), h("div.card", noFunctions())];
}

/** @param {View} view @param {string} name */
function invocationsTab(view, name) {
  const nothing = () => (Object.keys(filterOf(view)).length ? noMatch(link("function", { name })) : neverInvoked(name));
  const list = stream(view, () => ({ ...filterOf(view), function: name }), nothing);
  const charts = region(view, async () => trafficCharts(await view.api.get("/v1/stats", { function: name })), 5000);
  const version = input("version", { type: "number", min: 1, placeholder: "Version", "aria-label": "Version" });
  return [
    breaker(view, name),
    h("div.optional", charts, h("small.muted", RESTART_NOTE)),
    filters(view, [commonFilters(), version], list.restart),
    list,
  ];
}

/** Shows a notice while the function's circuit breaker is open. @param {View} view @param {string} name */
function breaker(view, name) {
  async function load() {
    const { queues } = await view.api.get("/v1/queues");
    return queues.filter((queue) => queue.function === name && queue.breaker_open).map(breakerNotice);
  }
  return region(view, load, 5000);
}

/** @param {View} view @param {Version} version */
function actions(view, { name, status }) {
  const enable = () => view.api.post("/v1/functions/{function}/enable", { function: name }).then(view.reload);
  async function disable() {
    const action = () => view.api.post("/v1/functions/{function}/disable", { function: name });
    if (await confirm("Disable", name, "Requests are rejected, and events stay queued until you enable it.", action))
      view.reload();
  }
  return [
    can("read") && h("a.button", { href: link("queues", { function: name }) }, "Dead letters"),
    can("deploy") && (status === "active" ? button("Disable", disable) : button("Enable", enable, { kind: "primary" })),
  ];
}

/** @param {View} view */
export default async function detail(view) {
  const name = view.query.get("name");
  const parent = /** @type {[string, string]} */ (["Functions", link("functions")]);
  if (!can("read", "deploy")) return name ? [header(name, { parent }), invokeTab(view, name)] : chooseFunction(view);
  if (!name) return latest(view);
  const load = () => view.api.get("/v1/functions/{function}", { function: name, settings: 1, urls: 1 });
  let version = await load();

  const titles = {
    invocations: can("read") && "Invocations",
    versions: "Versions",
    triggers: "Triggers",
    settings: "Settings",
    invoke: can("invoke") && "Invoke",
  };
  const { current, element } = tabs(view, titles, ["name"]);
  const tab = {
    invocations: () => invocationsTab(view, name),
    versions: () => versionsTab(view, name),
    triggers: () => triggersTab(view, name),
    settings: () => settingsTab(version),
    invoke: () => invokeTab(view, name, version.is_public),
  }[current];
  const heading = () => {
    const about = [
      "Deployed ",
      ago(version.created_at),
      version.deployed_by && [" with the key “", text(version.deployed_by, 60), "”"],
    ];
    return header(name, {
      parent,
      about,
      badges: badges(version),
      actions: actions(view, version),
    });
  };
  const newCanary = () => (version.canary_version ? canaryCard(view, name, version.canary_version) : undefined);
  let canary = newCanary();
  const [top, body] = [h("div.stack", heading(), urlList(version), canary), h("div.stack", tab())];

  const page = h("div.stack", top, element, body);
  let loadedAt = Date.now();

  // Polls the function, so that the page updates after a deploy or a status change.
  view.every(3000, async () => {
    const before = version;
    const loaded = await load().catch((/** @type {Error} */ error) => error);
    page.querySelector(":scope > .stale-notice")?.remove();
    if (loaded instanceof Error) return page.prepend(staleNotice(loadedAt, loaded));
    version = loaded;
    loadedAt = Date.now();
    const isSame = version.version === before.version && version.canary_version === before.canary_version;
    const hasSameUrls = JSON.stringify(version.urls) === JSON.stringify(before.urls);
    if (isSame && hasSameUrls && version.status === before.status)
      return document.querySelector("dialog") || canary?.reload();
    canary = newCanary();
    fill(top, heading(), urlList(version), canary);
    if (current === "versions" || current === "settings") fill(body, tab());
  });
  return page;
}
