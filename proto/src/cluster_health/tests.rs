//! The verdict begins with the worst problem.

use crate::Timestamp;
use crate::api::UnusableReplica;
use crate::load::LoadReport;

use super::*;

fn node(n: u8, state: &str) -> ClusterNode {
    ClusterNode {
        id: format!("000000000000000{n}"),
        name: format!("n{n}"),
        addresses: vec![format!("/ip4/10.0.0.{n}/tcp/4001")],
        role: "voter".into(),
        state: state.into(),
        version: "0.1.0".into(),
        zone: None,
        machine: None,
        load: Some(LoadReport::default()),
        free_bytes: None,
        clock_ahead_ms: None,
        needed_bytes: None,
        metadata_differ: false,
        fault: None,
        erasure_overdue: Vec::new(),
        waiting_for: Vec::new(),
        only_copy_of: Vec::new(),
        damaged: Vec::new(),
        lost_files: Vec::new(),
        lacks_master_key: false,
    }
}

fn group(id: u32, leader: Option<u8>) -> ClusterGroup {
    ClusterGroup {
        id,
        name: crate::GroupId(id).to_string(),
        leader: leader.map(|n| format!("000000000000000{n}")),
        term: 3,
        last: 10,
        applied: 10,
        voters: (1..=3).map(|n| format!("000000000000000{n}")).collect(),
        learners: Vec::new(),
        unusable: Vec::new(),
        lost: Vec::new(),
    }
}

fn three_nodes() -> ClusterStatus {
    ClusterStatus {
        diverged: Vec::new(),
        cluster_id: "c0ffee".into(),
        epoch: 7,
        answered_by: "n1".into(),
        nodes: (1..=3).map(|n| node(n, "active")).collect(),
        workers: Vec::new(),
        groups: vec![group(0, Some(1)), group(1, Some(2)), group(2, Some(3))],
        ..ClusterStatus::default()
    }
}

fn lines(status: &ClusterStatus) -> Vec<String> {
    Verdict::new(status).lines()
}

#[test]
fn healthy_cluster_has_no_problems() {
    assert_eq!(
        lines(&three_nodes()),
        ["3 of 3 nodes respond; every group has a leader."]
    );
    assert_eq!(Verdict::new(&three_nodes()).into_problem(), None);
    let alone = ClusterStatus {
        cluster_id: String::new(),
        ..three_nodes()
    };
    assert!(lines(&alone)[0].starts_with("This node runs standalone"));
}

#[test]
fn missing_leader_is_reported_before_an_unreachable_node() {
    let mut status = three_nodes();
    status.groups[2].leader = status.groups[1].leader.clone();
    status.nodes[2].state = "unreachable".into();
    assert_eq!(
        lines(&status),
        [
            "PROBLEM: 2 of 3 nodes respond: n3 cannot be reached.",
            "Also: no group can lose another node.",
        ]
    );
    status.groups[1].leader = None;
    assert_eq!(lines(&status)[0], "PROBLEM: group data-1 has no leader.");
    status.groups[2].leader = None;
    assert_eq!(
        lines(&status)[0],
        "PROBLEM: 2 groups have no leader: data-1 and data-2."
    );
    status.groups[0].leader = None;
    assert!(lines(&status)[0].starts_with("PROBLEM: the metadata has no leader"));
    // An unreachable leader counts as no leader, and a node in `silent` counts as unreachable.
    let mut status = three_nodes();
    status.silent = vec!["n2".into()];
    let lines = lines(&status);
    assert_eq!(lines[0], "PROBLEM: group data-1 has no leader.");
    assert!(lines[1].contains("n2 cannot be reached"), "{lines:?}");
}

#[test]
fn draining_and_mixed_versions_are_only_notes() {
    let mut status = three_nodes();
    status.nodes[0].state = "draining".into();
    status.nodes[1].version = "0.2.0".into();
    assert_eq!(
        lines(&status),
        [
            "3 of 3 nodes respond; every group has a leader.",
            "Note: n1 is draining.",
            "Note: nodes run different versions: 0.1.0 and 0.2.0.",
        ]
    );
    assert_eq!(Verdict::new(&status).into_problem(), None);
}

#[test]
fn group_is_at_risk_if_another_failure_loses_quorum() {
    let mut status = three_nodes();
    status.nodes.extend([node(4, "active"), node(5, "active")]);
    for group in &mut status.groups {
        group.voters = (1..=5).map(|n| format!("000000000000000{n}")).collect();
    }
    status.nodes[4].state = "unreachable".into();
    assert_eq!(lines(&status).len(), 1, "four of five may lose one");
    status.groups[1].voters.truncate(3);
    status.groups[1].voters[2] = status.nodes[4].id.clone();
    assert_eq!(
        lines(&status)[1],
        "Also: group data-1 cannot lose another node."
    );
}

#[test]
fn leaving_node_lists_its_remaining_groups() {
    let mut status = three_nodes();
    status.nodes[2].state = "leaving".into();
    assert_eq!(
        leave_progress(&status, &status.nodes[2]),
        "n3 is leaving: it still holds 3 group(s) (meta, data-1 and data-2) and leads 1"
    );
    for group in &mut status.groups {
        group.voters.retain(|id| *id != status.nodes[2].id);
    }
    assert_eq!(
        leave_progress(&status, &status.nodes[2]),
        "n3 no longer holds any group"
    );
}

#[test]
fn leaving_node_says_what_it_waits_for() {
    let mut status = three_nodes();
    status.nodes[2].state = "leaving".into();
    status.nodes[2].waiting_for = vec!["n1 to catch up with data-1".into()];
    let progress = leave_progress(&status, &status.nodes[2]);
    assert!(
        progress.ends_with(". Waiting for n1 to catch up with data-1"),
        "{progress}"
    );
}

#[test]
fn an_unusable_replica_does_not_count_towards_the_quorum() {
    let with_defect = |defect| {
        let mut status = three_nodes();
        status.groups[2].unusable.push(UnusableReplica {
            node: status.nodes[1].id.clone(),
            defect,
            fenced: vec!["the database of shop".into()],
        });
        assert_eq!(
            groups_losing_quorum_without(&status, &status.nodes[0]),
            ["data-2"]
        );
        assert!(groups_losing_quorum_without(&status, &status.nodes[1]).is_empty());
        lines(&status)
    };
    let at_risk = "Also: group data-2 cannot lose another node.";
    assert_eq!(
        with_defect(ReplicaDefect::Stopped),
        ["PROBLEM: n2 has stopped its replica of data-2.", at_risk]
    );
    assert_eq!(
        with_defect(ReplicaDefect::Fenced),
        ["PROBLEM: n2 has fenced the database of shop.", at_risk]
    );
    assert_eq!(
        with_defect(ReplicaDefect::CatchingUp),
        lines(&three_nodes())
    );
}

#[test]
fn a_lost_database_is_a_problem() {
    let mut status = three_nodes();
    status.groups[1].lost = vec!["the database of shop".into()];
    assert_eq!(
        lines(&status),
        ["PROBLEM: no replica has or can rebuild the database of shop."]
    );
}

#[test]
fn long_lists_are_truncated() {
    assert_eq!(list(["a"]), "a");
    assert_eq!(list(["a", "b", "c"]), "a, b and c");
    assert_eq!(
        list(["a", "b", "c", "d", "e", "f", "g"]),
        "a, b, c, d, e and 2 more"
    );
}

#[test]
fn leader_without_quorum_counts_as_no_leader() {
    let mut status = three_nodes();
    for node in &mut status.nodes[1..] {
        node.state = "unreachable".into();
    }
    let leader = status.nodes[0].id.clone();
    for group in &mut status.groups {
        group.leader = Some(leader.clone());
    }
    let worst = Verdict::new(&status).into_problem().unwrap();
    assert!(worst.starts_with("the metadata has no leader"), "{worst}");
}

#[test]
fn full_disks_clock_skew_and_diverged_metadata_are_problems() {
    let mut status = three_nodes();
    for node in &mut status.nodes {
        node.free_bytes = Some(1 << 40);
        node.clock_ahead_ms = Some(-200);
    }
    assert_eq!(Verdict::new(&status).into_problem(), None);
    assert!(groups_losing_quorum_without(&status, &status.nodes[2]).is_empty());
    status.nodes[0].free_bytes = Some(0);
    status.nodes[1].clock_ahead_ms = Some(300_000);
    status.nodes[2].metadata_differ = true;
    assert_eq!(
        lines(&status)[..3],
        [
            "PROBLEM: n1 is out of disk space and rejects writes.",
            "Also: the metadata of n3 differs from that of the responding node: restart one of them \
             with an empty data directory.",
            "Also: node clocks differ by 300 s, so tokens may be rejected: synchronise them with NTP.",
        ]
    );
    // Two of three must be able to store a change.
    let stopped = groups_losing_quorum_without(&status, &status.nodes[2]);
    assert_eq!(stopped, ["meta", "data-1", "data-2"]);
}

#[test]
fn nodes_that_keep_deleted_data_are_named() {
    let mut status = three_nodes();
    status.nodes[1].erasure_overdue = vec!["log and snapshots".into()];
    let lines = lines(&status);
    assert_eq!(
        lines[0],
        "PROBLEM: n2 is overdue with erasing deleted data (log and snapshots)."
    );
}

#[test]
fn sole_voter_is_a_single_point_of_failure() {
    let mut status = three_nodes();
    status.nodes.truncate(2);
    for group in &mut status.groups {
        group.leader = Some(status.nodes[0].id.clone());
        group.voters.truncate(1);
    }
    assert_eq!(
        lines(&status),
        [
            "2 of 2 nodes respond; every group has a leader.",
            "Note: n1 is a single point of failure: meta, data-1 and data-2 would lose quorum.",
        ]
    );
}

#[test]
fn warnings_add_commands_low_disk_space_and_old_backups() {
    let hours_ago =
        |hours: u64| LastBackup::At(Timestamp(Timestamp::now().0 - hours * 3_600_000_000));
    let mut status = three_nodes();
    for backup in [hours_ago(25), LastBackup::Unknown] {
        assert!(cluster_warnings(&status, backup).warnings.is_empty());
    }
    status.nodes[0].state = "draining".into();
    status.nodes[1].free_bytes = Some(500 << 20);
    let list = cluster_warnings(&status, hours_ago(30));
    assert_eq!(list.summary, "n2 has only 500 MiB of free disk space.");
    assert_eq!(list.warnings[1].code, "BACKUP");
    let shown = list
        .warnings
        .into_iter()
        .map(|it| format!("{:?}: {} {}", it.severity, it.message, it.command.unwrap()));
    assert_eq!(
        Vec::from_iter(shown),
        [
            "Problem: n2 has only 500 MiB of free disk space. orama namespace usage",
            "Problem: The last complete backup is 30 hours old. orama backup DIRECTORY",
            "Note: n1 is draining. orama cluster drain n1 --undo",
        ]
    );
}

#[test]
fn bad_links_and_unstable_nodes_are_named() {
    let pair = |a: &str, b: &str| [a.to_owned(), b.to_owned()];
    let mut status = three_nodes();
    status.network.links_down = vec![pair("n1", "n2")];
    assert_eq!(lines(&status), ["PROBLEM: the link n1 <-> n2 is down."]);
    status.network.unstable = vec!["n3".into()];
    status.network.links_degraded = vec![pair("n1", "n3"), pair("n2", "n3")];
    status.network.raft_heartbeats_ms = [("n1".into(), 450), ("n2".into(), 150)].into();
    let expected = [
        "PROBLEM: n3 has an unstable network: most of its links flap or lose packets.",
        "Also: the link n1 <-> n2 is down.",
        "Note: --raft-heartbeat is 150 ms on n2, but 450 ms on n1.",
    ];
    assert_eq!(lines(&status), expected);
}
