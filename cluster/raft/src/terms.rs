//! Which leader wrote which committed entries. A replica stores this for the entries that it purges, so that it can
//! still tell whether a returning replica has the same history.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use orama_proto::atomic_file;
use orama_proto::{GroupId, record};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::fault::StorageFault;
use super::log::GroupLog;
use super::types::Position;

const VERSION: u8 = 1;
/// Older terms are forgotten.
const TERMS_MAX: usize = 1024;

/// Consecutive entries of one leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Term {
    first: u64,
    last: Position,
}

fn has_same_leader(one: Position, other: Position) -> bool {
    (one.term, one.leader) == (other.term, other.leader)
}

/// The terms of a replica's committed entries, oldest first. Entries that arrived in a snapshot leave a gap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms(Vec<Term>);

impl Terms {
    /// Whether two replicas have committed different entries at some index.
    pub fn conflict_with(&self, other: &Self) -> bool {
        let conflict = |ours: &Term, theirs: &Term| {
            ours.first <= theirs.last.index
                && theirs.first <= ours.last.index
                && !has_same_leader(ours.last, theirs.last)
        };
        let mut ours = self.0.iter();
        ours.any(|ours| other.0.iter().any(|theirs| conflict(ours, theirs)))
    }

    /// The index of the last entry.
    pub fn last_index(&self) -> Option<u64> {
        self.0.last().map(|term| term.last.index)
    }

    pub(super) fn position(&self, index: u64) -> Option<Position> {
        let covers = |term: &&Term| (term.first..=term.last.index).contains(&index);
        let last = self.0.iter().find(covers)?.last;
        Some(Position { index, ..last })
    }

    /// Adds the entries from `first` through `last`, whose positions `find` returns. It stops at one that is missing.
    pub(super) fn extend(
        &mut self,
        mut first: u64,
        last: u64,
        find: impl Fn(u64) -> Result<Option<Position>, StorageFault>,
    ) -> Result<(), StorageFault> {
        while first <= last {
            let Some(mut end) = find(first)? else { break };
            let mut limit = last;
            while end.index < limit {
                let middle = end.index + (limit - end.index).div_ceil(2);
                match find(middle)?.filter(|at| has_same_leader(*at, end)) {
                    Some(at) => end = at,
                    None => limit = middle - 1,
                }
            }
            self.push(Term { first, last: end });
            first = end.index + 1;
        }
        Ok(())
    }

    fn push(&mut self, mut term: Term) {
        // A crash may have kept entries in the log that are already listed.
        self.0.retain(|known| known.first < term.first);
        let continues = |known: &mut Term| {
            known.last.index + 1 >= term.first && has_same_leader(known.last, term.last)
        };
        if let Some(known) = self.0.pop_if(continues) {
            term.first = known.first;
        }
        self.0.push(term);
        self.0.drain(..self.0.len().saturating_sub(TERMS_MAX));
    }

    /// The terms of a group's purged entries. They are unknown if the file is missing or damaged. Blocks.
    pub(super) fn read(snapshot_dir: &Path, group: GroupId) -> Self {
        let bytes = fs::read(path(snapshot_dir, group)).unwrap_or_default();
        Self::decode(&bytes).unwrap_or_default()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (sum, body) = bytes.split_first_chunk()?;
        if u64::from_le_bytes(*sum) != xxh3_64(body) {
            return None;
        }
        record::decode(VERSION, body).ok()
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let body = record::encode(VERSION, self).map_err(io::Error::other)?;
        Ok([&xxh3_64(&body).to_le_bytes()[..], &body].concat())
    }
}

/// The name starts like those of the group's snapshots, so the file is deleted with them.
fn path(snapshot_dir: &Path, group: GroupId) -> PathBuf {
    snapshot_dir.join(format!("{:08x}-purged.terms", group.0))
}

/// Stores the terms of the entries through `last`, before they are purged. Blocks.
pub(super) fn record_purged(
    snapshot_dir: &Path,
    group: GroupId,
    log: &GroupLog,
    last: Position,
) -> io::Result<()> {
    // Otherwise a leader's snapshot replaces these entries, which may never have been committed.
    if log.position(last.index).map_err(io::Error::other)? != Some(last) {
        return Ok(());
    }
    let first = log.ends().0.map_or(0, |purged| purged.index);
    let mut terms = Terms::read(snapshot_dir, group);
    let known = terms.clone();
    terms
        .extend(first, last.index, |index| log.position(index))
        .map_err(io::Error::other)?;
    if terms == known {
        return Ok(());
    }
    let path = path(snapshot_dir, group);
    atomic_file::replace(&path, &path.with_extension("tmp"), &terms.encode()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The positions of a log whose terms have these lengths.
    fn log(lengths: &[usize]) -> Vec<Position> {
        let terms = (1..).zip(lengths);
        let terms = terms.flat_map(|(term, length)| std::iter::repeat_n(term, *length));
        let position = |(index, term)| Position {
            term,
            leader: 7,
            index,
        };
        (0..).zip(terms).map(position).collect()
    }

    fn extend(terms: &mut Terms, log: &[Position], first: usize, last: usize) {
        let find = |index| Ok(log.get(index as usize).copied());
        terms.extend(first as u64, last as u64, find).unwrap();
    }

    proptest::proptest! {
        #[test]
        fn overlapping_purges_keep_every_position(
            lengths in proptest::collection::vec(1usize..9, 1..9),
            steps in proptest::collection::vec((0usize..3, 1usize..12), 1..9),
        ) {
            let log = log(&lengths);
            let mut terms = Terms::default();
            let mut purged = 0usize;
            for (repeated, count) in steps {
                let last = (purged + count).min(log.len() - 1);
                extend(&mut terms, &log, purged.saturating_sub(repeated), last);
                purged = last;
            }
            let terms = Terms::decode(&terms.encode().unwrap()).unwrap();
            assert!(terms.0.len() <= lengths.len());
            for at in &log {
                assert_eq!(terms.position(at.index), Some(*at).filter(|at| at.index <= purged as u64));
            }
        }

        #[test]
        fn decoding_arbitrary_bytes_gives_no_terms(bytes: Vec<u8>) {
            assert_eq!(Terms::decode(&bytes), None);
        }
    }

    #[test]
    fn a_replica_that_only_lags_has_no_conflict() {
        let terms = |lengths: &[usize]| {
            let mut terms = Terms::default();
            extend(&mut terms, &log(lengths), 0, 1000);
            terms
        };
        assert!(!terms(&[5, 3]).conflict_with(&terms(&[5, 9, 2])));
        assert!(terms(&[5, 3, 20]).conflict_with(&terms(&[5, 9])));
        assert!(terms(&[6]).conflict_with(&terms(&[5, 1])));
    }

    #[test]
    fn only_the_newest_terms_are_kept() {
        let log = log(&[1; TERMS_MAX + 5]);
        let mut terms = Terms::default();
        extend(&mut terms, &log, 0, log.len());
        assert_eq!((terms.position(4), terms.position(5)), (None, Some(log[5])));
    }
}
