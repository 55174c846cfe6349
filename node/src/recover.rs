//! `orama node recover`: disaster recovery after a cluster has lost its quorum. Reports what the remaining data
//! directories contain, and forces a new single-node cluster from one of them.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::Context;
use orama_cli::node_settings::NodeRecoverArgs;
use orama_cluster::recovery::{self, DirectoryReport, GroupReport};
use orama_proto::{GroupId, Timestamp};

use crate::boot::{self, without_source};
use crate::{config, logging};

/// The number of namespaces that are listed for each group. The rest are only counted.
const NAMESPACES_LISTED: usize = 8;

/// Runs the command. Returns its output.
pub fn run(args: NodeRecoverArgs) -> anyhow::Result<String> {
    logging::start_quiet();
    let dir = config::data_dir(args.data_dir, &|name| std::env::var(name).ok())?;
    if args.finish {
        return finish(dir);
    }
    if args.yes {
        return force_new_cluster(dir, &args.others, &args.lose);
    }
    let dirs = std::iter::once(dir).chain(args.others);
    let reports: Result<Vec<DirectoryReport>, _> =
        dirs.map(|dir| recovery::inspect(&dir)).collect();
    Ok(compare(&reports.map_err(without_source)?)?)
}

fn finish(dir: PathBuf) -> anyhow::Result<String> {
    Ok(if recovery::finish(&dir).map_err(without_source)? {
        "Cleanup of orphaned files, modules and databases is enabled again.".into()
    } else {
        format!("{}: there was nothing to finish.", dir.display())
    })
}

fn force_new_cluster(
    dir: PathBuf,
    others: &[PathBuf],
    lost_groups: &[String],
) -> anyhow::Result<String> {
    let lost_groups = lost_groups
        .iter()
        .map(|name| group(name))
        .collect::<anyhow::Result<Vec<GroupId>>>()?;
    let report = boot::runtime()?
        .block_on(recovery::force_new_cluster(&dir, others, &lost_groups))
        .map_err(without_source)?;
    let cluster = report
        .topology
        .cluster
        .map_or_else(String::new, |c| c.to_string());
    Ok(format!(
        "This node is the only member of the new cluster {cluster}.
Start it as usual. Then start the other nodes with empty data directories and --join: they replicate from it.
All namespaces are paused: schedules, triggers and events wait for `orama namespace resume NAME`.
Cleanup of orphaned files, modules and databases is paused. After you have checked the data, run:
  orama node recover --finish --data-dir {}",
        dir.display()
    ))
}

fn group(name: &str) -> anyhow::Result<GroupId> {
    let number = name
        .strip_prefix("data-")
        .and_then(|n| n.parse().ok())
        .filter(|number| *number > 0);
    let invalid = || {
        format!(
            "--accept-data-loss: {name:?} is not a data group; data groups are named data-1, data-2 and so on"
        )
    };
    number.map(GroupId).with_context(invalid)
}

/// Describes each directory, and recommends the directory to recover from.
fn compare(reports: &[DirectoryReport]) -> Result<String, std::fmt::Error> {
    let mut text = String::new();
    let best = match recovery::best(reports) {
        Ok(best) => best,
        Err(error) => return Ok(error.to_string()),
    };
    let diverged = recovery::diverged_groups(reports);
    for report in reports {
        describe(&mut text, report, reports, &diverged)?;
    }
    if !diverged.is_empty() {
        describe_sides(&mut text, reports, &diverged)?;
        return Ok(text);
    }
    let Some(best) = best else { return Ok(text) };
    let dir = best.path.display();
    if reports.len() > 1 {
        writeln!(text, "Start from {dir}.")?;
        for group in best.groups.iter().map(|g| g.group) {
            let most_recent = recovery::most_recent(reports, group);
            if let Some(report) = most_recent.filter(|report| !is_as_recent(best, report, group)) {
                let other = report.path.display();
                writeln!(
                    text,
                    "{other} has a newer copy of {group}, which will be used."
                )?;
            }
        }
    }
    // A directory without a newer group may still have the only copy of a file or a module.
    let others = reports.iter().filter(|report| report.path != best.path);
    let other_dirs: String = others.map(|it| format!(" {}", it.path.display())).collect();
    let lost_groups = recovery::missing(best, reports);
    let data_loss_flags: String = lost_groups
        .map(|g| format!(" --accept-data-loss {}", g.group))
        .collect();
    writeln!(
        text,
        "Nothing was changed. Only if the quorum is permanently lost, back up the directories, then run:
  orama node recover --yes --data-dir {dir}{other_dirs}{data_loss_flags}"
    )?;
    Ok(text)
}

/// Says which directories have the same history of each diverged group. It recommends none, because each side may have
/// acknowledged changes.
fn describe_sides(
    text: &mut String,
    reports: &[DirectoryReport],
    diverged: &BTreeSet<GroupId>,
) -> std::fmt::Result {
    writeln!(
        text,
        "These directories have diverged, and do not have the same committed entries in these groups:"
    )?;
    for group in diverged {
        let mut sides: Vec<Vec<&DirectoryReport>> = Vec::new();
        for report in reports.iter().filter(|it| it.progress(*group).is_some()) {
            let agrees = |other: &&DirectoryReport| !report.has_diverged_from(other, *group);
            match sides.iter_mut().find(|side| side.iter().all(agrees)) {
                Some(side) => side.push(report),
                None => sides.push(vec![report]),
            }
        }
        let listed = reports.iter().flat_map(|report| &report.groups);
        let longest = listed
            .filter(|it| it.group == *group)
            .max_by_key(|it| it.namespaces.len());
        let contents = if *group == GroupId::META {
            ": members, namespaces, functions, keys and secrets".to_owned()
        } else {
            longest.map(namespaces).unwrap_or_default()
        };
        writeln!(text, "  {group}{contents}")?;
        for side in sides {
            let paths = Vec::from_iter(side.iter().map(|it| it.path.display().to_string()));
            if let Some(last) = side.iter().filter_map(|it| it.progress(*group)).max() {
                let paths = paths.join(", ");
                writeln!(
                    text,
                    "    up to entry {} of term {}: {paths}",
                    last.index, last.term
                )?;
            }
        }
    }
    writeln!(
        text,
        "Nothing was changed. A higher entry or term does not tell which side has the changes that you need.
Back up the directories. Then export the databases of one side and keep the other, as the manual describes in
\"Restored and cloned machines\". This command keeps the side of DIRECTORY:
  orama node recover --yes --data-dir DIRECTORY [OTHER DIRECTORIES]"
    )
}

fn is_as_recent(one: &DirectoryReport, other: &DirectoryReport, group: GroupId) -> bool {
    one.progress(group) >= other.progress(group)
}

fn describe(
    text: &mut String,
    report: &DirectoryReport,
    reports: &[DirectoryReport],
    diverged: &BTreeSet<GroupId>,
) -> std::fmt::Result {
    let topology = &report.topology;
    let name = topology.nodes.get(&report.node).map_or("?", |m| &m.name);
    let members: Vec<&str> = topology.nodes.values().map(|m| m.name.as_str()).collect();
    let cluster = topology.cluster.map_or_else(String::new, |c| c.to_string());
    let dir = report.path.display();
    let members = members.join(", ");
    writeln!(
        text,
        "{dir}: node {name} of cluster {cluster} with {members}"
    )?;
    for group in &report.groups {
        let name = group.group.to_string();
        let Some(progress) = group.progress else {
            let state = if group.formed {
                format!("NO COPY HERE{}", namespaces(group))
            } else {
                "was never initialized".into()
            };
            writeln!(text, "  {name:<9} {state}")?;
            continue;
        };
        let is_most_recent = reports.len() > 1
            && diverged.is_empty()
            && recovery::most_recent(reports, group.group)
                .is_some_and(|best| is_as_recent(report, best, group.group));
        let mark = if group.is_marked || diverged.contains(&group.group) {
            ", DIVERGED"
        } else if is_most_recent {
            ", furthest"
        } else {
            ""
        };
        let at = progress.at.map_or_else(
            || "no change in its log".into(),
            |at| format!("newest change {}", Timestamp(at.secs() * 1_000_000)),
        );
        let index = progress.index;
        let term = progress.term;
        writeln!(
            text,
            "  {name:<9} up to entry {index} of term {term}, {at}{mark}"
        )?;
    }
    writeln!(text)
}

/// The namespaces whose databases are lost with a group.
fn namespaces(group: &GroupReport) -> String {
    let listed = group.namespaces.iter().take(NAMESPACES_LISTED);
    let names: Vec<&str> = listed.map(|n| n.as_str()).collect();
    match group.namespaces.len() {
        0 => ", and it holds no database of a known namespace".into(),
        count if count > NAMESPACES_LISTED => {
            let names = names.join(", ");
            let more = count - NAMESPACES_LISTED;
            format!(": the databases of {names} and {more} others")
        }
        _ => format!(": the databases of {}", names.join(", ")),
    }
}
