// A running canary beside the stable version, with the buttons that end it.
import { ago, badge, button, can, card, confirm, format, grid, h, link, region, silentNodes } from "../../ui.js";

/** @param {View} view @param {string} name @param {number} version of the canary */
export function canaryCard(view, name, version) {
  // With the version, a stale page cannot end a later canary.
  const target = { function: `${name}@${version}` };
  /** @param {string} label @param {"promote" | "abort"} verb @param {string} consequence */
  const ending = (label, verb, consequence) => async () => {
    const action = () => view.api.post(`/v1/functions/{function}/${verb}`, target);
    if (await confirm(label, target.function, consequence, action, { danger: verb === "abort" })) view.reload();
  };
  const abort = ending("Abort canary", "abort", "All clients return to the stable version. No migration is undone.");
  const promote = ending("Promote canary", "promote", "It gets all requests and events, and its triggers apply.");

  const comparison = region(view, async () => {
    const status = await view.api.get("/v1/functions/{function}/canary", target);
    const rows = [
      { ...status.stable, version: status.stable_version, role: badge("stable"), share: 100 - status.percent },
      { ...status.canary, version, role: badge("canary", "warn"), share: status.percent },
    ];
    /** @type {Column<(typeof rows)[0]>[]} */
    const columns = [
      {
        title: "Version",
        cell: ({ version, role }) => [h("a", { href: link("function", { name, version }) }, `v${version}`), " ", role],
      },
      { title: "Share", class: "number", cell: ({ share }) => `${share}%` },
      { title: "Requests", class: "number", cell: ({ requests }) => format.number(requests) },
      {
        title: "Errors",
        class: "number",
        cell: (row) => (row.requests ? format.percent(row.errors / row.requests) : "–"),
      },
      { title: "Gave up", class: "number", cell: ({ abandoned }) => format.number(abandoned ?? 0) },
      { title: "p95", class: "number", cell: ({ p95_ms }) => (p95_ms == null ? "–" : format.duration(p95_ms)) },
    ];
    const note = h("small.muted", "Requests that ended since the canary started ", ago(status.started_at), ".");
    return [silentNodes(status.silent), grid("Stable and canary", columns, rows), note];
  });
  const actions = can("deploy") && [button("Abort", abort), button("Promote", promote, { kind: "primary" })];
  return Object.assign(card("Canary release", comparison, actions), { reload: comparison.reload });
}
