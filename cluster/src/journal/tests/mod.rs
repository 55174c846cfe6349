//! Fixtures for the journal's tests, and a test of concurrent access.

mod chunks;
mod damage;
mod erasure;
mod limits;
mod model;
mod search;
mod space;

use std::fs;
use std::path::PathBuf;

use orama_proto::invocation::{InvocationStatus, LogLevel, LogLine, Trigger};
use orama_proto::limits::LOG_LINE_MAX_BYTES;
use orama_proto::{FunctionName, RequestId, SecretName};
use uuid::{NoContext, Uuid};

use super::*;

/// The start time of the tests, in Unix milliseconds.
const T0: u64 = 1_700_000_000_000;

fn id(ms: u64, counter: u64) -> String {
    let at = uuid::Timestamp::from_unix(NoContext, ms / 1000, (ms % 1000) as u32 * 1_000_000);
    // A counter replaces the random part, so that the order is predictable.
    let mut bytes = *Uuid::new_v7(at).as_bytes();
    bytes[8..].copy_from_slice(&(counter | 1 << 63).to_be_bytes());
    bytes[6] = 0x70;
    bytes[7] = 0;
    Uuid::from_bytes(bytes).to_string()
}

fn record(ns: &str, function: &str, ms: u64, counter: u64) -> InvocationRecord {
    let at = Timestamp(ms * 1_000);
    InvocationRecord {
        id: id(ms, counter),
        request_id: RequestId::from(format!("request-{}", counter % 7).as_str()),
        namespace: Namespace::parse(ns).unwrap(),
        function: FunctionName::parse(function).unwrap(),
        version: counter,
        attempt: 1,
        trigger_type: Trigger::Http,
        caller_wallet: "0xabc".into(),
        input_size: 3,
        output_size: 4,
        started_at: at,
        completed_at: at,
        duration_ms: 1,
        status: InvocationStatus::Success,
        error_message: String::new(),
        memory_used_mb: 1,
        wasm_logs: Vec::new(),
        dropped_log_lines: 0,
        key_id: None,
        timing: None,
        node: None,
        socket_event: None,
        http: None,
    }
}

fn with_logs(mut record: InvocationRecord, bytes: usize) -> InvocationRecord {
    let line = |n: usize| LogLine {
        level: LogLevel::Info,
        message: "x".repeat(n),
        timestamp: record.started_at,
        is_from_platform: false,
    };
    let full = bytes / LOG_LINE_MAX_BYTES;
    record.wasm_logs = (0..full).map(|_| line(LOG_LINE_MAX_BYTES)).collect();
    record.wasm_logs.push(line(bytes % LOG_LINE_MAX_BYTES));
    record
}

fn query_for(ns: &str, function: &str, limit: usize) -> JournalQuery {
    let namespace = Namespace::parse(ns).unwrap();
    JournalQuery::for_function(namespace, FunctionName::parse(function).unwrap(), limit)
}

/// The time `ms` milliseconds after [`T0`].
fn at(ms: u64) -> Timestamp {
    Timestamp((T0 + ms) * 1_000)
}

/// More bytes than a test writes.
const NO_SIZE_LIMIT: u64 = 1 << 40;
/// More time than a search takes.
const NO_TIME_LIMIT: Duration = Duration::from_secs(600);

impl JournalStore {
    fn query(&self, query: &JournalQuery) -> Result<Vec<InvocationRecord>, JournalError> {
        self.search(query, NO_TIME_LIMIT).map(|found| found.records)
    }
}

struct Fixture {
    dir: tempfile::TempDir,
    store: JournalStore,
}

fn fixture() -> Fixture {
    fixture_with_limit(NO_SIZE_LIMIT)
}

fn fixture_with_limit(max_bytes: u64) -> Fixture {
    let dir = tempfile::tempdir().unwrap();
    let store = JournalStore::open(&dir.path().join("journal.redb"), max_bytes).unwrap();
    Fixture { dir, store }
}

impl Fixture {
    fn file(&self) -> PathBuf {
        self.dir.path().join("journal.redb")
    }
    fn set_aside(&self) -> usize {
        let names = fs::read_dir(self.dir.path()).unwrap();
        names
            .filter(|e| {
                let name = e.as_ref().unwrap().file_name();
                name.to_string_lossy().starts_with("journal.redb.damaged-")
            })
            .count()
    }
    fn reopen(self) -> Self {
        let Self { dir, store } = self;
        drop(store);
        let store = JournalStore::open(&dir.path().join("journal.redb"), NO_SIZE_LIMIT).unwrap();
        Self { dir, store }
    }
}

#[test]
fn many_threads_append_query_and_prune() {
    let fixture = fixture();
    std::thread::scope(|scope| {
        for thread in 0..4u64 {
            let store = fixture.store.clone();
            scope.spawn(move || {
                for i in 0..50 {
                    let n = thread * 50 + i;
                    store.append(&[record("aa", "f", T0 + n, n)]).unwrap();
                    store.query(&query_for("aa", "f", 10)).unwrap();
                    if i % 10 == 0 {
                        store.prune(Timestamp(0)).unwrap();
                    }
                }
            });
        }
    });
    assert_eq!(
        fixture
            .store
            .query(&query_for("aa", "f", 500))
            .unwrap()
            .len(),
        200
    );
}
