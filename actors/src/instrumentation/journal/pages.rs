//! Encodes pages of records for transfer between nodes, and merges the pages of several nodes.

use bytes::Bytes;
use orama_cluster::{CallError, Found};
use orama_proto::NodeId;
use orama_proto::gather::{GATHER_MAX_BYTES, GATHER_VERSION, GatherResponse};
use orama_proto::invocation::{InvocationRecord, RECORD_VERSION};
use orama_proto::journal::{JOURNAL_VERSION, JournalPage};
use orama_proto::limits::{LOGS_MAX, MIB};
use orama_proto::record::{self, RecordError};
use serde_bytes::ByteBuf;

use super::handle::weight;

/// Roughly the bytes of all records in one answer. Older ones are left out.
pub(super) const MERGED_MAX_BYTES: usize = 16 * MIB;

/// Leaves out the oldest records beyond the limit of an answer.
pub(super) fn trim(found: Found) -> Found {
    newest(found, GATHER_MAX_BYTES)
}

/// The newest records that together are not larger than `max`, but at least one. Their size in memory is more
/// than their size on the wire.
fn newest(mut found: Found, max: usize) -> Found {
    let mut bytes = 0;
    let fit = found.records.iter().take_while(|record| {
        bytes += weight(record);
        bytes <= max
    });
    let fit = fit.count().max(1);
    keep(&mut found, fit);
    found
}

/// Leaves out all but the first records, and says where they end.
fn keep(found: &mut Found, count: usize) {
    if found.records.len() > count {
        found.records.truncate(count);
        found.next = found.records.last().map(|record| record.id.clone());
    }
}

pub(super) fn write(found: &Found) -> Result<Vec<u8>, RecordError> {
    let page = JournalPage {
        records: encoded(&found.records)?,
        next: found.next.clone(),
        since: found.since,
    };
    record::encode(JOURNAL_VERSION, &page)
}

/// The same for a node of an earlier release, which knows by itself that there may be more than it asked for.
pub(super) fn write_older(found: &Found, limit: usize) -> Result<Vec<u8>, RecordError> {
    let response = GatherResponse {
        records: encoded(&found.records)?,
        cut: found.next.is_some() && found.records.len() < limit,
    };
    record::encode(GATHER_VERSION, &response)
}

fn encoded(records: &[InvocationRecord]) -> Result<Vec<ByteBuf>, RecordError> {
    let encode = |r: &InvocationRecord| record::encode(RECORD_VERSION, r).map(Into::into);
    records.iter().map(encode).collect()
}

/// Reads the answer of a node of this release or of an earlier one, which was asked for `limit` records.
pub(super) fn read(reply: Result<Bytes, CallError>, limit: usize) -> Result<Found, CallError> {
    let bytes = reply?;
    let page = match bytes.first() {
        Some(&GATHER_VERSION) => record::decode::<GatherResponse>(GATHER_VERSION, &bytes)
            .map(|older| (older.cut || older.records.len() >= limit, older.records))
            .map(|(is_cut, records)| (records, is_cut, None, None)),
        _ => record::decode::<JournalPage>(JOURNAL_VERSION, &bytes)
            .map(|page| (page.records, false, page.next, page.since)),
    };
    let (encoded, is_cut, next, since) = page.map_err(|error| CallError::Declined {
        // The log has the node's name, so the id is not used.
        node: NodeId::default(),
        why: error.to_string(),
    })?;
    let mut unreadable = 0_usize;
    let mut records = Vec::with_capacity(encoded.len().min(LOGS_MAX));
    for bytes in encoded.iter().take(LOGS_MAX) {
        match record::decode::<InvocationRecord>(RECORD_VERSION, bytes) {
            Ok(record) => records.push(record),
            Err(_) => unreadable += 1,
        }
    }
    if unreadable > 0 {
        tracing::warn!(unreadable, "a member's records have an unsupported version");
    }
    let last = records.last().filter(|_| is_cut);
    Ok(Found {
        next: next.or_else(|| last.map(|record| record.id.clone())),
        records,
        since,
    })
}

/// The newest records of all answers, newest first: sorted by id, which begins with the time at which a record
/// was queued, as in each node's own journal.
pub(super) fn merge(answers: Vec<Found>, limit: usize) -> Found {
    // Where one node's answer ends, those of the others end too, so that there is no gap.
    let next = answers.iter().filter_map(|a| a.next.clone()).max();
    let since = answers.iter().filter_map(|answer| answer.since).min();
    let mut records: Vec<_> = answers.into_iter().flat_map(|a| a.records).collect();
    if let Some(next) = &next {
        records.retain(|record| record.id >= *next);
    }
    records.sort_by(|a, b| b.id.cmp(&a.id));
    records.dedup_by(|a, b| a.id == b.id);
    let mut all = Found {
        records,
        next,
        since,
    };
    keep(&mut all, limit);
    newest(all, MERGED_MAX_BYTES)
}
