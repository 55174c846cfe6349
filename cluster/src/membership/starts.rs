//! Tracks each member's latest start, to detect a data directory that was restored from an older copy.
//!
//! A node counts its starts in its data directory, tags each with a random mark, and announces it. The other nodes
//! store these announcements. A restored node, or a second node started from a copy, repeats a known start number with
//! a different mark. This needs no leader state and still works after all nodes have restarted.
//!
//! A start counts only once the members have confirmed it. Until then the next start repeats its number and its mark, so
//! a crash does no harm, and a rejected directory never overtakes the known start by restarting.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, io};

use orama_proto::topology::Topology;
use orama_proto::{NodeId, limits};
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};
use tokio::task::spawn_blocking;

use super::tasks;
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

/// What the known starts say about this node and the others.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Verdicts {
    /// Whether the members have confirmed this node's start.
    is_counted: bool,
    /// Nodes that are running on an older copy of their data directory.
    stale: BTreeSet<NodeId>,
}

pub(super) enum Change {
    /// No reachable member knows of a later start of this node.
    Confirm,
    /// Makes the next start repeat this one, because a member has rejected it. Others may have confirmed it.
    Withdraw,
    /// Forgets the starts of members that were restored, so that their newer directories can be put back.
    ForgetOthers,
    /// Another node has announced its start.
    Record(NodeId, Start, Arc<Topology>),
}

/// Handle of the latest starts that this node knows of. Their task ends with this handle, because peers announce their
/// starts also while this node shuts down.
pub(super) struct Starts {
    /// `None` if this start could not be stored. It is then not announced, because the next start would repeat its
    /// number.
    own: Option<Start>,
    task: tasks::Handle<(Change, oneshot::Sender<Verdicts>), Verdicts>,
    /// When the wait for confirmation began. It excludes opening the storage, which may take long.
    waiting_since: OnceLock<Instant>,
}

impl Starts {
    /// Counts a start of this node.
    pub(super) async fn count(dir: &Path, node: NodeId) -> Self {
        let path = dir.to_owned();
        let counted = spawn_blocking(move || count(&path, node))
            .await
            .unwrap_or_else(|panic| Err(panic.into()));
        // Neither a full disk nor a damaged count may keep a node from starting.
        if let Err(error) = &counted {
            tracing::warn!(file = %dir.join(NAME).display(), %error, "cannot record this start, so a restored older copy of the data directory cannot be detected");
        }
        Self::spawn(dir, node, counted.ok())
    }

    /// Creates the state without counting this start. Workers use it, because they get a new identity at each start.
    pub(super) fn uncounted(dir: &Path, node: NodeId) -> Self {
        Self::spawn(dir, node, None)
    }

    fn spawn(dir: &Path, node: NodeId, counted: Option<(Start, BTreeMap<NodeId, Start>)>) -> Self {
        let (own, others) = counted.unzip();
        let file = StartsFile {
            dir: dir.to_owned(),
            node,
            own,
            others: others.unwrap_or_default(),
            verdicts: Verdicts::default(),
            is_closed: false,
        };
        let (task, owner) = tasks::channels();
        tokio::spawn(file.run(owner));
        Self {
            own,
            task,
            waiting_since: OnceLock::new(),
        }
    }

    /// Returns the verdicts once the change is stored, or `None` if the process is ending.
    pub(super) async fn change(&self, change: Change) -> Option<Verdicts> {
        let (done, verdicts) = oneshot::channel();
        self.task.mailbox.send((change, done)).await.ok()?;
        verdicts.await.ok()
    }

    /// The start that this node announces.
    pub(super) fn own(&self) -> Option<Start> {
        self.own
    }

    /// Records another node's start. Returns whether it is that node's latest known start.
    pub(super) async fn record(
        &self,
        node: NodeId,
        start: Start,
        topology: Arc<Topology>,
    ) -> Option<bool> {
        let verdicts = self.change(Change::Record(node, start, topology)).await?;
        Some(!verdicts.stale.contains(&node))
    }

    /// Whether the members have confirmed this start.
    pub(super) fn is_counted(&self) -> bool {
        self.task.state.borrow().is_counted
    }

    /// Whether this start is confirmed, or the wait for that has timed out.
    pub(super) fn is_confirmed(&self, within: Duration) -> bool {
        self.own.is_none()
            || self.is_counted()
            || self.waiting_since.get_or_init(Instant::now).elapsed() >= within
    }

    /// Whether a node runs on an older copy. Such a node is treated as unreachable.
    pub(super) fn is_stale(&self, node: NodeId) -> bool {
        self.task.state.borrow().stale.contains(&node)
    }

    pub(super) fn changes(&self) -> watch::Receiver<Verdicts> {
        self.task.state.clone()
    }
}

/// The state of the task that writes the file.
struct StartsFile {
    dir: PathBuf,
    node: NodeId,
    own: Option<Start>,
    /// The other lines of the file.
    others: BTreeMap<NodeId, Start>,
    verdicts: Verdicts,
    /// Whether the others' starts are no longer recorded.
    is_closed: bool,
}

impl StartsFile {
    async fn run(mut self, mut owner: tasks::Owner<(Change, oneshot::Sender<Verdicts>), Verdicts>) {
        while let Some((change, done)) = owner.mailbox.recv().await {
            self.apply(change).await;
            if *owner.state.borrow() != self.verdicts {
                owner.state.send_replace(self.verdicts.clone());
            }
            let _ = done.send(self.verdicts.clone());
        }
    }

    async fn apply(&mut self, change: Change) {
        match change {
            Change::Confirm => {
                if self.others.remove(&UNCONFIRMED).is_some() {
                    self.store().await;
                }
                self.verdicts.is_counted = true;
            }
            Change::Withdraw => {
                if let Some(own) = self.own
                    && self.others.insert(UNCONFIRMED, own).is_none()
                {
                    self.store().await;
                }
            }
            Change::ForgetOthers => {
                self.is_closed = true;
                self.others.retain(|node, _| *node == UNCONFIRMED);
                self.store().await;
            }
            Change::Record(node, start, topology) => {
                if self.record_latest(node, start, &topology).await {
                    self.verdicts.stale.remove(&node);
                } else {
                    self.verdicts.stale.insert(node);
                }
            }
        }
    }

    async fn record_latest(&mut self, node: NodeId, start: Start, topology: &Topology) -> bool {
        let others = &mut self.others;
        match others.get(&node) {
            Some(known) if *known == start => return true,
            Some(known) if known.number >= start.number => return false,
            _ if self.is_closed => return true,
            _ => {}
        }
        others.retain(|other, _| *other == UNCONFIRMED || topology.nodes.contains_key(other));
        if others.len() <= limits::MEMBERS_MAX {
            others.insert(node, start);
        }
        self.store().await;
        true
    }

    async fn store(&self) {
        let Some(own) = self.own else { return };
        let dir = self.dir.clone();
        let text = to_text(self.node, own, &self.others);
        let stored = spawn_blocking(move || write_atomically(&dir, NAME, &text)).await;
        if let Err(error) = stored.unwrap_or_else(|panic| Err(panic.into())) {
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
    write_atomically(dir, NAME, &to_text(node, own, &known))?;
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

fn to_text(node: NodeId, own: Start, others: &BTreeMap<NodeId, Start>) -> String {
    let lines = [(&node, &own)]
        .into_iter()
        .chain(others)
        .map(|(node, Start { number, mark })| format!("{node} {number} {mark}\n"));
    Vec::from_iter(lines).concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);

    #[tokio::test]
    async fn a_start_from_a_restored_directory_is_detected() {
        let a = tempfile::tempdir().unwrap();
        let b = tempfile::tempdir().unwrap();
        let announce = async |start: &Starts| {
            // The other node restarts before each announcement.
            let other = Starts::count(b.path(), B).await;
            other
                .record(A, start.own().unwrap(), Arc::default())
                .await
                .unwrap()
        };
        let is_accepted = async |start: &Starts| {
            let is_accepted = announce(start).await;
            if is_accepted {
                start.change(Change::Confirm).await;
            }
            is_accepted
        };
        assert!(is_accepted(&Starts::count(a.path(), A).await).await);
        let old = fs::read(a.path().join(NAME)).unwrap();
        let current = Starts::count(a.path(), A).await;
        assert!(is_accepted(&current).await && is_accepted(&current).await);
        let latest = fs::read(a.path().join(NAME)).unwrap();
        fs::write(a.path().join(NAME), old).unwrap();
        for _ in 0..3 {
            let stale = Starts::count(a.path(), A).await;
            // A member that has missed the later start confirms this one first.
            stale.change(Change::Confirm).await;
            assert!(!announce(&stale).await);
            stale.change(Change::Withdraw).await;
            assert!(!is_accepted(&Starts::count(a.path(), A).await).await);
        }
        assert!(is_accepted(&current).await);
        // A crash before the announcement, or before its confirmation is stored, does no harm.
        fs::write(a.path().join(NAME), latest).unwrap();
        Starts::count(a.path(), A).await;
        assert!(announce(&Starts::count(a.path(), A).await).await);
        assert!(is_accepted(&Starts::count(a.path(), A).await).await);
        assert!(is_accepted(&Starts::count(a.path(), A).await).await);
    }

    #[tokio::test]
    async fn a_damaged_start_counter_is_not_reset() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Starts::count(dir.path(), A).await.own().is_some());
        let path = dir.path().join(NAME);
        let text = fs::read_to_string(&path).unwrap();
        for damaged in [text.replace(' ', ""), String::new(), "1 2 3 4\n".into()] {
            fs::write(&path, &damaged).unwrap();
            assert_eq!(Starts::count(dir.path(), A).await.own(), None);
            assert_eq!(fs::read_to_string(&path).unwrap(), damaged);
        }
    }
}
