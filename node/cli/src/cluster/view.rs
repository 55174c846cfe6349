//! Shows the cluster as tables, with names instead of ids, and problems in capitals.

use orama_proto::api::{ClusterGroup, ClusterNode, ClusterStatus};
use orama_proto::cluster_health::{defect, is_unreachable, node_name, short_id};

use crate::table::Table;

/// Shows an empty value as `-`, because an empty cell looks like an error.
fn or_dash(text: String) -> String {
    if text.is_empty() { "-".into() } else { text }
}

/// The table of members.
pub(super) fn nodes(status: &ClusterStatus) -> Table {
    let mut table = Table::new(&[
        "NAME",
        "ROLE",
        "STATE",
        "RUNNING/QUEUED",
        "VERSION",
        "ADDRESS",
        "ID",
    ]);
    for node in status.nodes.iter().chain(&status.workers) {
        let is_down = is_unreachable(status, node);
        let load = match node.load {
            Some(load) if !is_down => format!("{}/{}", load.running, load.queued),
            _ => "-".into(),
        };
        let mut address = node.addresses.first().cloned().unwrap_or_default();
        if node.addresses.len() > 1 {
            address.push_str(&format!(" +{}", node.addresses.len() - 1));
        }
        table.row([
            node.name.clone(),
            node.role.clone(),
            if is_down {
                "UNREACHABLE".into()
            } else {
                node.state.clone()
            },
            load,
            node.version.clone(),
            or_dash(address),
            short_id(&node.id),
        ]);
    }
    table
}

/// The table of zones and machines; `None` if no member has either configured.
pub(super) fn locations(status: &ClusterStatus) -> Option<Table> {
    let mut table = Table::new(&["NAME", "ZONE", "MACHINE"]);
    let cell = |name: &Option<String>| or_dash(name.clone().unwrap_or_default());
    for node in &status.nodes {
        table.row([node.name.clone(), cell(&node.zone), cell(&node.machine)]);
    }
    let is_located = |node: &ClusterNode| node.zone.is_some() || node.machine.is_some();
    status.nodes.iter().any(is_located).then_some(table)
}

/// The table of groups.
pub(super) fn groups(status: &ClusterStatus) -> Table {
    let mut table = Table::new(&[
        "GROUP",
        "LEADER",
        "TERM",
        "APPLIED/LAST",
        "VOTERS",
        "LEARNERS",
    ]);
    let names = |group: &ClusterGroup, ids: &[String]| -> String {
        let mut names: Vec<String> = ids
            .iter()
            .map(|id| marked_name(status, group, id))
            .collect();
        names.sort_unstable();
        or_dash(names.join(" "))
    };
    for group in &status.groups {
        let lag = group.last.saturating_sub(group.applied);
        let mut progress = format!("{}/{}", group.applied, group.last);
        if lag > 0 {
            progress.push_str(&format!(" (-{lag})"));
        }
        table.row([
            group.name.clone(),
            match &group.leader {
                Some(id) => marked_name(status, group, id),
                None => "NONE".into(),
            },
            group.term.to_string(),
            progress,
            names(group, &group.voters),
            names(group, &group.learners),
        ]);
    }
    table
}

/// A node's name, marked when the node does not respond or its replica is not usable.
fn marked_name(status: &ClusterStatus, group: &ClusterGroup, id: &str) -> String {
    let node = status.nodes.iter().find(|n| n.id == id);
    let is_down = node.is_some_and(|n| is_unreachable(status, n));
    let name = node_name(status, id);
    match defect(group, id) {
        _ if is_down => format!("{name}(!)"),
        Some(defect) => format!("{name}({})", defect.as_str()),
        None => name,
    }
}

/// The line below the tables, which names the reporting node.
pub(super) fn footer(status: &ClusterStatus) -> String {
    if status.cluster_id.is_empty() {
        return format!("Reported by {}.", status.answered_by);
    }
    format!(
        "Cluster {}, epoch {}, reported by {}.",
        short_id(&status.cluster_id),
        status.epoch,
        status.answered_by
    )
}
