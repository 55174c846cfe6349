// Raft groups: their leaders and replicas.
import { badge, button, can, field, format, formDialog, h, header, select, table, text, toast } from "../../ui.js";
import { REFRESH_MILLIS } from "./load.js";
import { clusterStatus, unusableReplica } from "./status.js";

/** @type {Record<string, string>} */
const DEFECTS = {
  catching_up: "is catching up",
  unreachable: "does not respond",
  fenced: "has a fenced database",
  disk_full: "is out of disk space",
  stopped: "has stopped",
};

/** @param {View} view */
export default function groups(view) {
  /** @type {Map<string, Schemas["ClusterNode"]>} */
  let nodes = new Map();
  const nameOf = (/** @type {string} */ id) => nodes.get(id)?.name ?? id;

  /**
   * @param {Schemas["ClusterGroup"]} group
   * @param {string} id
   */
  function replica(group, id, suffix = "") {
    const defect = unusableReplica(group, id)?.defect;
    const tone = defect === "catching_up" ? "warn" : "bad";
    return [badge([text(nameOf(id)), suffix], defect ? tone : "neutral"), " "];
  }

  /** @param {Schemas["UnusableReplica"]} replica */
  function describe({ node, defect, fenced = [] }) {
    const databases = fenced.length > 0 && [": ", text(fenced.join(", "))];
    return h("div.muted", text(nameOf(node)), ` ${DEFECTS[defect] ?? defect}`, databases);
  }

  /** @param {Schemas["ClusterGroup"]} group */
  function replicas(group) {
    const { voters, learners, unusable = [], lost = [] } = group;
    return [
      voters.toSorted((a, b) => nameOf(a).localeCompare(nameOf(b))).map((id) => replica(group, id)),
      learners.map((id) => replica(group, id, " (learner)")),
      unusable.map(describe),
      lost.length > 0 && h("div", badge("lost", "bad"), " No replica has or can rebuild ", text(lost.join(", "))),
    ];
  }

  /** @param {Schemas["ClusterGroup"]} group */
  function transferButton(group) {
    const { name, leader, voters } = group;
    const usable = voters.filter((id) => !unusableReplica(group, id));
    const candidates = usable.filter((id) => id !== leader && nodes.get(id)?.state === "active");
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
      { title: "Replicas", cell: replicas },
      { title: "Term", class: "number optional", cell: ({ term }) => format.number(term) },
      {
        title: "Last entry",
        class: "number optional",
        cell: ({ last }) => format.number(last),
        sort: ({ last }) => last,
      },
      { title: "Applied", class: "number optional", cell: ({ applied }) => format.number(applied) },
      can("operator") && { title: "Actions", class: "actions", cell: transferButton },
    ],
  });
  const about = "The group meta replicates functions, keys and settings. The data groups replicate the databases.";
  return [header("Raft groups", { about }), list];
}
