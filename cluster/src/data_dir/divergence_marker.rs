//! The marker file of a node whose committed entries its cluster has lost. The node does not start while it exists, so
//! nothing overwrites or deletes what may be the only copy.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use orama_proto::GroupId;
use orama_raft::LogDivergence;
use orama_sql::disk::{remove_file, sync_dir};

use super::{DataDirError, write_atomically};

/// It has a line for each group: its number, and a description.
const NAME: &str = "diverged";

/// Why the node stops, and what to do.
pub(crate) const ADVICE: &str = "this node has acknowledged changes that the other members lack, because they were \
    restored from older copies of their data directories. Do not empty its directory, which may have the only copy. \
    Stop all nodes: `orama node recover` compares their directories, and you choose which side to keep";

pub(crate) fn write(dir: &Path, divergences: &[LogDivergence]) -> io::Result<()> {
    let lines = divergences
        .iter()
        .map(|it| format!("{} {it}\n", it.group.0));
    write_atomically(dir, NAME, &Vec::from_iter(lines).concat())
}

fn read(dir: &Path) -> Result<Option<String>, DataDirError> {
    let marker = dir.join(NAME);
    match fs::read(&marker) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(DataDirError::io(&marker, e)),
    }
}

/// Fails if the marker exists.
pub(crate) fn check(dir: &Path) -> Result<(), DataDirError> {
    let Some(text) = read(dir)? else {
        return Ok(());
    };
    let descriptions = text.lines().filter_map(|line| line.split_once(' '));
    Err(DataDirError::Diverged {
        path: dir.to_owned(),
        findings: Vec::from_iter(descriptions.map(|(_, text)| text)).join("; "),
    })
}

/// The groups in which the node has found a divergence. It stops at the first, so there may be more.
pub(crate) fn groups(dir: &Path) -> Result<BTreeSet<GroupId>, DataDirError> {
    let text = read(dir)?.unwrap_or_default();
    let group = |line: &str| line.split_once(' ')?.0.parse().ok().map(GroupId);
    Ok(text.lines().filter_map(group).collect())
}

pub(crate) fn remove(dir: &Path) -> Result<(), DataDirError> {
    let marker = dir.join(NAME);
    remove_file(&marker)
        .and_then(|()| sync_dir(dir))
        .map_err(|e| DataDirError::io(&marker, e))
}
