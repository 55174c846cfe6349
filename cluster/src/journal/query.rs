//! Searches the records of one function or of all functions, newest first.

use std::collections::BinaryHeap;
use std::ops::Bound;
use std::time::Instant;

use orama_proto::invocation::InvocationRecord;
use orama_proto::journal::{HttpFilter, JournalQuery, OriginFilter};
use orama_proto::{RequestId, Timestamp};
use redb::{Database, ReadableDatabase, ReadableTable};

use super::chunk::{self, Entry};
use super::file::Fault;
use super::tables::{self, CHUNKS, TOTALS};
use super::{QUERY_MAX_BYTES, SearchPage, UnreadableCounter};

/// The newest `limit` matching records, newest first.
///
/// Chunks may overlap in time, but a chunk's key is its newest id. A match that is newer than the keys of all unread
/// chunks can therefore be returned. Other matches are buffered: at most one chunk per returned record and per
/// function.
///
/// The search stops at `until` even without results. It reads at least one chunk, so that continuing from `SearchPage::next`
/// always makes progress.
pub(super) fn search(
    db: &Database,
    query: &JournalQuery,
    limit: usize,
    until: Instant,
    unreadable: &UnreadableCounter,
) -> Result<SearchPage, Fault> {
    let txn = db.begin_read()?;
    let table = txn.open_table(CHUNKS)?;
    let functions = functions(&txn.open_table(TOTALS)?, query)?;
    let before = query.before.as_deref().map(str::as_bytes);
    let mut result = SearchPage::default();
    // The newest unread chunk of each function: the id in its key, and the function.
    let mut unread = BinaryHeap::new();
    for (at, prefix) in functions.iter().enumerate() {
        let end = match before {
            Some(before) => tables::overlapping(prefix, before, before).1,
            None => Bound::Excluded(tables::end_of(prefix)),
        };
        unread.extend(newest(&table, prefix, end, query)?.map(|id| (id, at)));
        let mut all = table.range::<&[u8]>(tables::borrowed(&tables::newer_than(prefix, None)))?;
        let oldest = all
            .next()
            .transpose()?
            .and_then(|(key, _)| tables::millis_of(key.value().get(prefix.len()..)?))
            .map(|millis| Timestamp(millis * 1_000));
        result.since = [result.since, oldest].into_iter().flatten().min();
    }
    let mut bytes = 0;
    let mut buffered: BinaryHeap<Match> = BinaryHeap::new();
    loop {
        let is_ready = |found: &Match| unread.peek().is_none_or(|(id, _)| found.id > *id);
        while buffered.peek().is_some_and(is_ready)
            && let Some(found) = buffered.pop()
        {
            match InvocationRecord::decode(&found.record) {
                // The first record is returned regardless of its size.
                Ok(_) if bytes + found.record.len() > QUERY_MAX_BYTES && bytes > 0 => {
                    result.next = result.records.last().map(|r| r.id.clone());
                    return Ok(result);
                }
                Ok(record) => {
                    bytes += found.record.len();
                    result.records.push(record);
                }
                Err(error) => unreadable.count_and_warn(1, &found.id, &error),
            }
            if result.records.len() == limit {
                let has_more = !buffered.is_empty() || !unread.is_empty();
                let last = result.records.last().filter(|_| has_more);
                result.next = last.map(|record| record.id.clone());
                return Ok(result);
            }
        }
        let Some((id, at)) = unread.pop() else {
            return Ok(result);
        };
        let prefix = functions.get(at).map_or(&[][..], Vec::as_slice);
        let key = [prefix, &id].concat();
        if let Some(value) = table.get(key.as_slice())? {
            open(query, &key, value.value(), unreadable, &mut buffered);
        }
        let older = newest(&table, prefix, Bound::Excluded(key), query)?;
        if older.as_ref().is_some_and(|older| *older >= id) {
            return Err(Fault::Damaged("its keys are not in order".to_owned()));
        }
        unread.extend(older.map(|id| (id, at)));
        // All unread records are older than this chunk's newest record.
        if Instant::now() >= until && before.is_none_or(|before| *id < *before) {
            let newest = buffered.pop().filter(|found| found.id == id);
            result
                .records
                .extend(newest.and_then(|found| decode(&found.record)));
            // Ids are text, so this conversion loses nothing.
            result.next = Some(String::from_utf8_lossy(&id).into_owned());
            return Ok(result);
        }
    }
}

/// The key prefixes of the functions that a query covers.
fn functions(
    totals: &impl ReadableTable<&'static [u8], (u64, u64)>,
    query: &JournalQuery,
) -> Result<Vec<Vec<u8>>, Fault> {
    if let Some(function) = &query.function {
        return Ok(vec![tables::prefix(&query.namespace, function)]);
    }
    let range = tables::newer_than(&tables::namespace_prefix(&query.namespace), None);
    let rows = totals.range::<&[u8]>(tables::borrowed(&range))?;
    rows.map(|row| Ok(row?.0.value().to_vec())).collect()
}

/// The id in the key of a function's newest chunk before `end` that may have records of the query.
fn newest(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    prefix: &[u8],
    end: Bound<Vec<u8>>,
    query: &JournalQuery,
) -> Result<Option<Vec<u8>>, Fault> {
    let range = (tables::newer_than(prefix, query.after.as_deref()).0, end);
    if is_empty(&range) {
        return Ok(None);
    }
    let row = table.range::<&[u8]>(tables::borrowed(&range))?.next_back();
    let key = row.transpose()?.map(|(key, _)| key.value().to_vec());
    Ok(key.and_then(|key| key.get(prefix.len()..).map(<[u8]>::to_vec)))
}

/// Whether a range is empty. redb rejects ranges that end before they begin.
fn is_empty((start, end): &tables::Keys) -> bool {
    match (start, end) {
        (Bound::Included(start), Bound::Excluded(end))
        | (Bound::Excluded(start), Bound::Included(end) | Bound::Excluded(end)) => start >= end,
        (Bound::Included(start), Bound::Included(end)) => start > end,
        _ => false,
    }
}

/// A record that matches. Ordered by id, which is unique.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Match {
    id: Vec<u8>,
    record: Vec<u8>,
}

fn open(
    query: &JournalQuery,
    key: &[u8],
    value: &[u8],
    unreadable: &UnreadableCounter,
    buffered: &mut BinaryHeap<Match>,
) {
    let filters_by_request = query.request_id.is_some() || query.trace.is_some();
    if filters_by_request
        && !chunk::read_unchecked(value).any(|entry| matches_request(query, &entry))
    {
        return;
    }
    let Some(entries) = chunk::read(key, value) else {
        unreadable.count_and_warn(
            chunk::count(value),
            key,
            &"the chunk's checksum does not match",
        );
        return;
    };
    let after = query.after.as_deref().unwrap_or_default().as_bytes();
    let before = query.before.as_deref().map(str::as_bytes);
    let is_in_range = |id: &[u8]| id > after && before.is_none_or(|before| id < before);
    let matches = entries.into_iter().filter(|entry| {
        is_in_range(entry.id)
            && matches_request(query, entry)
            && matches_content(query, entry.record)
    });
    buffered.extend(matches.map(|e| Match {
        id: e.id.to_vec(),
        record: e.record.to_vec(),
    }));
}

/// Whether a record matches the query's request id and trace. This decodes nothing.
fn matches_request(query: &JournalQuery, entry: &Entry<'_>) -> bool {
    let request = query.request_id.as_ref().map(|id| id.as_str().as_bytes());
    let trace = || RequestId::from(std::str::from_utf8(entry.request_id).ok()?).trace();
    request.is_none_or(|id| entry.request_id == id)
        && (query.trace.is_none() || query.trace == trace())
}

/// Whether a record matches the query's statuses, version, text, duration, origin and HTTP filter.
fn matches_content(query: &JournalQuery, record: &[u8]) -> bool {
    let statuses = &query.statuses;
    let http = &query.http;
    let version = query.version;
    let text = &query.text;
    let slower_than = query.slower_than;
    if statuses.is_empty()
        && version.is_none()
        && text.is_none()
        && slower_than.is_none()
        && http.is_empty()
        && query.origin.is_empty()
    {
        return true;
    }
    // An unreadable record does not match. It is counted only when a search tries to return it.
    decode(record).is_some_and(|record| {
        let lines = record.wasm_logs.iter().map(|line| &line.message);
        let mut texts = lines.chain([&record.error_message]);
        let contains_text =
            |text: &String| record.request_id.as_str() == text || texts.any(|it| it.contains(text));
        let is_selected = |status| http.statuses.iter().any(|range| range.contains(&status));
        let has_status =
            statuses.contains(&record.status) || record.response_status().is_some_and(is_selected);
        (has_status || statuses.is_empty() && http.statuses.is_empty())
            && matches_method_and_path(http, &record)
            && matches_origin(&query.origin, &record)
            && version.is_none_or(|version| record.version == version)
            && slower_than.is_none_or(|time| record.total_time() >= time)
            && text.as_ref().is_none_or(contains_text)
    })
}

fn matches_origin(filter: &OriginFilter, record: &InvocationRecord) -> bool {
    (filter.node.is_none() || filter.node.as_deref() == record.node.as_deref())
        && (filter.user.is_none() || filter.user.as_deref() == record.end_user())
}

fn matches_method_and_path(filter: &HttpFilter, record: &InvocationRecord) -> bool {
    let http = record.http.as_ref();
    let path = http.and_then(|http| http.path.as_deref());
    let has_method = |method: &str| http.is_some_and(|it| it.method.eq_ignore_ascii_case(method));
    let has_prefix = |prefix: &str| path.is_some_and(|path| path.starts_with(prefix));
    filter.method.as_deref().is_none_or(has_method)
        && filter.path_prefix.as_deref().is_none_or(has_prefix)
}

fn decode(record: &[u8]) -> Option<InvocationRecord> {
    InvocationRecord::decode(record).ok()
}
