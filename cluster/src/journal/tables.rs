//! Keys and tables of the journal.
//!
//! | table | key | value |
//! |---|---|---|
//! | chunks | `namespace 0 function 0 id` of the newest record in it | records, see `chunk.rs` |
//! | totals | `namespace 0 function 0` | records (u64), stored bytes (u64) |
//! | uses | see `uses.rs` | |
//! | about | `format` | [`FORMAT`] |
//!
//! Names contain no zero byte, so a prefix identifies one function. Ids are UUID v7 text, and so sort by time.

use std::collections::BTreeMap;
use std::ops::Bound;

use orama_proto::invocation::first_id_at;
use orama_proto::{FunctionName, Namespace};
use redb::{Database, ReadableDatabase, ReadableTable, Table, TableDefinition, WriteTransaction};

use super::JournalStats;
use super::chunk::{self, CHUNK_SPAN_MS};
use super::file::Fault;

pub(super) const CHUNKS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("chunks");
pub(super) const TOTALS: TableDefinition<'_, &[u8], (u64, u64)> = TableDefinition::new("totals");
const ABOUT: TableDefinition<'_, &str, u64> = TableDefinition::new("about");

/// The version of the layout above. Version 1 had one row per record.
pub(super) const FORMAT: u64 = 2;

/// A range of keys.
pub(super) type Keys = (Bound<Vec<u8>>, Bound<Vec<u8>>);

pub(super) fn prefix(namespace: &Namespace, function: &FunctionName) -> Vec<u8> {
    [namespace.as_str(), "\0", function.as_str(), "\0"]
        .concat()
        .into_bytes()
}

/// The [`prefix`] of a chunk's key.
pub(super) fn prefix_of(key: &[u8]) -> &[u8] {
    let names = key.split_inclusive(|byte| *byte == 0).take(2);
    key.split_at(names.map(<[u8]>::len).sum()).0
}

/// The common key prefix of all functions of a namespace.
pub(super) fn namespace_prefix(namespace: &Namespace) -> Vec<u8> {
    [namespace.as_str(), "\0"].concat().into_bytes()
}

/// The first key after all keys with `prefix`, which must end in a zero byte.
pub(super) fn end_of(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    if let Some(last) = end.last_mut() {
        *last = 1;
    }
    end
}

/// The key range of a function's chunks. With `after`, only chunks with a newer record are included.
pub(super) fn newer_than(prefix: &[u8], after: Option<&str>) -> Keys {
    let start = match after {
        Some(id) => Bound::Excluded([prefix, id.as_bytes()].concat()),
        None => Bound::Included(prefix.to_vec()),
    };
    (start, Bound::Excluded(end_of(prefix)))
}

/// The key range of a function's chunks that may overlap a chunk with the ids from `first` to `last`.
pub(super) fn overlapping(prefix: &[u8], first: &[u8], last: &[u8]) -> Keys {
    let end = match millis_of(last) {
        Some(at) => {
            let end = first_id_at(at.saturating_add(CHUNK_SPAN_MS + 1));
            Bound::Excluded([prefix, end.as_bytes()].concat())
        }
        // An id without a timestamp is always alone in its chunk.
        None => Bound::Included([prefix, last].concat()),
    };
    (Bound::Included([prefix, first].concat()), end)
}

/// Borrows a range in the form that redb takes.
pub(super) fn borrowed(range: &Keys) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (
        range.0.as_ref().map(Vec::as_slice),
        range.1.as_ref().map(Vec::as_slice),
    )
}

/// The Unix time in a record's id, in milliseconds. `None` unless the id is a canonical UUID v7, because other ids do
/// not sort by time.
pub(super) fn millis_of(id: &[u8]) -> Option<u64> {
    // This runs for every record, so it avoids parsing the whole UUID.
    let id: &[u8; 36] = id.try_into().ok()?;
    let mut millis = 0;
    for (at, &byte) in id.iter().enumerate() {
        let digit = match (at, byte) {
            (8 | 13 | 18 | 23, b'-') => continue,
            (8 | 13 | 18 | 23, _) => return None,
            (14, _) if byte != b'7' => return None,
            (_, b'0'..=b'9') => byte - b'0',
            (_, b'a'..=b'f') => byte - b'a' + 10,
            _ => return None,
        };
        if at < 13 {
            millis = millis << 4 | u64::from(digit);
        }
    }
    Some(millis)
}

/// The number and size of a function's records.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Totals {
    pub(super) records: u64,
    pub(super) bytes: u64,
}

impl Totals {
    /// The totals without this chunk.
    pub(super) fn minus(self, value: &[u8]) -> Self {
        Self {
            records: self.records.saturating_sub(chunk::count(value)),
            bytes: self.bytes.saturating_sub(value.len() as u64),
        }
    }
}

/// The tables, open for writing.
pub(super) struct Write<'t> {
    pub(super) chunks: Table<'t, &'static [u8], &'static [u8]>,
    totals: Table<'t, &'static [u8], (u64, u64)>,
}

impl<'t> Write<'t> {
    pub(super) fn open(txn: &'t WriteTransaction) -> Result<Self, Fault> {
        Ok(Self {
            chunks: txn.open_table(CHUNKS)?,
            totals: txn.open_table(TOTALS)?,
        })
    }

    pub(super) fn totals(&self, prefix: &[u8]) -> Result<Totals, Fault> {
        let (records, bytes) = self.totals.get(prefix)?.map_or((0, 0), |t| t.value());
        Ok(Totals { records, bytes })
    }

    pub(super) fn set_totals(&mut self, prefix: &[u8], totals: Totals) -> Result<(), Fault> {
        if totals.records == 0 && self.is_empty(prefix)? {
            self.totals.remove(prefix)?;
        } else {
            // A damaged chunk may have made the count wrong. The row must stay, or pruning would skip the function.
            let records = totals.records.max(1);
            self.totals.insert(prefix, (records, totals.bytes))?;
        }
        Ok(())
    }

    /// Writes a chunk, replacing any chunk with the same key.
    pub(super) fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
        total: &mut Totals,
    ) -> Result<(), Fault> {
        if let Some(old) = self.chunks.insert(key, value)? {
            *total = total.minus(old.value());
        }
        total.records = total.records.saturating_add(chunk::count(value));
        total.bytes = total.bytes.saturating_add(value.len() as u64);
        Ok(())
    }

    /// Removes a chunk.
    pub(super) fn remove(&mut self, key: &[u8], total: &mut Totals) -> Result<(), Fault> {
        if let Some(old) = self.chunks.remove(key)? {
            *total = total.minus(old.value());
        }
        Ok(())
    }

    pub(super) fn is_empty(&self, prefix: &[u8]) -> Result<bool, Fault> {
        let range = newer_than(prefix, None);
        let mut chunks = self.chunks.range::<&[u8]>(borrowed(&range))?;
        Ok(chunks.next().transpose()?.is_none())
    }
}

/// Creates the tables of a new file, and checks an existing file by reading all totals. It never writes to an existing
/// file, which must open even on a full disk.
pub(super) fn check(db: &Database) -> Result<(), Fault> {
    if !has_current_format(db)? {
        create_tables(db)?;
    }
    sum(db).map(drop)
}

/// Whether the file has the current format and all its tables.
fn has_current_format(db: &Database) -> Result<bool, Fault> {
    let read_format = || -> Result<bool, redb::Error> {
        let txn = db.begin_read()?;
        let format = txn.open_table(ABOUT)?.get("format")?.map(|f| f.value());
        txn.open_table(CHUNKS)?;
        txn.open_table(TOTALS)?;
        Ok(format == Some(FORMAT))
    };
    match read_format() {
        Err(redb::Error::TableDoesNotExist(_)) => Ok(false),
        other => Ok(other?),
    }
}

fn create_tables(db: &Database) -> Result<(), Fault> {
    let txn = super::file::begin_write(db)?;
    {
        let mut about = txn.open_table(ABOUT)?;
        let format = about.get("format")?.map(|f| f.value());
        match format {
            Some(FORMAT) => {}
            None => {
                about.insert("format", FORMAT)?;
            }
            Some(other) => {
                return Err(Fault::Damaged(format!(
                    "it has format {other}, this binary reads format {FORMAT}"
                )));
            }
        }
        Write::open(&txn)?;
    }
    Ok(txn.commit()?)
}

/// The bytes of each namespace.
pub(super) fn sizes(db: &Database) -> Result<BTreeMap<Namespace, u64>, Fault> {
    let mut sizes = BTreeMap::new();
    for row in db.begin_read()?.open_table(TOTALS)?.iter()? {
        let (key, totals) = row?;
        let name = key
            .value()
            .split(|byte| *byte == 0)
            .next()
            .and_then(|name| std::str::from_utf8(name).ok());
        if let Some(Ok(namespace)) = name.map(Namespace::parse) {
            *sizes.entry(namespace).or_insert(0) += totals.value().1;
        }
    }
    Ok(sizes)
}

pub(super) fn sum(db: &Database) -> Result<JournalStats, Fault> {
    let mut stats = JournalStats::default();
    for row in db.begin_read()?.open_table(TOTALS)?.iter()? {
        let (records, bytes) = row?.1.value();
        stats.functions += 1;
        stats.records = stats.records.saturating_add(records);
        stats.bytes = stats.bytes.saturating_add(bytes);
    }
    Ok(stats)
}
