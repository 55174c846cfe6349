// Raft groups: their leaders and replicas.
import { badge, button, field, format, formDialog, h, header, select, table, text, toast } from "../../ui.js";
import { REFRESH_MILLIS } from "./load.js";
import { clusterStatus } from "./status.js";

/** @param {View} view */
export default function groups(view) {
  /** @type {Map<string, Schemas["ClusterNode"]>} */
  let nodes = new Map();
  const nameOf = (/** @type {string} */ id) => nodes.get(id)?.name ?? id;

  /** @param {string} id */
  function replica(id, suffix = "") {
    const isDown = nodes.get(id)?.state === "unreachable";
    return [badge([text(nameOf(id)), suffix, isDown && " (unreachable)"], isDown ? "bad" : "neutral"), " "];
  }

  /** @param {Schemas["ClusterGroup"]} group */
  function transferButton({ name, leader, voters }) {
    const candidates = voters.filter((id) => id !== leader && nodes.get(id)?.state === "active");
    async function transfer() {
      const choice = select("node", Object.fromEntries(candidates.map((id) => [id, nameOf(id)])));
      const fields = field("New leader", choice, "Writes to the group wait during the transfer.");
      const action = () =>
        view.api.post("/v1/admin/cluster/groups/{group}/transfer", { group: name }, { node: choice.value });
      if (!(await formDialog(`Transfer the leadership of ${name}`, fields, "Transfer", action))) return;
      toast(`${nameOf(choice.value)} leads ${name}`);
      await list.reload();
    }
    return (
      leader && candidates.length > 0 && button("Transfer", transfer, { kind: "small", label: `Transfer ${name}` })
    );
  }

  const list = table(view, {
    label: "Raft groups",
    async load() {
      const status = await clusterStatus(view);
      nodes = new Map(status.nodes.map((node) => [node.id, node]));
      return status.groups;
    },
    refreshMillis: REFRESH_MILLIS,
    empty: "This node has not joined its cluster yet.",
    columns: [
      { title: "Group", cell: ({ name }) => h("strong", name), sort: ({ id }) => id },
      {
        title: "Leader",
        cell: ({ leader }) => (leader ? nameOf(leader) : badge("no leader", "bad")),
        sort: ({ leader }) => nameOf(leader ?? ""),
      },
      {
        title: "Replicas",
        cell: ({ voters, learners }) => [
          voters.toSorted((a, b) => nameOf(a).localeCompare(nameOf(b))).map((id) => replica(id)),
          learners.map((id) => replica(id, " (learner)")),
        ],
      },
      { title: "Term", class: "number optional", cell: ({ term }) => format.number(term) },
      {
        title: "Last entry",
        class: "number optional",
        cell: ({ last }) => format.number(last),
        sort: ({ last }) => last,
      },
      { title: "Applied", class: "number optional", cell: ({ applied }) => format.number(applied) },
      { title: "Actions", class: "actions", cell: transferButton },
    ],
  });
  const about = "The group meta replicates functions, keys and settings. The data groups replicate the databases.";
  return [header("Raft groups", { about }), list];
}
