// The cluster's nodes and groups, corrected for the nodes that do not respond.

/** @param {View} view */
export async function clusterStatus(view) {
  const status = await view.api.get("/v1/admin/cluster");
  for (const node of status.nodes) if (status.silent.includes(node.name)) node.state = "unreachable";
  const up = new Set(status.nodes.filter(({ state }) => state !== "unreachable").map(({ id }) => id));
  for (const group of status.groups) {
    // Clears a stale leader. Without a quorum there is no election, so the API still reports the last leader.
    const hasQuorum = !group.voters.length || 2 * group.voters.filter((id) => up.has(id)).length > group.voters.length;
    if (!hasQuorum || !up.has(group.leader ?? "")) group.leader = null;
  }
  return status;
}
