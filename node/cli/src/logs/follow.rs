//! The cursor of `--follow`: tracks the printed records and where the next request starts.
//!
//! Records are sorted by an id that contains a time (UUID v7), but are not written in that order. So the next
//! request begins a little before the newest record, and duplicates are dropped.

use std::collections::BTreeSet;

use orama_proto::invocation::InvocationRecord;

use super::show::sort_by_start;

/// How far back the next request reaches, in milliseconds.
const OVERLAP_MS: u64 = 5_000;
/// How many ids are remembered. Older ids are dropped and not requested again.
const PRINTED_IDS_MAX: usize = 20_000;

/// The position in a function's records.
#[derive(Debug, Default)]
pub struct Cursor {
    /// Printed ids that the next response may repeat.
    printed_ids: BTreeSet<String>,
    /// Records up to this id are no longer requested.
    after: Option<String>,
    has_started: bool,
}

/// The new records of a response.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct NewRecords {
    /// New records, oldest first.
    pub records: Vec<InvocationRecord>,
    /// Whether there were more than the response could hold.
    pub gap: bool,
}

impl Cursor {
    /// The `after` parameter of the next request.
    pub fn after(&self) -> Option<&str> {
        self.after.as_deref()
    }

    /// Never requests records up to `id`, unless the position is already known.
    pub fn start_after(&mut self, id: Option<String>) {
        self.after = self.after.take().or(id);
    }

    /// Adds a response to a request with `limit`, in any order.
    pub fn take(&mut self, mut response: Vec<InvocationRecord>, limit: usize) -> NewRecords {
        let is_first_response = !std::mem::replace(&mut self.has_started, true);
        let is_full = response.len() >= limit;
        let unfiltered_len = response.len();
        response.retain(|r| {
            !self.printed_ids.contains(&r.id)
                && self.after.as_ref().is_none_or(|after| r.id > *after)
        });
        // If a full response has only new records, there may be others between them and the last shown one.
        let gap = !is_first_response && is_full && response.len() == unfiltered_len;
        response.sort_by(|a, b| a.id.cmp(&b.id));
        response.dedup_by(|a, b| a.id == b.id);
        self.printed_ids
            .extend(response.iter().map(|r| r.id.clone()));
        if is_first_response {
            // Older records were left out on purpose, even those within the overlap.
            self.start_after(response.first().map(|r| r.id.clone()));
        }
        self.advance();
        sort_by_start(&mut response);
        NewRecords {
            records: response,
            gap,
        }
    }

    fn advance(&mut self) {
        let Some(newest) = self.printed_ids.last().cloned() else {
            return;
        };
        let horizon = time_of(&newest).map(|at| at.saturating_sub(OVERLAP_MS));
        while let Some(oldest) = self.printed_ids.first() {
            let is_outside_overlap = match (time_of(oldest), horizon) {
                (Some(at), Some(horizon)) => at < horizon,
                // An id without a time: no overlap can be measured.
                _ => true,
            };
            if !is_outside_overlap && self.printed_ids.len() <= PRINTED_IDS_MAX {
                break;
            }
            self.after = self.printed_ids.pop_first();
        }
    }
}

/// Milliseconds since the epoch in a UUID v7.
pub fn time_of(id: &str) -> Option<u64> {
    let uuid = uuid::Uuid::parse_str(id).ok()?;
    if uuid.get_version_num() != 7 {
        return None;
    }
    let (high, _) = uuid.as_u64_pair();
    Some(high >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::invocation::{InvocationStatus, Trigger};
    use orama_proto::{FunctionName, Namespace, RequestId, Timestamp};

    fn id(ms: u64, n: u64) -> String {
        uuid::Builder::from_unix_timestamp_millis(ms, &[n as u8; 10])
            .into_uuid()
            .to_string()
    }

    fn record(id: String) -> InvocationRecord {
        InvocationRecord {
            id,
            request_id: RequestId::from("r"),
            namespace: Namespace::parse("ns").unwrap(),
            function: FunctionName::parse("f").unwrap(),
            version: 1,
            attempt: 1,
            trigger_type: Trigger::Http,
            caller_wallet: String::new(),
            input_size: 0,
            output_size: 0,
            started_at: Timestamp(0),
            completed_at: Timestamp(0),
            duration_ms: 0,
            status: InvocationStatus::Success,
            error_message: String::new(),
            memory_used_mb: 0,
            wasm_logs: vec![],
            dropped_log_lines: 0,
            key_id: None,
            timing: None,
            node: None,
            socket_event: None,
            http: None,
        }
    }

    fn ids(update: &NewRecords) -> Vec<&str> {
        update.records.iter().map(|r| r.id.as_str()).collect()
    }

    /// A fake gateway: returns the newest `limit` records after the cursor, newest first.
    fn fetch(store: &[String], cursor: &Cursor, limit: usize) -> Vec<InvocationRecord> {
        let mut found: Vec<_> = store
            .iter()
            .filter(|id| cursor.after().is_none_or(|after| id.as_str() > after))
            .cloned()
            .collect();
        found.sort();
        found.reverse();
        found.truncate(limit);
        found.into_iter().map(record).collect()
    }

    #[test]
    fn late_records_are_shown_exactly_once() {
        let mut cursor = Cursor::default();
        let mut store = vec![id(1_000, 1), id(9_000, 1)];
        let update = cursor.take(fetch(&store, &cursor, 500), 500);
        assert_eq!(ids(&update), [id(1_000, 1), id(9_000, 1)], "oldest first");
        assert_eq!(cursor.after(), Some(id(1_000, 1).as_str()));
        // This record is older than the newest printed record, but was written after it.
        store.push(id(8_500, 2));
        store.push(id(9_500, 1));
        let update = cursor.take(fetch(&store, &cursor, 500), 500);
        assert_eq!(ids(&update), [id(8_500, 2), id(9_500, 1)]);
        assert_eq!(ids(&cursor.take(fetch(&store, &cursor, 500), 500)).len(), 0);
    }

    #[test]
    fn records_before_the_first_response_are_never_shown() {
        for interval_ms in [1, 100, 10_000] {
            let mut cursor = Cursor::default();
            let mut store: Vec<_> = (1..=1_000).map(|n| id(n * interval_ms, 1)).collect();
            let update = cursor.take(fetch(&store, &cursor, 50), 50);
            assert_eq!(ids(&update), store[950..]);
            store.push(id(1_001 * interval_ms, 1));
            let update = cursor.take(fetch(&store, &cursor, 500), 500);
            assert_eq!(ids(&update), store[1_000..]);
            assert!(!update.gap);
        }
    }

    #[test]
    fn full_response_reports_a_gap_except_the_first() {
        let mut cursor = Cursor::default();
        let mut store: Vec<_> = (0..10).map(|n| id(1_000, n)).collect();
        assert!(!cursor.take(fetch(&store, &cursor, 5), 5).gap);
        store.extend((0..4).map(|n| id(2_000, n)));
        let update = cursor.take(fetch(&store, &cursor, 5), 5);
        assert!(!update.gap && update.records.len() == 4);
        store.extend((0..6).map(|n| id(3_000, n)));
        assert!(cursor.take(fetch(&store, &cursor, 5), 5).gap);
    }

    #[test]
    fn memory_is_bounded_and_ids_without_time_advance() {
        let mut cursor = Cursor::default();
        let many: Vec<_> = (0..PRINTED_IDS_MAX as u64 + 10)
            .map(|n| {
                let random = (n.to_be_bytes())
                    .iter()
                    .chain(&[0, 0])
                    .copied()
                    .collect::<Vec<_>>();
                uuid::Builder::from_unix_timestamp_millis(5, &random.try_into().unwrap())
                    .into_uuid()
                    .to_string()
            })
            .map(record)
            .collect();
        cursor.take(many, usize::MAX);
        assert!(cursor.printed_ids.len() <= PRINTED_IDS_MAX && cursor.after().is_some());

        let mut cursor = Cursor::default();
        cursor.take(vec![record("b".into()), record("a".into())], 500);
        assert_eq!(cursor.after(), Some("b"));
        assert!(
            cursor
                .take(vec![record("b".into())], 500)
                .records
                .is_empty()
        );
    }
}
