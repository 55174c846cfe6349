//! A chunk is one row with consecutive records of one function.
//!
//! A row costs redb about the same regardless of its contents, so many records share a row. The value has this layout,
//! with little-endian numbers:
//!
//! | bytes | field |
//! |---|---|
//! | 1 | [`VERSION`] |
//! | 2 | number of records |
//! | 8 | xxh3 of the key and everything after this field |
//! | … | the records, oldest first: three u32 lengths, then id, request id and the encoded record |
//!
//! The id and the request id are stored outside the record, so that searching for them decodes nothing.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::tables;

/// The maximum number of records in a chunk.
pub(super) const CHUNK_RECORDS: usize = 64;
/// The maximum size of a chunk with several records. With key and headers, this is just under 64 KiB. redb's page sizes
/// are powers of two, so a larger chunk would take twice the space.
pub(super) const CHUNK_BYTES: usize = 63 * 1024;
/// The maximum time between a chunk's first and last record. It bounds how far chunks overlap, and so how many extra
/// chunks a lookup reads.
pub(super) const CHUNK_SPAN_MS: u64 = 100;

const VERSION: u8 = 1;
/// Version, number of records, checksum.
const HEADER: usize = 1 + 2 + 8;
const LENGTHS: usize = 3 * 4;

/// A record in a chunk.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) id: &'a [u8],
    pub(super) request_id: &'a [u8],
    /// The record, encoded by `orama_proto::record`.
    pub(super) record: &'a [u8],
}

impl Entry<'_> {
    fn size(&self) -> usize {
        LENGTHS + self.id.len() + self.request_id.len() + self.record.len()
    }
}

/// How many of the sorted `entries` go into the first chunk.
pub(super) fn first_chunk(entries: &[Entry<'_>]) -> usize {
    let first_millis = entries.first().and_then(|e| tables::millis_of(e.id));
    let mut bytes = 0;
    let fits = |(n, entry): &(usize, &Entry<'_>)| {
        bytes += entry.size();
        // An id without a timestamp gets a chunk of its own.
        let is_within_span = || match (first_millis, tables::millis_of(entry.id)) {
            (Some(first_millis), Some(at)) => at.saturating_sub(first_millis) <= CHUNK_SPAN_MS,
            _ => false,
        };
        *n == 0 || (*n < CHUNK_RECORDS && bytes <= CHUNK_BYTES && is_within_span())
    };
    entries.iter().enumerate().take_while(fits).count()
}

/// Encodes records, oldest first, as a chunk's key and value.
pub(super) fn write(prefix: &[u8], entries: &[Entry<'_>]) -> (Vec<u8>, Vec<u8>) {
    let last = entries.last().map_or(&[][..], |e| e.id);
    let key = [prefix, last].concat();
    let size = HEADER + entries.iter().map(Entry::size).sum::<usize>();
    let mut value = Vec::with_capacity(size);
    value.push(VERSION);
    let count = u16::try_from(entries.len()).unwrap_or(u16::MAX);
    value.extend_from_slice(&count.to_le_bytes());
    value.extend_from_slice(&[0; 8]);
    for entry in entries {
        let parts = [entry.id, entry.request_id, entry.record];
        for part in parts {
            // The size limit of records is far below `u32::MAX`.
            let length = u32::try_from(part.len()).unwrap_or(u32::MAX);
            value.extend_from_slice(&length.to_le_bytes());
        }
        for part in parts {
            value.extend_from_slice(part);
        }
    }
    let sum = checksum(&key, &value);
    if let Some(field) = value.get_mut(HEADER - 8..HEADER) {
        field.copy_from_slice(&sum);
    }
    (key, value)
}

fn checksum(key: &[u8], value: &[u8]) -> [u8; 8] {
    let body = value.get(HEADER..).unwrap_or_default();
    xxh3_64_with_seed(body, xxh3_64(key)).to_le_bytes()
}

/// The unverified record count from a chunk's header, or 1 if it is implausible.
pub(super) fn count(value: &[u8]) -> u64 {
    match *value {
        [VERSION, low, high, ..] => match u16::from_le_bytes([low, high]) {
            count if (1..=CHUNK_RECORDS).contains(&usize::from(count)) => u64::from(count),
            _ => 1,
        },
        _ => 1,
    }
}

/// The unverified records of a chunk, oldest first. Use them only for comparisons. The iterator stops at malformed
/// bytes.
pub(super) fn read_unchecked(value: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    let mut rest = value.get(HEADER..).unwrap_or_default();
    std::iter::from_fn(move || {
        let id_len = length(&mut rest)?;
        let request_len = length(&mut rest)?;
        let record_len = length(&mut rest)?;
        Some(Entry {
            id: rest.split_off(..id_len)?,
            request_id: rest.split_off(..request_len)?,
            record: rest.split_off(..record_len)?,
        })
    })
}

fn length(rest: &mut &[u8]) -> Option<usize> {
    let (bytes, tail) = rest.split_first_chunk()?;
    *rest = tail;
    usize::try_from(u32::from_le_bytes(*bytes)).ok()
}

/// The records of a chunk, oldest first. Returns `None` if the chunk is corrupt.
pub(super) fn read<'a>(key: &[u8], value: &'a [u8]) -> Option<Vec<Entry<'a>>> {
    let sum = value.get(HEADER - 8..HEADER)?;
    if value.first() != Some(&VERSION) || *sum != checksum(key, value) {
        return None;
    }
    let entries: Vec<_> = read_unchecked(value).collect();
    (entries.len() as u64 == count(value)).then_some(entries)
}
