//! Adds advice and a command to each finding about a cluster. Nodes serve the result as `/v1/admin/warnings`.

use crate::Timestamp;
use crate::api::ClusterStatus;
use crate::api::warnings::{Severity, Warning, WarningList};

use super::{Cause, DISK_RESERVED_BYTES, Verdict};

/// The same thresholds as the alerts `OramaDiskFilling` and `OramaBackupOld`.
const DISK_LOW_BYTES: u64 = 1 << 30;
const BACKUP_OLD_HOURS: u64 = 26;

/// When the last complete backup of the whole cluster started.
#[derive(Debug, Clone, Copy)]
pub enum LastBackup {
    At(Timestamp),
    Never,
    Unknown,
}

/// The findings of `orama cluster status`, plus warnings about disk space and backups.
pub fn cluster_warnings(status: &ClusterStatus, backup: LastBackup) -> WarningList {
    let mut verdict = Verdict::new(status);
    for node in &status.nodes {
        if let Some(free @ DISK_RESERVED_BYTES..DISK_LOW_BYTES) = node.free_bytes {
            let name = &node.name;
            let free_mib = free >> 20;
            let text = format!("{name} has only {free_mib} MiB of free disk space");
            verdict.problems.push((text, Cause::Disk));
        }
    }
    let mut last_backup_at = None;
    match backup {
        LastBackup::At(at) => {
            last_backup_at = Some(at);
            let hours = Timestamp::now().secs().saturating_sub(at.secs()) / 3600;
            if hours >= BACKUP_OLD_HOURS {
                let text = format!("the last complete backup is {hours} hours old");
                verdict.problems.push((text, Cause::Backup));
            }
        }
        LastBackup::Never => {
            let text = "there is no complete backup yet".to_owned();
            verdict.notes.push((text, Cause::Backup));
        }
        LastBackup::Unknown => {}
    }
    let worst = verdict.problems.first().map(|(text, _)| text);
    let summary = sentence(worst.unwrap_or(&verdict.healthy), status);
    let problems = verdict.problems.iter().map(|it| (Severity::Problem, it));
    let notes = verdict.notes.iter().map(|it| (Severity::Note, it));
    let mut causes = verdict.problems.iter().map(|(_, cause)| cause);
    let lacks_quorum = causes.any(|cause| matches!(cause, Cause::NoLeader));
    let warnings = problems.chain(notes).map(|(severity, (text, cause))| {
        let (advice, command) = match cause {
            // Does not suggest removing the node, because that needs a quorum.
            Cause::Unreachable(_) if lacks_quorum => {
                ("Start the node again, or check its network.", None)
            }
            Cause::Unreachable(_) if !status.diverged.is_empty() => {
                ("Do not remove or empty a member that has diverged.", None)
            }
            _ => remedy(cause),
        };
        Warning {
            code: code(cause).to_owned(),
            severity,
            message: sentence(text, status),
            advice: advice.to_owned(),
            command,
        }
    });
    WarningList {
        summary,
        last_backup_at,
        warnings: warnings.collect(),
    }
}

/// Adds a full stop, and a capital letter unless the text starts with a node's name.
fn sentence(text: &str, status: &ClusterStatus) -> String {
    let mut sentence = format!("{text}.");
    let first_word = text.split(' ').next().unwrap_or_default();
    if status.nodes.iter().all(|node| node.name != first_word)
        && let Some(first) = sentence.get_mut(..1)
    {
        first.make_ascii_uppercase();
    }
    sentence
}

/// The stable name by which clients recognise a kind of warning.
fn code(cause: &Cause) -> &'static str {
    match cause {
        Cause::Diverged => "MEMBER_DIVERGED",
        Cause::NoLeader => "NO_LEADER",
        Cause::Unreachable(_) => "NODE_UNREACHABLE",
        Cause::Lost => "DATABASE_LOST",
        Cause::Stopped => "REPLICA_STOPPED",
        Cause::Fenced => "DATABASE_FENCED",
        Cause::Damaged => "DATABASE_DAMAGED",
        Cause::FilesLost => "FILES_LOST",
        Cause::MasterKey => "MASTER_KEY_MISSING",
        Cause::AtRisk => "QUORUM_AT_RISK",
        Cause::Network => "NETWORK",
        Cause::Timing => "HEARTBEAT_MISMATCH",
        Cause::NoProgress => "NODE_FAULT",
        Cause::Disk => "DISK_SPACE",
        Cause::MetadataDiffers => "METADATA_DIVERGED",
        Cause::Clocks => "CLOCK_SKEW",
        Cause::Erasure => "ERASURE_OVERDUE",
        Cause::Draining(_) => "NODE_DRAINING",
        Cause::Leaving => "NODE_LEAVING",
        Cause::Indispensable => "SINGLE_POINT_OF_FAILURE",
        Cause::Versions => "MIXED_VERSIONS",
        Cause::Backup => "BACKUP",
    }
}

fn remedy(cause: &Cause) -> (&'static str, Option<String>) {
    let orama = |words: &str| Some(format!("orama {words}"));
    match cause {
        Cause::Diverged => (
            "The other members were restored from older copies. Stop all nodes, compare their directories with this dry run, and choose a side.",
            orama("node recover"),
        ),
        Cause::NoLeader => (
            "Start the missing nodes. If most are lost for good, stop a survivor and inspect it with this dry run.",
            orama("node recover"),
        ),
        Cause::Unreachable(name) => (
            "Start the node again, or check its network. Only if it will not come back, remove it.",
            orama(&format!("cluster leave {name}")),
        ),
        Cause::Lost => (
            "The nodes' logs say why. Restore the namespace from a backup.",
            orama("restore DIRECTORY"),
        ),
        Cause::Damaged => (
            "Check the disk. The node rebuilds the database if an intact copy exists. If not, restore the namespace from a backup.",
            None,
        ),
        Cause::FilesLost => (
            "Upload the files again, or delete them. A backup names them.",
            None,
        ),
        Cause::MasterKey => (
            "Give the node the same ORAMA_MASTER_KEY as the others, and restart it.",
            None,
        ),
        Cause::Stopped => (
            "The node's log says why. Free disk space or repair the disk, and then restart the node.",
            None,
        ),
        Cause::Fenced => (
            "The node rebuilds it by itself. If that takes long, its log says what it needs. This waits for it.",
            orama("cluster status --wait"),
        ),
        Cause::AtRisk => (
            "Do not stop or upgrade another node until the missing ones are back or replaced. This waits for that.",
            orama("cluster status --wait"),
        ),
        Cause::Network => (
            "Check the firewall, the MTU and packet loss between these nodes. Meanwhile calls take other paths.",
            None,
        ),
        Cause::Timing => (
            "Give all members the same value, and restart them one at a time.",
            None,
        ),
        Cause::NoProgress => (
            "Repair the cause, and the node returns by itself. This waits for it.",
            orama("cluster status --wait"),
        ),
        Cause::Disk => (
            "Expand the disk, or delete data. This lists the disk usage of each namespace.",
            orama("namespace usage"),
        ),
        Cause::MetadataDiffers => (
            "Take a backup first. The emptied node then gets its data from the others.",
            orama("backup DIRECTORY"),
        ),
        Cause::Clocks => (
            "Enable time synchronisation on each machine. With systemd, this does it.",
            Some("timedatectl set-ntp true".to_owned()),
        ),
        Cause::Erasure => (
            "The node's log says why. Erasure needs a quorum and free disk space, and waits for fenced databases.",
            None,
        ),
        Cause::Draining(name) => (
            "Make it active again when its maintenance is over.",
            orama(&format!("cluster drain {name} --undo")),
        ),
        Cause::Leaving => ("Keep it running until it has moved its data.", None),
        Cause::Indispensable => (
            "Add a node. A cluster needs three members to survive the loss of one.",
            orama("node run --join ADDRESS"),
        ),
        Cause::Versions => (
            "Upgrade the older nodes, one at a time. Some features are unavailable until then.",
            None,
        ),
        Cause::Backup => (
            "Take a backup with a key in ORAMA_BACKUP_KEY, and schedule one every night.",
            orama("backup DIRECTORY"),
        ),
    }
}
