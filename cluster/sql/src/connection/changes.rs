//! A checksum of the rows that an entry changed. It is equal on replicas that made the same changes.

use std::collections::BTreeMap;

use orama_proto::sql::SqlRules;
use rusqlite::types::ValueRef;
use xxhash_rust::xxh3::xxh3_128;

use super::super::meter;
use super::super::raw::{RowChange, RowObserver};

/// Accumulates a hash of every changed row.
#[derive(Debug, Default)]
pub(super) struct Changes {
    sum: u128,
    /// The rules of the entry that runs.
    rules: SqlRules,
    buffer: Vec<u8>,
    /// A row got the maximum rowid, after which SQLite would pick rowids at random.
    pub(super) largest_rowid: bool,
    /// A row could not be read.
    pub(super) lost: bool,
    /// The tables with a changed row, while somebody asks for them.
    pub(super) tables: Option<BTreeMap<Vec<u8>, ChangeKinds>>,
}

/// How the rows of a table were changed, besides inserts.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ChangeKinds {
    pub(crate) has_deletes: bool,
    pub(crate) has_updates: bool,
    /// The same, by triggers and the actions of foreign keys.
    pub(crate) has_nested_deletes: bool,
    pub(crate) has_nested_updates: bool,
}

/// How much of the buffer is kept between two entries.
const BUFFER_RETAINED_BYTES: usize = 64 << 10;

impl Changes {
    pub(super) fn begin(&mut self, rules: SqlRules) {
        self.rules = rules;
        self.sum = 0;
        self.largest_rowid = false;
        self.lost = false;
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_RETAINED_BYTES);
    }
    pub(super) fn take(&mut self) -> u128 {
        std::mem::take(&mut self.sum)
    }
    /// Hashes the rowid that the update hook reports. The rowid in a [`RowChange`] is undefined for some changes and
    /// for WITHOUT ROWID tables.
    pub(super) fn rowid(&mut self, deleted: bool, table: &str, rowid: i64) {
        if self.rules == SqlRules::First || table == super::STATE_TABLE {
            return;
        }
        self.largest_rowid |= !deleted && rowid == i64::MAX;
        self.add(xxh3_128(&rowid.to_le_bytes()));
    }
    /// Rotates the sum before adding, so that order matters and equal changes do not cancel out.
    fn add(&mut self, hash: u128) {
        self.sum = self.sum.rotate_left(5).wrapping_add(hash);
    }
}

impl RowObserver for Changes {
    fn row(&mut self, change: &RowChange<'_>) {
        if change.table == super::STATE_TABLE.as_bytes() {
            return;
        }
        if let Some(tables) = &mut self.tables {
            let kinds = match tables.get_mut(change.table) {
                Some(kinds) => kinds,
                None => tables.entry(change.table.to_vec()).or_default(),
            };
            kinds.has_deletes |= change.kind == b'D';
            kinds.has_updates |= change.kind == b'U';
            kinds.has_nested_deletes |= change.kind == b'D' && change.is_nested;
            kinds.has_nested_updates |= change.kind == b'U' && change.is_nested;
        }
        let (old_rowid, new_rowid) = match self.rules {
            SqlRules::First => (change.old_rowid, change.new_rowid),
            // `rowid` hashes them separately.
            _ => (0, 0),
        };
        if change.kind != b'D' && new_rowid == i64::MAX {
            self.largest_rowid = true;
        }
        let buffer = &mut self.buffer;
        buffer.clear();
        buffer.push(change.kind);
        put(buffer, b'n', change.table);
        buffer.extend_from_slice(&old_rowid.to_le_bytes());
        buffer.extend_from_slice(&new_rowid.to_le_bytes());
        for values in [change.old, change.new] {
            buffer.extend_from_slice(&(values.len() as u64).to_le_bytes());
            for value in values {
                match value {
                    ValueRef::Null => buffer.push(b'0'),
                    ValueRef::Integer(value) => put(buffer, b'i', &value.to_le_bytes()),
                    ValueRef::Real(value) => put(buffer, b'r', &value.to_bits().to_le_bytes()),
                    ValueRef::Text(text) => put(buffer, b't', text),
                    ValueRef::Blob(blob) => put(buffer, b'b', blob),
                }
            }
        }
        // Charge by size, because a row of any length takes only a few VM steps.
        meter::work(buffer.len());
        let hash = xxh3_128(buffer);
        self.add(hash);
    }
    fn lost(&mut self) {
        self.lost = true;
    }
}

fn put(buffer: &mut Vec<u8>, kind: u8, bytes: &[u8]) {
    buffer.push(kind);
    buffer.extend_from_slice(&(bytes.len() as u64).to_le_bytes());
    buffer.extend_from_slice(bytes);
}
