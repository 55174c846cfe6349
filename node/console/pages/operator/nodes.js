// Nodes: the state, load, disk and version of members and workers.
import { badge, button, can, confirm, format, h, header, region, table, text, toast } from "../../ui.js";
import { nodeCharts, REFRESH_MILLIS } from "./load.js";
import { clusterStatus } from "./status.js";
import { problemsOf, warningNotice } from "./warnings.js";

/** @type {Record<string, Tone>} */
const TONES = { active: "good", draining: "warn", leaving: "warn" };

/** @param {View} view */
async function loadNodes(view) {
  const { nodes, workers = [], groups } = await clusterStatus(view);
  return [...nodes, ...workers].map((node) => ({
    ...node,
    leads: groups.filter(({ leader }) => leader === node.id).length,
    canDrain: nodes.length > 1 && node.role !== "worker",
  }));
}

/** @param {View} view */
export default function nodes(view) {
  /** @param {Schemas["ClusterNode"]} node */
  async function drain({ id, name, state }) {
    const undo = state === "draining";
    const action = () => view.api.post("/v1/admin/cluster/nodes/{node}/drain", { node: id }, { undo });
    const consequence =
      "It hands its Raft leaderships to other nodes, and takes no forwarded work until you undo this.";
    if (!(await (undo ? action() : confirm("Drain node", name, consequence, action)))) return;
    toast(`${name} is ${undo ? "active again" : "draining"}`);
    await Promise.all([list.reload(), problems.reload()]);
  }

  const list = table(view, {
    label: "Nodes",
    load: () => loadNodes(view),
    refreshMillis: REFRESH_MILLIS,
    empty: "This node has not joined its cluster yet.",
    columns: [
      {
        title: "Node",
        cell: ({ name, zone }) => [h("strong", text(name)), zone && h("span.muted", " ", text(zone))],
        sort: ({ name }) => name,
      },
      {
        title: "State",
        cell: ({ state, waiting_for = [] }) => [
          badge(state, TONES[state] ?? "bad"),
          waiting_for.map((reason) => h("div.muted", "Waits for ", text(reason))),
        ],
        sort: ({ state }) => state,
      },
      { title: "Role", class: "optional", cell: ({ role }) => (role === "worker" ? role : "member") },
      { title: "Leads", class: "number optional", cell: ({ leads }) => format.plural(leads, "group") },
      {
        title: "Running",
        class: "number",
        cell: ({ load }) => (load ? `${format.number(load.running)} of ${format.number(load.capacity)}` : "–"),
        sort: ({ load }) => load?.running ?? -1,
      },
      { title: "Queued", class: "number", cell: ({ load }) => (load ? format.number(load.queued) : "–") },
      {
        title: "Free disk",
        class: "number",
        cell: ({ free_bytes }) => (free_bytes == null ? "–" : format.bytes(free_bytes)),
        sort: ({ free_bytes }) => free_bytes ?? -1,
      },
      { title: "Version", cell: ({ version }) => version },
      can("operator") && {
        title: "Actions",
        class: "actions",
        cell(node) {
          const verb = { active: "Drain", draining: "Undo drain" }[node.state];
          const options = { kind: "small", label: `${verb} ${node.name}` };
          return node.canDrain && verb && button(verb, () => drain(node), options);
        },
      },
    ],
  });
  const loadProblems = async () => problemsOf(await view.api.get("/v1/admin/warnings")).map(warningNotice);
  const problems = region(view, loadProblems, REFRESH_MILLIS);
  return [
    header("Nodes", { about: "Members hold data and run functions. Workers only run functions." }),
    problems,
    list,
    region(view, async () => nodeCharts(await view.api.get("/v1/admin/stats")), REFRESH_MILLIS),
  ];
}
