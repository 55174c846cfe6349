//! Tracks each member's latest start, to detect a data directory that was restored from an older copy.
//!
//! A node counts its starts in its data directory, tags each with a random mark, and announces it. The other nodes
//! store these announcements. A restored node, or a second node started from a copy, repeats a known start number with
//! a different mark. This needs no leader state and still works after all nodes have restarted.
//!
//! A start counts only once the members have confirmed it. Until then the next start repeats its number and its mark, so
//! a crash does no harm, and a rejected directory never overtakes the known start by restarting.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io};

use orama_proto::topology::Topology;
use orama_proto::{NodeId, limits};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::data_dir::write_atomically;

/// The file in the data directory: a line for each node, with its id, the number of its start, and the
/// start's mark. This node's own line is the first.
const NAME: &str = "starts";
/// A line with this id repeats this node's start while that is not confirmed.
const UNCONFIRMED: NodeId = NodeId(0);

/// One start of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Start {
    /// Starts are numbered from 1.
    number: u64,
    /// A random number, which no other start has.
    mark: u64,
}

#[cfg(test)]
impl Start {
    pub(super) fn sample() -> Self {
        Self {
            number: 300,
            mark: 0x1234,
        }
    }
}

/// The latest starts that this node knows of.
#[derive(Debug)]
pub(super) struct Starts {
    dir: PathBuf,
    node: NodeId,
    /// `None` if this start could not be stored. It is then not announced, because the next start would repeat its
    /// number.
    own: Option<Start>,
    /// The other lines of the file.
    others: Mutex<BTreeMap<NodeId, Start>>,
    /// Nodes that are running on an older copy of their data directory.
    stale: Mutex<BTreeSet<NodeId>>,
    confirmed: AtomicBool,
    /// Whether the others' starts are no longer recorded.
    is_closed: AtomicBool,
    /// When the wait for confirmation began. It excludes opening the storage, which may take long.
    waiting_since: OnceLock<Instant>,
}

impl Starts {
    /// Counts a start of this node. Blocks.
    pub(super) fn count(dir: &Path, node: NodeId) -> Self {
        let counted = count(dir, node);
        // Neither a full disk nor a damaged count may keep a node from starting.
        if let Err(error) = &counted {
            tracing::warn!(file = %dir.join(NAME).display(), %error, "cannot record this start, so a restored older copy of the data directory cannot be detected");
        }
        Self::new(dir, node, counted.ok())
    }

    /// Creates the state without counting this start. Workers use it, because they get a new identity at each start.
    pub(super) fn uncounted(dir: &Path, node: NodeId) -> Self {
        Self::new(dir, node, None)
    }

    fn new(dir: &Path, node: NodeId, counted: Option<(Start, BTreeMap<NodeId, Start>)>) -> Self {
        let (own, others) = counted.unzip();
        Self {
            dir: dir.to_owned(),
            node,
            own,
            others: Mutex::new(others.unwrap_or_default()),
            stale: Mutex::default(),
            confirmed: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            waiting_since: OnceLock::new(),
        }
    }

    /// The start that this node announces.
    pub(super) fn own(&self) -> Option<Start> {
        self.own
    }

    /// Records that no reachable member knows of a later start of this node. Blocks.
    pub(super) fn confirm(&self) {
        let mut others = self.others.lock();
        if others.remove(&UNCONFIRMED).is_some() {
            self.store(&others);
        }
        self.confirmed.store(true, Ordering::Relaxed);
    }

    /// Makes the next start repeat this one, because a member has rejected it. Others may have confirmed it. Blocks.
    pub(super) fn withdraw(&self) {
        let mut others = self.others.lock();
        if let Some(own) = self.own
            && others.insert(UNCONFIRMED, own).is_none()
        {
            self.store(&others);
        }
    }

    /// Forgets the starts of members that were restored, so that their newer directories can be put back. Blocks.
    pub(super) fn forget_others(&self) {
        let mut others = self.others.lock();
        self.is_closed.store(true, Ordering::Relaxed);
        others.retain(|node, _| *node == UNCONFIRMED);
        self.store(&others);
    }

    /// Whether the members have confirmed this start.
    pub(super) fn is_counted(&self) -> bool {
        self.confirmed.load(Ordering::Relaxed)
    }

    /// Whether this start is confirmed, or the wait for that has timed out.
    pub(super) fn is_confirmed(&self, within: Duration) -> bool {
        self.own.is_none()
            || self.is_counted()
            || self.waiting_since.get_or_init(Instant::now).elapsed() >= within
    }

    /// Whether a node runs on an older copy. Such a node is treated as unreachable.
    pub(super) fn is_stale(&self, node: NodeId) -> bool {
        self.stale.lock().contains(&node)
    }

    /// Records another node's start. Returns whether it is that node's latest known start. Blocks.
    pub(super) fn record(&self, node: NodeId, start: Start, topology: &Topology) -> bool {
        let is_latest = self.record_latest(node, start, topology);
        let mut stale = self.stale.lock();
        if is_latest {
            stale.remove(&node)
        } else {
            stale.insert(node)
        };
        is_latest
    }

    fn record_latest(&self, node: NodeId, start: Start, topology: &Topology) -> bool {
        let mut others = self.others.lock();
        match others.get(&node) {
            Some(known) if *known == start => return true,
            Some(known) if known.number >= start.number => return false,
            _ if self.is_closed.load(Ordering::Relaxed) => return true,
            _ => {}
        }
        others.retain(|other, _| *other == UNCONFIRMED || topology.nodes.contains_key(other));
        if others.len() <= limits::MEMBERS_MAX {
            others.insert(node, start);
        }
        self.store(&others);
        true
    }

    fn store(&self, others: &BTreeMap<NodeId, Start>) {
        if let Some(own) = self.own
            && let Err(error) = write(&self.dir, self.node, own, others)
        {
            tracing::warn!(%error, "cannot store the start counters; they are kept in memory only");
        }
    }
}

fn count(dir: &Path, node: NodeId) -> io::Result<(Start, BTreeMap<NodeId, Start>)> {
    let (mut known, previous) = match fs::read_to_string(dir.join(NAME)) {
        Ok(text) => {
            let mut known = parse(&text).ok_or_else(damaged)?;
            let own = known.remove(&node).ok_or_else(damaged)?;
            (known, Some(own))
        }
        // The directory is new, or was written by a release that did not count starts.
        Err(e) if e.kind() == ErrorKind::NotFound => (BTreeMap::new(), None),
        Err(e) => return Err(e),
    };
    if let Some(previous) = previous.filter(|start| known.get(&UNCONFIRMED) == Some(start)) {
        return Ok((previous, known));
    }
    let own = Start {
        number: previous.map_or(0, |start| start.number) + 1,
        mark: getrandom::u64()?,
    };
    known.insert(UNCONFIRMED, own);
    write(dir, node, own, &known)?;
    Ok((own, known))
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it is damaged")
}

fn parse(text: &str) -> Option<BTreeMap<NodeId, Start>> {
    let line = |line: &str| {
        let mut words = line.split(' ');
        let node = NodeId(u64::from_str_radix(words.next()?, 16).ok()?);
        let number = words.next()?.parse().ok()?;
        let mark = words.next()?.parse().ok()?;
        let is_at_end = words.next().is_none();
        is_at_end.then_some((node, Start { number, mark }))
    };
    text.lines().map(line).collect()
}

fn write(dir: &Path, node: NodeId, own: Start, others: &BTreeMap<NodeId, Start>) -> io::Result<()> {
    let mut text = String::new();
    for (node, start) in [(&node, &own)].into_iter().chain(others) {
        let Start { number, mark } = start;
        // Writing to a string does not fail.
        let _ = writeln!(text, "{node} {number} {mark}");
    }
    write_atomically(dir, NAME, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    #[test]
    fn a_start_from_a_restored_directory_is_detected() {
        let a = tempfile::tempdir().unwrap();
        let b = tempfile::tempdir().unwrap();
        let topology = Topology::default();
        let announce = |start: &Starts| {
            // The other node restarts before each announcement.
            let other = Starts::count(b.path(), B);
            other.record(A, start.own().unwrap(), &topology)
        };
        let is_accepted = |start: &Starts| {
            let is_accepted = announce(start);
            if is_accepted {
                start.confirm();
            }
            is_accepted
        };
        assert!(is_accepted(&Starts::count(a.path(), A)));
        let old = fs::read(a.path().join(NAME)).unwrap();
        let current = Starts::count(a.path(), A);
        assert!(is_accepted(&current) && is_accepted(&current));
        let latest = fs::read(a.path().join(NAME)).unwrap();
        fs::write(a.path().join(NAME), old).unwrap();
        for _ in 0..3 {
            let stale = Starts::count(a.path(), A);
            // A member that has missed the later start confirms this one first.
            stale.confirm();
            assert!(!announce(&stale));
            stale.withdraw();
            assert!(!is_accepted(&Starts::count(a.path(), A)));
        }
        assert!(is_accepted(&current));
        // A crash before the announcement, or before its confirmation is stored, does no harm.
        fs::write(a.path().join(NAME), latest).unwrap();
        Starts::count(a.path(), A);
        assert!(announce(&Starts::count(a.path(), A)));
        assert!(is_accepted(&Starts::count(a.path(), A)));
        assert!(is_accepted(&Starts::count(a.path(), A)));
    }

    #[test]
    fn a_damaged_start_counter_is_not_reset() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Starts::count(dir.path(), A).own().is_some());
        let path = dir.path().join(NAME);
        let text = fs::read_to_string(&path).unwrap();
        for damaged in [text.replace(' ', ""), String::new(), "1 2 3 4\n".into()] {
            fs::write(&path, &damaged).unwrap();
            assert_eq!(Starts::count(dir.path(), A).own(), None);
            assert_eq!(fs::read_to_string(&path).unwrap(), damaged);
        }
    }
}
