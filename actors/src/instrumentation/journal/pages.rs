//! Encodes pages of records for transfer between nodes, and merges the pages of several nodes.

use bytes::Bytes;
use orama_cluster::{CallError, SearchPage};
use orama_proto::NodeId;
use orama_proto::invocation::InvocationRecord;
use orama_proto::journal::{JOURNAL_VERSION, JournalPage};
use orama_proto::limits::{LOGS_MAX, MIB};
use orama_proto::record::{self, RecordError};
use serde_bytes::ByteBuf;

use super::handle::estimated_size;

/// The maximum bytes of records in one node's page. It is below the journal's own result limit, so that truncation can be
/// detected.
pub(super) const PAGE_MAX_BYTES: usize = 12 * MIB;
/// The approximate size limit of a merged response. Older records are left out.
pub(super) const MERGED_MAX_BYTES: usize = 16 * MIB;

/// Drops the oldest records that exceed the size limit of a response.
pub(super) fn trim(page: SearchPage) -> SearchPage {
    newest(page, PAGE_MAX_BYTES)
}

/// Keeps the newest records that fit in `max` bytes, and at least one. The in-memory size is used as an upper bound for
/// the encoded size.
fn newest(mut page: SearchPage, max: usize) -> SearchPage {
    let mut bytes = 0;
    let fitting = page
        .records
        .iter()
        .take_while(|record| {
            bytes += estimated_size(record);
            bytes <= max
        })
        .count()
        .max(1);
    truncate(&mut page, fitting);
    page
}

/// Keeps the first `count` records, and sets the cursor after them.
fn truncate(page: &mut SearchPage, count: usize) {
    if page.records.len() > count {
        page.records.truncate(count);
        page.next = page.records.last().map(|record| record.id.clone());
    }
}

pub(super) fn write(page: &SearchPage) -> Result<Vec<u8>, RecordError> {
    let wire_page = JournalPage {
        records: encoded(&page.records)?,
        next: page.next.clone(),
        since: page.since,
    };
    record::encode(JOURNAL_VERSION, &wire_page)
}

fn encoded(records: &[InvocationRecord]) -> Result<Vec<ByteBuf>, RecordError> {
    let encode = |r: &InvocationRecord| r.encode().map(Into::into);
    records.iter().map(encode).collect()
}

/// Decodes a member's page.
pub(super) fn read(reply: Result<Bytes, CallError>) -> Result<SearchPage, CallError> {
    let JournalPage {
        records: encoded,
        next,
        since,
    } = record::decode(JOURNAL_VERSION, &reply?).map_err(undecodable)?;
    let mut unreadable = 0_usize;
    let mut records = Vec::with_capacity(encoded.len().min(LOGS_MAX));
    for bytes in encoded.iter().take(LOGS_MAX) {
        match InvocationRecord::decode(bytes) {
            Ok(record) => records.push(record),
            Err(_) => unreadable += 1,
        }
    }
    if unreadable > 0 {
        tracing::warn!(unreadable, "a member's records have an unsupported version");
    }
    Ok(SearchPage {
        records,
        next,
        since,
    })
}

pub(super) fn undecodable(error: RecordError) -> CallError {
    CallError::Declined {
        // A placeholder id is enough, because `gather` logs the name of the node.
        node: NodeId::default(),
        why: error.to_string(),
    }
}

/// The newest records of all responses, newest first: sorted by id, which begins with the time at which a record
/// was queued, as in each node's own journal.
pub(super) fn merge(responses: Vec<SearchPage>, limit: usize) -> SearchPage {
    // The merged page ends at the newest cursor of any node, so that it has no gap.
    let next = responses.iter().filter_map(|a| a.next.clone()).max();
    let since = responses.iter().filter_map(|response| response.since).min();
    let mut records: Vec<_> = responses.into_iter().flat_map(|a| a.records).collect();
    if let Some(next) = &next {
        records.retain(|record| record.id >= *next);
    }
    records.sort_by(|a, b| b.id.cmp(&a.id));
    records.dedup_by(|a, b| a.id == b.id);
    let mut merged = SearchPage {
        records,
        next,
        since,
    };
    truncate(&mut merged, limit);
    newest(merged, MERGED_MAX_BYTES)
}
