// A function's versions, what each changed, and rollback.
import { ago, badge, button, can, checkbox, confirm, empty, h, link, table, text, toast } from "../../ui.js";
import { settingsOf } from "./settings.js";

/** @typedef {Schemas["FunctionInfo"]} Version */

/** Newest first. @param {View} view @param {string} name */
export async function allVersions(view, name) {
  const { versions } = await view.api.get("/v1/functions/{function}/versions", { function: name, settings: 1 });
  return versions.filter(({ status }) => status !== "deleted");
}

/** False for a running or aborted canary. @param {Version} version */
const isReleased = ({ canary }) => !canary || canary.state === "promoted";

/** @param {Version[]} all newest first */
export const currentOf = (all) => all.find(isReleased);

/** @param {Version[]} all */
export const canaryOf = (all) => all.find(({ canary }) => canary?.state === "running");

/**
 * The version before the current one. As in `orama function rollback`, a copy counts as the version that it copies, so
 * that the version which was rolled back is not offered again.
 * @param {Version[]} all newest first
 */
export function previousOf(all) {
  let live = currentOf(all)?.version ?? 0;
  for (const item of all.filter(isReleased)) {
    if (item.version < live) return item;
    if (item.version === live) live = item.rolled_back_from ?? live;
  }
}

/**
 * The differences between two versions. Like `orama function versions`, it hides the values of environment variables.
 * @param {Version} before @param {Version} after
 */
function changes(before, after) {
  /** @param {Record<string, string>} a @param {Record<string, string>} b */
  const different = (a = {}, b = {}) => Object.keys({ ...a, ...b }).filter((key) => a[key] !== b[key]);
  const [old, now] = [settingsOf(before), settingsOf(after)];
  const all = [
    before.wasm_cid !== after.wasm_cid && "code changed",
    before.pages_cid !== after.pages_cid && "static assets changed",
    ...different(old, now).map((key) => `${key}: ${old[key] || "none"} → ${now[key] || "none"}`),
    ...different(before.settings?.env_vars, after.settings?.env_vars).map((name) => `env ${name}`),
  ].filter((change) => change !== false);
  return h("div.row", all.length ? all.map((change) => h("code", text(change, 100))) : "No changes");
}

/** @param {View} view @param {Version} current @param {Version} target */
export async function rollBack(view, current, target) {
  const { name, version } = target;
  const isDisabled = current.status !== "active";
  const accessOf = (/** @type {Version} */ item) => String([item.is_public, item.is_internal, item.invocable_by]);
  const consequence = h(
    "div.stack",
    h(
      "p",
      `A copy of version ${version} becomes the current version, and its triggers are restored. `,
      isDisabled && "The function stays disabled. ",
      `Your database and files stay as they are. Differences from version ${current.version}:`,
    ),
    changes(current, target),
    accessOf(current) !== accessOf(target) &&
      checkbox("widen", "Allow it to admit callers whom the current version rejects"),
  );
  /** @param {Record<string, string>} values */
  async function action({ widen }) {
    const body = { version, if_version: current.version, widen_access: !!widen };
    const { triggers } = await view.api.post("/v1/functions/{function}/rollback", { function: name }, body);
    toast(`${name} ${isDisabled ? "is still disabled, with" : "now runs"} a copy of version ${version}`);
    if (triggers?.back.length) toast(`These triggers are back: ${triggers.back.join(", ")}`, "warn");
    if (triggers?.gone.length) toast(`These triggers are gone: ${triggers.gone.join(", ")}`, "warn");
  }
  if (!(await confirm("Roll back", name, consequence, action))) return;
  view.go(link("function", { name, tab: "versions" }));
}

/** @param {View} view @param {string} name */
export function versionsTab(view, name) {
  async function load() {
    const all = await allVersions(view, name);
    const [current] = all.filter(isReleased);
    const hasCanary = !!canaryOf(all);
    return all.map((item, at) => ({ item, before: all.slice(at + 1).find(isReleased), current, hasCanary }));
  }
  return table(view, {
    label: "Versions",
    load,
    empty: empty("No versions", "Deploy the function again to create a version."),
    columns: [
      {
        title: "Version",
        cell: ({ item, current }) => [
          h("strong", `v${item.version} `),
          item === current && badge("current", "info"),
          !isReleased(item) && badge(`${item.canary?.state} canary`, "warn"),
        ],
      },
      {
        title: "Changes",
        class: "wide",
        cell: ({ item, before }) =>
          h(
            "div.row",
            item.rolled_back_from && `Rollback to v${item.rolled_back_from}`,
            before ? changes(before, item) : "First version",
          ),
      },
      { title: "Deployed", cell: ({ item }) => ago(item.created_at) },
      { title: "API key", class: "optional", cell: ({ item }) => item.deployed_by },
      {
        title: "Actions",
        class: "actions",
        cell: ({ item, current, hasCanary }) => [
          can("read") && h("a.button.small", { href: link("function", { name, version: item.version }) }, "Logs"),
          can("deploy") &&
            item !== current &&
            isReleased(item) &&
            !hasCanary &&
            button("Roll back", () => rollBack(view, current, item), {
              kind: "small",
              label: `Roll back to v${item.version}`,
            }),
        ],
      },
    ],
  });
}
