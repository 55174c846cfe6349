//! Tombstones of recently dropped databases, so that a late entry cannot recreate one.
//!
//! A node that has not yet seen the deletion may still propose for the old database, and the leader may append that
//! entry after the drop. Tombstones are therefore replicated state: they are stored in an internal register, in
//! every snapshot and in the group's hash, so every replica rejects such an entry identically.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;

use orama_proto::sql::{DatabaseId, SqlCode, SqlError, SqlOutcome};
use orama_proto::{Namespace, Timestamp};

use orama_sql::Databases;

/// The key prefix of internal registers.
pub(super) const RESERVED_PREFIX: char = '\0';
pub(super) const KEY: &str = "\0dropped";
/// How many tombstones are kept. The oldest are evicted first. If a write arrives after its tombstone was evicted,
/// orphan cleanup drops the recreated database.
pub(super) const DROPPED_MAX: usize = 1024;

/// The number of internal registers.
pub(super) fn registers(databases: &Databases) -> usize {
    usize::from(databases.register(KEY).is_some())
}

/// The dropped databases, with the index of the entry that dropped them.
#[derive(Debug, Default)]
pub(super) struct Tombstones {
    /// By index, so that the oldest comes first.
    by_index: BTreeMap<u64, DatabaseId>,
    /// The reverse index, in which every transaction is looked up.
    by: HashMap<DatabaseId, u64>,
    changed: bool,
}

impl Tombstones {
    /// Reads the drops from the registers.
    pub(super) fn read(databases: &Databases) -> Self {
        let text = databases.register(KEY).unwrap_or_default();
        Self::parse(&text)
    }

    fn parse(text: &str) -> Self {
        let mut dropped = Self::default();
        for (index, id) in text.lines().filter_map(line) {
            dropped.insert(index, id);
        }
        dropped
    }

    fn insert(&mut self, index: u64, id: DatabaseId) {
        if let Some(old_index) = self.by.insert(id.clone(), index) {
            self.by_index.remove(&old_index);
        }
        self.by_index.insert(index, id);
    }

    /// The entry that dropped it.
    pub(super) fn by(&self, id: &DatabaseId) -> Option<u64> {
        self.by.get(id).copied()
    }

    /// Records a drop.
    pub(super) fn record_drop(&mut self, index: u64, id: DatabaseId) {
        self.insert(index, id);
        while self.by_index.len() > DROPPED_MAX {
            if let Some((_, oldest)) = self.by_index.pop_first() {
                self.by.remove(&oldest);
            }
        }
        self.changed = true;
    }

    /// The register's key and value, if they have changed since the last call.
    pub(super) fn changed(&mut self) -> Option<(String, String)> {
        if !std::mem::take(&mut self.changed) {
            return None;
        }
        let mut text = String::with_capacity(self.by_index.len() * 48);
        for (index, id) in &self.by_index {
            // Writing into a string does not fail.
            let _ = writeln!(text, "{index} {} {}", id.created_at.0, id.namespace);
        }
        Some((KEY.to_owned(), text))
    }
}

fn line(line: &str) -> Option<(u64, DatabaseId)> {
    let mut parts = line.splitn(3, ' ');
    let index = parts.next()?.parse().ok()?;
    let id = DatabaseId {
        created_at: Timestamp(parts.next()?.parse().ok()?),
        namespace: Namespace::parse(parts.next()?).ok()?,
    };
    Some((index, id))
}

/// The outcome of a transaction on a dropped database.
pub(super) fn outcome() -> SqlOutcome {
    let why = "the namespace was deleted; nothing was changed";
    SqlOutcome::RolledBack {
        failed: 0,
        error: SqlError::new(SqlCode::Unavailable, why),
        before: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u64) -> DatabaseId {
        DatabaseId {
            namespace: Namespace::parse(&format!("ns-{}", n % 7)).unwrap(),
            created_at: Timestamp(n),
        }
    }

    /// A snapshot allows 1 MiB per register (`sql/databases/snapshot_stream.rs`).
    #[test]
    fn tombstone_register_fits_in_a_snapshot() {
        let mut dropped = Tombstones::default();
        for n in 0..=DROPPED_MAX as u64 {
            let namespace = Namespace::parse(&format!("{n:040}")).unwrap();
            let created_at = Timestamp(u64::MAX - n);
            dropped.record_drop(
                u64::MAX - n,
                DatabaseId {
                    namespace,
                    created_at,
                },
            );
        }
        let (_, text) = dropped.changed().unwrap();
        assert!(text.len() < 100 << 10, "{}", text.len());
    }

    #[test]
    fn tombstones_are_bounded_and_round_trip() {
        let mut dropped = Tombstones::default();
        assert_eq!(dropped.changed(), None);
        for n in 1..=DROPPED_MAX as u64 + 5 {
            dropped.record_drop(n * 2, id(n));
        }
        dropped.record_drop(9_000, id(7));
        let (key, text) = dropped.changed().unwrap();
        assert!(key.starts_with(RESERVED_PREFIX));
        assert_eq!(dropped.changed(), None, "it is written once");
        let parsed = Tombstones::parse(&text);
        assert_eq!(
            (&parsed.by_index, &parsed.by),
            (&dropped.by_index, &dropped.by)
        );
        assert_eq!(
            (dropped.by_index.len(), dropped.by.len()),
            (DROPPED_MAX, DROPPED_MAX)
        );
        assert_eq!((dropped.by(&id(5)), dropped.by(&id(6))), (None, Some(12)));
        assert_eq!(dropped.by(&id(7)), Some(9_000), "the latest drop wins");
    }
}
