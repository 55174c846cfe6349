// The cluster's nodes and groups, corrected for the nodes that do not respond.

/**
 * The server's reason why a node's replica is not usable, if it is not.
 * @param {Schemas["ClusterGroup"]} group
 * @param {string} id
 */
export const unusableReplica = ({ unusable = [] }, id) => unusable.find(({ node }) => node === id);

/** @param {View} view */
export async function clusterStatus(view) {
  const status = await view.api.get("/v1/admin/cluster");
  for (const node of status.nodes) if (status.silent.includes(node.name)) node.state = "unreachable";
  for (const group of status.groups) {
    // Clears a stale leader. Without a quorum there is no election, so the API still reports the last leader.
    const runs = (/** @type {string} */ id) =>
      !["unreachable", "stopped"].includes(unusableReplica(group, id)?.defect ?? "");
    const hasQuorum = !group.voters.length || 2 * group.voters.filter(runs).length > group.voters.length;
    if (!hasQuorum || !runs(group.leader ?? "")) group.leader = null;
  }
  return status;
}
