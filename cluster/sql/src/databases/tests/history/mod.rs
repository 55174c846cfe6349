//! Point-in-time recovery: past states against a model, through crashes, gaps, expiry and limits.

mod damage;
mod fixture;

use std::os::unix::fs::MetadataExt;

use orama_proto::sql_history::ChangeKind;

use self::fixture::Fixture;
use super::*;

const SECOND: u64 = 1_000_000;
const HOUR: u64 = 3600 * SECOND;
const CREATE: &str = "CREATE TABLE IF NOT EXISTS t (n INTEGER, v)";
const CONTENTS: &str = "SELECT count(*) || ':' || total(n) || ':' || coalesce(group_concat(substr(v, 1, 20)), '') AS c FROM t";

fn limited(max_bytes: u64) -> HistoryOptions {
    HistoryOptions {
        max_bytes: Some(max_bytes),
        ..HistoryOptions::default()
    }
}

fn after(at: Timestamp) -> Timestamp {
    Timestamp(at.0 + 1)
}

#[test]
fn past_states_match_the_model_after_crashes_and_torn_writes() {
    for seed in 1..=3_u64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut next = move |n: u64| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state % n
        };
        // The model has no history and no injected faults. The clocks span 20 hours, so several bases are taken.
        let mut fixture = Fixture::new(limited(1 << 30));
        let mut model = Fixture::new(limited(0));
        fixture.clock -= 20 * HOUR;
        let mut moments = Vec::new();
        let mut synced = Vec::new();
        for _ in 0..40 {
            let applied = fixture.log.len();
            fixture.clock += HOUR / 2;
            for _ in 0..=next(3) {
                let n = next(50);
                let sql = match next(5) {
                    0 => format!("DELETE FROM t WHERE n % 9 = {n} % 9"),
                    1 => format!("UPDATE t SET v = random() WHERE n < {n}"),
                    2 => "INSERT INTO missing VALUES (1)".to_owned(),
                    _ => format!("INSERT INTO t VALUES ({n}, datetime('now') || random())"),
                };
                let sql = if moments.is_empty() { CREATE } else { &sql };
                model.clock = fixture.clock;
                model.write(&[sql]);
                moments.push((fixture.propose(&[sql]), model.now()));
            }
            fixture.apply_after(applied);
            match next(8) {
                0 | 1 => fixture.databases.checkpoint().unwrap(),
                2 => {
                    fixture.raise();
                    let sized = |path: PathBuf| (path.metadata().unwrap().len(), path);
                    synced = fixture.files(".log").into_iter().map(sized).collect();
                }
                3 => drop(fixture.databases.save().unwrap()),
                4 => fixture.kill(|_| {}),
                5 => {
                    fixture.databases.checkpoint().unwrap();
                    fixture.kill(|fixture| {
                        for path in fixture.files(".log") {
                            let known = synced.iter().find(|s| s.1.file_name() == path.file_name());
                            let synced_bytes = known.map_or(0, |s| s.0);
                            let file = fs::OpenOptions::new().write(true).open(path).unwrap();
                            let unsynced = file.metadata().unwrap().len() - synced_bytes;
                            file.set_len(synced_bytes + next(unsynced + 1)).unwrap();
                        }
                    });
                }
                _ => {}
            }
        }
        assert!(fixture.at(moments[0].0).unwrap().contains("no such table"));
        for pair in moments.windows(2).step_by(2) {
            assert_eq!(fixture.at(pair[1].0).unwrap(), pair[0].1, "seed {seed}");
        }
        assert_eq!(fixture.at(Timestamp::now()).unwrap(), model.now());
        assert!(fixture.files(".base").len() > 1);
        assert_eq!(fixture.metrics.history_lost.get(), 0);
        assert!(model.files("").is_empty() && model.is_before(Timestamp::now()));
    }
}

#[test]
fn first_write_after_an_upgrade_or_a_snapshot_can_be_undone() {
    for base_source in ["copied", "linked", "installed"] {
        let mut fixture = Fixture::new(limited(0));
        let filled = fixture.write(&[CREATE, "INSERT INTO t VALUES (1, 'a'), (2, 'b')"]);
        let before = fixture.now();
        let manifest = (base_source != "copied").then(|| fixture.databases.save().unwrap());
        fixture.restart(HistoryOptions::default());
        // An idle database has no history files, and all its past states equal the current one.
        assert_eq!(fixture.at(fixture.since().unwrap()).unwrap(), before);
        assert!(fixture.files("").is_empty() && fixture.is_before(filled));
        if let (Some(manifest), "installed") = (&manifest, base_source) {
            fixture.write(&["DELETE FROM t WHERE n = 1"]);
            fixture.databases.reset(manifest, Some(&floor(1))).unwrap();
            assert!(fixture.files("").is_empty());
            fixture.log.pop();
        }
        let mistake = fixture.write(&["DELETE FROM t"]);
        fixture.write(&["INSERT INTO t VALUES (3, 'c')"]);
        assert_eq!(fixture.files(".base").is_empty(), base_source == "copied");
        assert_eq!(fixture.at(mistake).unwrap(), before, "{base_source}");
        assert_eq!(fixture.at(after(mistake)).unwrap(), "0:0.0:");
        let links = fixture.files(".base")[0].metadata().unwrap().nlink();
        assert_eq!(links, if base_source == "copied" { 1 } else { 2 });
        fixture.databases.remove(&fixture.id, 9).unwrap();
        assert!(files_ending(&layout::history(&fixture.dir), "").is_empty());
    }
}

#[test]
fn history_failures_do_not_fail_writes() {
    let mut fixture = Fixture::new(HistoryOptions::default());
    let first = fixture.write(&[CREATE]);
    fixture.raise();
    // An older release writes without recording.
    let history = layout::history(&fixture.dir);
    let aside = fixture.root.path().join("aside");
    copy_dir(&history, &aside);
    fixture.restart(limited(0));
    assert!(fixture.files("").is_empty());
    fixture.write(&["INSERT INTO t VALUES (1, 'a')"]);
    copy_dir(&aside, &history);
    fixture.restart(HistoryOptions::default());
    let second = fixture.write(&["DELETE FROM t"]);
    assert_eq!(fixture.since(), Some(second));
    assert!(fixture.is_before(first));
    assert_eq!(fixture.at(second).unwrap(), "1:1.0:a");
    assert_eq!(fixture.metrics.history_lost.get(), 1);

    // Damage is reported, never returned as data.
    let last = fixture.write(&["INSERT INTO t VALUES (2, 'b')"]);
    fixture.raise();
    for path in [&fixture.files(".base")[0], &fixture.files(".log")[0]] {
        let intact = fs::read(path).unwrap();
        let mut damaged = intact.clone();
        damaged[intact.len() - 1] ^= 1;
        fs::write(path, damaged).unwrap();
        assert!(matches!(fixture.at(after(last)), Err(PastError::Io(_))));
        fs::write(path, intact).unwrap();
    }

    fs::remove_file(&fixture.files(".log")[0]).unwrap();
    for _ in 0..3 {
        let at = fixture.write(&["INSERT INTO t VALUES (3, 'c')"]);
        fixture.raise();
        assert_eq!(fixture.since(), Some(after(at)));
    }
    assert_eq!(fixture.metrics.history_lost.get(), 2);
}

#[test]
fn diverging_replay_is_rejected() {
    let mut fixture = Fixture::new(HistoryOptions::default());
    fixture.write(&[CREATE, "INSERT INTO t VALUES (1, 'a')"]);
    let live = fixture.databases.table.get(&fixture.id).unwrap();
    let direct_conn = files::open(&live.path, true).unwrap();
    direct_conn.execute("UPDATE t SET n = 5", []).unwrap();
    let at = fixture.write(&["UPDATE t SET n = n + 1"]);
    assert!(matches!(fixture.at(after(at)), Err(PastError::Diverged(2))));
}

#[test]
fn deleted_rows_leave_the_history_on_expiry_or_scrub() {
    let mut fixture = Fixture::new(HistoryOptions::default());
    fixture.clock -= 7 * HOUR;
    fixture.write(&[CREATE]);
    fixture.write(&["INSERT INTO t VALUES (1, 'secret')"]);
    let deleted = fixture.write(&["UPDATE t SET v = 'public' WHERE n = 1"]);
    fixture.clock += 7 * HOUR;
    let last = fixture.write(&["INSERT INTO t VALUES (2, 'later')"]);
    let maintain = |at: Timestamp, hours: u64| {
        let now = Timestamp(at.0 + hours * HOUR + 1);
        fixture.databases.histories().maintain(now);
    };
    maintain(deleted, 23);
    assert!(fixture.mentions("secret") && fixture.metrics.history_bytes.get() > 0);
    maintain(deleted, 24);
    assert!(!fixture.mentions("secret") && fixture.is_before(deleted));
    assert_eq!(fixture.at(last).unwrap(), "1:1.0:public");
    maintain(last, 24);
    assert!(fixture.files("").is_empty() && fixture.metrics.history_bytes.get() == 0);

    let mistake = fixture.write(&["DELETE FROM t"]);
    assert_eq!(fixture.at(mistake).unwrap(), "2:3.0:public,later");
    let applied = fixture.log.len();
    fixture.propose_scrub();
    fixture.apply_after(applied);
    assert!(fixture.files("").is_empty() && fixture.is_before(mistake));
    // Replaying the scrub leaves newer history alone.
    let newer = fixture.write(&["INSERT INTO t VALUES (3, 'c')"]);
    fixture.apply_after(applied);
    assert_eq!(fixture.at(newer).unwrap(), "0:0.0:");
}

#[test]
fn a_database_over_the_size_limit_keeps_its_recent_history() {
    const LIMIT: u64 = 256 << 10;
    let mut fixture = Fixture::new(limited(LIMIT));
    let big = "INSERT INTO t VALUES (0, hex(zeroblob(300000)))";
    let first = fixture.write(&[CREATE, big, "INSERT INTO t VALUES (1, '')"]);
    let mut moments = Vec::new();
    for n in 0..80 {
        let sql = format!("UPDATE t SET v = '{n:<10000}' WHERE n = 1");
        moments.push((fixture.now(), fixture.write(&[&sql])));
        fixture.databases.checkpoint().unwrap();
        // Entries of about half the limit are always there.
        assert!(fixture.since() <= Some(moments[moments.len().saturating_sub(11)].1));
        let size = |path: &PathBuf| path.metadata().unwrap().len();
        assert!(fixture.files(".log").iter().map(size).sum::<u64>() <= LIMIT);
        assert!(fixture.files(".base").len() <= 3);
    }
    assert!(fixture.is_before(first));
    assert_eq!(fixture.at(moments[70].1).unwrap(), moments[70].0);
}

#[test]
fn routine_statements_do_not_evict_a_whole_table_change() {
    let mut fixture = Fixture::new(HistoryOptions::default());
    fixture.write(&[CREATE, "INSERT INTO t VALUES (1, 'a'), (2, 'b')"]);
    fixture.write(&["UPDATE t SET v = 'c' WHERE n = 1"]);
    fixture.write(&["DELETE FROM t", "INSERT INTO missing VALUES (1)"]);
    fixture.write(&["DELETE FROM t WHERE n = 2"]);
    // A new leader's clock is behind.
    fixture.clock -= 60 * SECOND;
    fixture.write(&["UPDATE t SET v = 'secret'"]);
    fixture.restart(fixture.options);
    let changes = fixture
        .databases
        .histories()
        .describe(&fixture.id)
        .unwrap()
        .changes;
    let listed: Vec<_> = changes
        .iter()
        .map(|c| (c.kind, c.rows_affected, c.statement.as_str()))
        .collect();
    let mistake = (ChangeKind::Rows, 1, "UPDATE t SET v = ?");
    assert_eq!(listed, [mistake, (ChangeKind::Schema, 0, CREATE)]);
    assert_eq!(fixture.at(changes[0].at).unwrap(), "1:1.0:c");

    let applied = fixture.log.len();
    fixture.propose(&["INSERT INTO t VALUES (2, 'b')"]);
    for n in 0..220 {
        fixture.propose(&[&format!("UPDATE t AS t{n} SET v = 1 WHERE n > 0")]);
        fixture.propose(&[CREATE]);
    }
    fixture.apply_after(applied);
    let later = fixture
        .databases
        .histories()
        .describe(&fixture.id)
        .unwrap()
        .changes;
    let schema = later.iter().filter(|c| c.kind == ChangeKind::Schema);
    assert_eq!((later.len(), schema.count()), (200, 10));
    assert_eq!(later.last(), Some(&changes[0]));
}

#[test]
fn a_restore_can_be_undone_and_a_scrub_cannot() {
    let mut fixture = Fixture::new(HistoryOptions::default());
    fixture.write(&[CREATE, "INSERT INTO t VALUES (1, 'secret')"]);
    let mistake = fixture.write(&["DELETE FROM t"]);
    let restore = fixture.prepare_restore(mistake);
    let restored = fixture.propose_op(restore.clone());
    let second = fixture.propose(&["INSERT INTO t VALUES (2, 'b')"]);
    // This one has expired, and is rolled back.
    fixture.propose_op(restore);
    let third = fixture.propose(&["INSERT INTO t VALUES (3, 'c')"]);
    fixture.apply_after(2);
    fixture.kill(|_| {});
    assert_eq!(fixture.at(mistake).unwrap(), "1:1.0:secret");
    assert_eq!(fixture.at(restored).unwrap(), "0:0.0:");
    assert_eq!(fixture.at(second).unwrap(), "1:1.0:secret");
    assert_eq!(fixture.at(after(third)).unwrap(), "3:6.0:secret,b,c");
    assert_eq!(fixture.files(".base").len(), 2);
    let newest = &fixture
        .databases
        .histories()
        .describe(&fixture.id)
        .unwrap()
        .changes[0];
    assert_eq!((newest.kind, newest.at), (ChangeKind::Restore, restored));

    fixture.propose(&["DELETE FROM t WHERE n = 1"]);
    let scrubbed = fixture.propose_scrub();
    let later = fixture.propose(&["DELETE FROM t"]);
    fixture.apply_after(6);
    assert_eq!(fixture.at(later).unwrap(), "2:5.0:b,c");
    assert!(fixture.is_before(scrubbed) && !fixture.mentions("secret"));
}

#[test]
fn a_restore_is_finished_after_a_kill_or_a_full_disk() {
    const ENOSPC: i32 = 28;
    let with_pending_restore = || {
        let mut fixture = Fixture::new(HistoryOptions::default());
        fixture.write(&[CREATE, "INSERT INTO t VALUES (1, 'a')"]);
        let mistake = fixture.write(&["DELETE FROM t"]);
        fixture.raise();
        let restore = fixture.prepare_restore(mistake);
        let at = fixture.propose_op(restore);
        (fixture, at)
    };
    let assert_recovers = |fixture: &mut Fixture, at: Timestamp| {
        fixture.kill(|_| {});
        assert_eq!(fixture.now(), "1:1.0:a");
        assert_eq!(fixture.at(at).unwrap(), "0:0.0:");
        assert_eq!(fixture.at(after(at)).unwrap(), "1:1.0:a");
    };

    let (mut fixture, at) = with_pending_restore();
    let from = fixture.dir.clone();
    let root = fixture.root.path().to_owned();
    points::watch(move |name| copy_dir(&from, &root.join(name)));
    fixture.apply_after(2);
    points::ignore();
    for name in ["restore claimed", "old log deleted", "restore applied"] {
        fixture.dir = fixture.root.path().join(name);
        assert_recovers(&mut fixture, at);
    }

    for writes in (0..).step_by(3) {
        let (mut fixture, at) = with_pending_restore();
        crate::raw::fail_writes(fixture.dir.to_str().unwrap(), writes, ENOSPC);
        let applied = fixture.try_apply_after(2);
        crate::raw::stop_failing();
        if applied.is_ok() {
            assert!(writes > 3 && fixture.now() == "1:1.0:a");
            break;
        }
        assert_eq!(applied, Err(EngineFault::Full), "after {writes} writes");
        // A write can also fail after the swap, when the new file is opened.
        let live = fixture.databases.table.get(&fixture.id).unwrap();
        let (file, mark) = files::begin_read(&live.path).unwrap();
        let contents: String = file.query_row(CONTENTS, [], |row| row.get(0)).unwrap();
        drop(file);
        assert!([(2, "0:0.0:"), (3, "1:1.0:a")].contains(&(mark.applied, contents.as_str())));
        assert_recovers(&mut fixture, at);
    }
}

#[test]
fn largest_history_shrinks_when_the_disk_fills_up() {
    // Two groups, which may have one pending base copy between them.
    let node = DatabasesOptions::new(4, 2);
    let set_spare = |bytes| *node.history_space.simulated_spare.lock() = Some(bytes);
    let [mut large, mut small] = [100_000, 1].map(|width: usize| {
        let mut fixture = Fixture::new(HistoryOptions::default());
        fixture.dir = fixture.root.path().join("shared");
        let opened = Databases::open(&fixture.dir, GROUP, node.clone(), &fixture.metrics);
        fixture.databases = opened.unwrap().unwrap();
        fixture.clock -= 7 * HOUR;
        let insert = format!("INSERT INTO t VALUES (1, '{}')", "a".repeat(width));
        fixture.write(&[CREATE, &insert]);
        fixture.clock += 7 * HOUR;
        fixture.write(&["UPDATE t SET n = 2"]);
        fixture
    });
    let now = Timestamp::now().0;
    let maintain = |fixtures: [&Fixture; 2], seconds: u64| {
        fixtures.map(|fixture| {
            let databases = &fixture.databases;
            databases
                .histories()
                .maintain(Timestamp(now + seconds * SECOND));
            (fixture.files(".base").len(), fixture.files(".log").len())
        })
    };
    assert_eq!(maintain([&small, &large], 0), [(1, 1), (2, 2)]);

    // Each history would fit by itself.
    set_spare(
        large
            .databases
            .histories()
            .describe(&large.id)
            .unwrap()
            .bytes,
    );
    assert_eq!(maintain([&small, &large], 0), [(1, 1), (2, 2)]);
    for seconds in [600, 2000] {
        assert_eq!(maintain([&small, &large], seconds), [(1, 1), (1, 1)]);
    }
    let last = Timestamp(large.clock);
    assert!(large.at(last).unwrap().starts_with("1:1.0:a"));

    // The space is gone by the time that a base copy is written.
    set_spare(u64::MAX);
    small.write(&["UPDATE t SET n = 3"]);
    set_spare(1);
    assert_eq!(maintain([&small, &large], 2000), [(0, 0), (1, 1)]);
    set_spare(0);
    assert_eq!(maintain([&small, &large], 2000), [(0, 0), (0, 0)]);
    large.write(&["DELETE FROM t"]);
    assert!(large.now() == "0:0.0:" && large.is_before(last));
    assert_eq!(large.metrics.history_lost.get(), 1);
}
