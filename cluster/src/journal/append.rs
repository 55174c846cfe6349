//! Appends records: sorts them, splits them into chunks and writes them in one transaction.

use orama_proto::invocation::InvocationRecord;
use redb::{Database, ReadableTable};

use super::JournalError;
use super::chunk::{self, Entry};
use super::file::{self, Fault};
use super::tables::{self, Totals, Write};

/// One function's records of a batch. They are encoded before the write transaction starts.
pub(super) struct Part {
    prefix: Vec<u8>,
    /// Keys and values, in order.
    chunks: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Part {
    /// The total size of the chunks' values.
    pub(super) fn bytes(&self) -> u64 {
        self.chunks
            .iter()
            .map(|(_, value)| value.len() as u64)
            .sum()
    }
}

/// Sorts the records by function and id, and splits them into chunks. Among duplicates, the last record wins.
pub(super) fn parts(records: &[InvocationRecord]) -> Result<Vec<Part>, JournalError> {
    let mut sorted: Vec<&InvocationRecord> = records.iter().collect();
    sorted.sort_by_key(|&r| (r.function.as_str(), r.namespace.as_str(), &r.id));
    sorted
        .chunk_by(|a, b| a.function == b.function && a.namespace == b.namespace)
        .map(part)
        .collect()
}

fn part(records: &[&InvocationRecord]) -> Result<Part, JournalError> {
    let mut records = records.to_vec();
    records.dedup_by(|later, earlier| {
        let is_duplicate = later.id == earlier.id;
        if is_duplicate {
            *earlier = later;
        }
        is_duplicate
    });
    let mut encoded = Vec::with_capacity(records.len());
    for record in &records {
        let bytes = record
            .encode()
            .map_err(|e| JournalError::Storage(format!("record {}: {e}", record.id)))?;
        encoded.push(bytes);
    }
    let entries: Vec<_> = records
        .iter()
        .zip(&encoded)
        .map(|(record, bytes)| Entry {
            id: record.id.as_bytes(),
            request_id: record.request_id.as_str().as_bytes(),
            record: bytes,
        })
        .collect();
    let prefix = records
        .first()
        .map(|r| tables::prefix(&r.namespace, &r.function))
        .unwrap_or_default();
    let mut chunks = Vec::new();
    let mut rest = entries.as_slice();
    while let Some((head, tail)) = rest.split_at_checked(chunk::first_chunk(rest))
        && !head.is_empty()
    {
        chunks.push(chunk::write(&prefix, head));
        rest = tail;
    }
    Ok(Part { prefix, chunks })
}

pub(super) fn append(db: &Database, parts: &[Part]) -> Result<(), Fault> {
    let txn = file::begin_write(db)?;
    {
        let mut write = Write::open(&txn)?;
        for part in parts {
            let mut total = write.totals(&part.prefix)?;
            for (key, value) in &part.chunks {
                remove_duplicates(&mut write, &part.prefix, value, &mut total)?;
                write.put(key, value, &mut total)?;
            }
            write.set_totals(&part.prefix, total)?;
        }
    }
    Ok(txn.commit()?)
}

/// Removes the records of a new chunk from any existing chunks.
fn remove_duplicates(
    write: &mut Write<'_>,
    prefix: &[u8],
    value: &[u8],
    total: &mut Totals,
) -> Result<(), Fault> {
    let ids: Vec<_> = chunk::read_unchecked(value).map(|e| e.id).collect();
    let (Some(first), Some(last)) = (ids.first(), ids.last()) else {
        return Ok(());
    };
    let mut changed = Vec::new();
    let range = tables::overlapping(prefix, first, last);
    for row in write.chunks.range::<&[u8]>(tables::borrowed(&range))? {
        let (old_key, old) = row?;
        // Chunks often overlap in time, but rarely share a record.
        if contains_any(&ids, old.value())
            && let Some(mut entries) = chunk::read(old_key.value(), old.value())
        {
            entries.retain(|e| ids.binary_search(&e.id).is_err());
            let remainder = (!entries.is_empty()).then(|| chunk::write(prefix, &entries));
            changed.push((old_key.value().to_vec(), remainder));
        }
    }
    for (old_key, remainder) in changed {
        write.remove(&old_key, total)?;
        if let Some((key, value)) = remainder {
            write.put(&key, &value, total)?;
        }
    }
    Ok(())
}

/// Whether a chunk contains any of these ids. Both must be sorted.
fn contains_any(ids: &[&[u8]], old: &[u8]) -> bool {
    let mut ids = ids.iter().peekable();
    for entry in chunk::read_unchecked(old) {
        while ids.next_if(|id| **id < entry.id).is_some() {}
        match ids.peek() {
            Some(id) if **id == entry.id => return true,
            Some(_) => {}
            None => return false,
        }
    }
    false
}
