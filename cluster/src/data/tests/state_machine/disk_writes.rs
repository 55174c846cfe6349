//! When snapshots are due by age, and how much a nearly idle database writes to disk in a simulated day.

use orama_proto::Timestamp;
use orama_sql::{Floor, HistoryOptions};

use super::*;
use crate::data::command::STAMP;
use crate::data::erasure::SCRUBBED;

const DAY_SECONDS: u64 = 24 * 3600;
const ROW_BYTES: u64 = 1_000_000;
/// The Raft log is in memory here. On disk, an entry dirties a page and a commit mark may dirty another, and each was
/// zero-filled before.
const RAFT_LOG_BYTES_PER_WRITE: u64 = 4 * 4096;

fn open(dir: &Path, log: &Log, history_max_bytes: u64) -> Fixture {
    let history = HistoryOptions {
        max_bytes: Some(history_max_bytes),
        ..HistoryOptions::default()
    };
    let options = StateMachineOptions {
        snapshot_entries: 100_000,
        postpone_min_free: 0,
        databases: DatabasesOptions::default().with_history(history),
    };
    Fixture::open_with(dir, log, options)
}

fn fill(fixture: &mut Fixture, id: &DatabaseId, rows: u64) {
    fixture.apply(&[sql(id, "CREATE TABLE t (n)")]);
    let insert = format!("INSERT INTO t VALUES (zeroblob({ROW_BYTES}))");
    for _ in 0..rows {
        assert!(committed(&fixture.apply(&[sql(id, &insert)])[0]));
    }
}

/// Applies a small write with a simulated clock. Returns the size of its command.
fn write_at(fixture: &mut Fixture, id: &DatabaseId, clock: Timestamp) -> u64 {
    let mut command = sql(id, "INSERT INTO t VALUES (1)").encode().unwrap();
    fixture.machine.stamp(&mut command).unwrap();
    command[STAMP][..8].copy_from_slice(&clock.0.to_be_bytes());
    let bytes = command.len() as u64;
    let entry = CommittedEntry {
        at: Fixture::at(fixture.next),
        membership: None,
        command: Some(command),
        needs_reply: true,
    };
    fixture.next += 1;
    assert!(committed(&fixture.replies(vec![entry])[0]));
    bytes
}

/// The bytes that this thread has written to any file. The fixture does all its work on this thread.
fn bytes_written() -> u64 {
    let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    let written = counters.lines().find_map(|it| it.strip_prefix("wchar: "));
    written.unwrap().parse().unwrap()
}

/// The full size is 300 MB with a write every minute. The quick size divides the database, the history's size limit
/// and the number of writes by three.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn a_nearly_idle_database_writes_at_most_four_of_its_sizes_a_day() {
    let is_full = std::env::var("ORAMA_TEST_FULL").as_deref() == Ok("1");
    let scale = if is_full { 1 } else { 3 };
    let rows = 300 / scale;
    let pause_seconds = 60 * scale;
    let dir = tempfile::tempdir().unwrap();
    let log = Log::default();
    let one = id("one");

    // The worst day begins without a history, and without a current snapshot that its first base could link to.
    let mut fixture = open(dir.path(), &log, 0);
    fill(&mut fixture, &one, rows);
    fixture.snapshot();
    write_at(&mut fixture, &one, Timestamp::now());
    fixture.machine.close();
    let snapshots = std::mem::take(&mut fixture.snapshots);
    drop(fixture);
    let mut fixture = open(dir.path(), &log, (1 << 30) / scale);
    fixture.machine.retain_snapshots(&snapshots).unwrap();
    fixture.snapshots = snapshots;
    let databases = fixture.machine.databases().unwrap();

    let size = rows * ROW_BYTES;
    let midnight = Timestamp::now();
    let written_before = bytes_written();
    let mut written = 0;
    let mut snapshots_taken = 0;
    let mut entries = 0;
    let mut command_bytes = 0;
    for write in 1..=DAY_SECONDS / pause_seconds {
        let clock = Timestamp(midnight.0 + write * pause_seconds * 1_000_000);
        command_bytes += write_at(&mut fixture, &one, clock);
        entries += 1;
        // Maintenance raises the floor within 30 s, so after each of these writes.
        databases.checkpoint().unwrap();
        let floor = Floor {
            index: fixture.next - 1,
            opaque: Vec::new(),
        };
        databases.raise_floor(&floor).unwrap();
        let age = entries * pause_seconds;
        if fixture.machine.is_snapshot_due(entries, command_bytes, age) {
            fixture.snapshot();
            snapshots_taken += 1;
            entries = 0;
            command_bytes = 0;
        }
        written = bytes_written() - written_before + write * RAFT_LOG_BYTES_PER_WRITE;
        assert!(written <= 4 * size, "{written} bytes after {write} writes");
    }
    println!("a database of {size} bytes wrote {written} bytes in a day");
    assert_eq!(snapshots_taken, 1);
    assert!(written >= 2 * size, "the copies were not measured");
    let history = databases.histories().describe(&one).unwrap();
    assert!(history.bytes >= size, "the day was not recorded");
    fixture.machine.close();
}

#[test]
fn restores_scrubs_and_membership_changes_do_not_wait_for_a_large_database() {
    const PROMPT: u64 = 15 * 60;
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = open(dir.path(), &Log::default(), 0);
    let one = id("one");
    let is_due = |fixture: &Fixture, seconds| fixture.machine.is_snapshot_due(1, 0, seconds);
    let snapshot_and_write = |fixture: &mut Fixture| {
        fixture.snapshot();
        write_at(fixture, &one, Timestamp::now());
    };
    fill(&mut fixture, &one, 4);
    assert!(is_due(&fixture, PROMPT), "the first snapshot");
    snapshot_and_write(&mut fixture);
    assert!(!is_due(&fixture, PROMPT));
    assert!(is_due(&fixture, DAY_SECONDS));
    assert!(is_due(&fixture, u64::MAX), "an erasure");

    let last = Fixture::at(fixture.next - 1);
    let mut membership = ResumePoint::default().membership;
    membership.at = Some(last);
    fixture.machine.finished(Some(last), &membership);
    assert!(is_due(&fixture, PROMPT), "a membership change");
    assert!(!is_due(&fixture, PROMPT - 1));
    fixture.snapshot();
    write_at(&mut fixture, &one, Timestamp::now());
    let last = Fixture::at(fixture.next - 1);
    fixture.machine.finished(Some(last), &membership);
    assert!(!is_due(&fixture, PROMPT));

    // The past copy that the last entry would have left behind if it were a restore.
    let restores = dir.path().join("00000001").join("restores");
    std::fs::create_dir_all(&restores).unwrap();
    std::fs::write(restores.join(format!("one.1.1.0.0.{}", last.index)), "").unwrap();
    for _ in 0..2 {
        assert!(is_due(&fixture, PROMPT), "a restore needs two snapshots");
        snapshot_and_write(&mut fixture);
    }
    assert!(!is_due(&fixture, PROMPT));

    fixture.apply(&[register(SCRUBBED, "first", Expect::Anything)]);
    for _ in 0..2 {
        assert!(is_due(&fixture, PROMPT), "a scrub needs two snapshots");
        snapshot_and_write(&mut fixture);
    }
    assert!(!is_due(&fixture, PROMPT));
    fixture.machine.close();
}
