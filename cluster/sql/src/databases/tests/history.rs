//! Point-in-time recovery: past states against a model, through crashes, gaps, expiry and limits.

use std::os::unix::fs::MetadataExt;

use orama_proto::sql_history::ChangeKind;

use super::*;

const SECOND: u64 = 1_000_000;
const HOUR: u64 = 3600 * SECOND;
const CREATE: &str = "CREATE TABLE IF NOT EXISTS t (n INTEGER, v)";
const CONTENTS: &str = "SELECT count(*) || ':' || total(n) || ':' || coalesce(group_concat(substr(v, 1, 20)), '') AS c FROM t";

/// One database with its log, whose clocks begin an hour ago.
struct Bench {
    root: tempfile::TempDir,
    dir: PathBuf,
    options: HistoryOptions,
    metrics: Metrics,
    databases: Databases,
    id: DatabaseId,
    log: Vec<(Stamp, SqlTransaction)>,
    clock: u64,
}

fn open_keeping(dir: &Path, history: HistoryOptions, metrics: &Metrics) -> Databases {
    let options = DatabasesOptions::default().with_history(history);
    let opened = Databases::open(dir, GROUP, options, metrics);
    opened.unwrap().unwrap()
}

fn limited(max_bytes: u64) -> HistoryOptions {
    HistoryOptions {
        max_bytes,
        ..HistoryOptions::default()
    }
}

impl Bench {
    fn new(options: HistoryOptions) -> Self {
        let (root, metrics) = (tempfile::tempdir().unwrap(), metrics());
        let dir = root.path().join("g");
        Self {
            databases: open_keeping(&dir, options, &metrics),
            id: id("shop"),
            log: Vec::new(),
            clock: Timestamp::now().0 - HOUR,
            root,
            dir,
            options,
            metrics,
        }
    }

    /// Appends an entry to the log, a second after the last one.
    fn propose(&mut self, sql: &[&str]) -> Timestamp {
        self.clock += SECOND;
        let sql: Vec<String> = sql.iter().map(|s| (*s).to_owned()).collect();
        let mut stamp = stamp(self.log.len() as u64);
        stamp.clock = Timestamp(self.clock);
        self.log.push((stamp, transaction(&self.id, &sql)));
        stamp.clock
    }

    fn propose_op(&mut self, op: SqlOp) -> Timestamp {
        let at = self.propose(&[]);
        self.log.last_mut().unwrap().1.ops.push(op);
        at
    }

    fn propose_scrub(&mut self) -> Timestamp {
        self.propose_op(SqlOp {
            kind: OpKind::Own,
            sql: crate::SCRUB.to_owned(),
            args: Vec::new(),
        })
    }

    /// Keeps the copy for a restore to `at`, which expires after two more entries.
    fn prepare_restore(&self, at: Timestamp) -> SqlOp {
        let copy = self.root.path().join("copy.db");
        let (databases, cancelled) = (&self.databases, AtomicBool::new(false));
        databases.past(&self.id, at, &copy, &cancelled).unwrap();
        crate::make_readable(&copy).unwrap();
        let file = crate::RestoreFile {
            sum: files::sum(&copy).unwrap().1,
            expires: Timestamp(self.clock + 2 * SECOND),
            version: 1,
        };
        databases.keep_restore_file(&self.id, file, &copy).unwrap();
        let tables = Vec::new();
        crate::Restore { file, tables }.op()
    }

    fn apply_after(&self, index: usize) {
        self.try_apply_after(index).unwrap();
    }

    fn try_apply_after(&self, index: usize) -> Result<(), EngineFault> {
        let entries = self.log.iter().zip(1..).skip(index);
        let items: Vec<Item<'_>> = entries
            .map(|((stamp, transaction), index)| Item {
                index,
                stamp: *stamp,
                transaction,
                asked: false,
            })
            .collect();
        self.databases.apply(&self.id, &items)?.unwrap();
        Ok(())
    }

    fn write(&mut self, sql: &[&str]) -> Timestamp {
        let at = self.propose(sql);
        self.apply_after(self.log.len() - 1);
        at
    }

    fn raise(&self) {
        let floor = floor(self.log.len() as u64);
        self.databases.raise_floor(&floor).unwrap();
    }

    /// Continues with the files as a kill leaves them, after `damage` has changed them, and replays the log.
    fn kill(&mut self, damage: impl FnOnce(&Self)) {
        let left = self.dir.with_extension(self.log.len().to_string());
        assert_ne!(left, self.dir);
        copy_dir(&self.dir, &left);
        self.dir = left;
        damage(self);
        self.databases = open_keeping(&self.dir, self.options, &self.metrics);
        self.apply_after(self.databases.floor().map_or(0, |f| f.index as usize));
    }

    fn restart(&mut self, options: HistoryOptions) {
        self.raise();
        self.databases.close();
        self.options = options;
        self.databases = open_keeping(&self.dir, options, &self.metrics);
    }

    fn files(&self, suffix: &str) -> Vec<PathBuf> {
        let dirs = files_ending(&layout::history(&self.dir), "");
        let files = dirs.iter().flat_map(|dir| files_ending(dir, suffix));
        files.collect()
    }

    fn mentions(&self, text: &str) -> bool {
        let has = |path| memchr::memmem::find(&fs::read(path).unwrap(), text.as_bytes()).is_some();
        self.files("").into_iter().any(has)
    }

    fn since(&self) -> Option<Timestamp> {
        self.databases.history(&self.id).unwrap().since
    }

    fn now(&self) -> String {
        let json = ask(&self.databases, &self.id, CONTENTS).unwrap();
        let rows: serde_json::Value = serde_json::from_str(&json).unwrap();
        rows[0]["c"].as_str().unwrap().to_owned()
    }

    fn at(&self, at: Timestamp) -> Result<String, PastError> {
        let to = self.root.path().join("past.db");
        let cancelled = AtomicBool::new(false);
        self.databases.past(&self.id, at, &to, &cancelled)?;
        assert!(!files::beside(&to, "-wal").exists());
        let copy = rusqlite::Connection::open(&to).unwrap();
        let contents = copy.query_row(CONTENTS, [], |row| row.get(0));
        Ok(contents.unwrap_or_else(|error| error.to_string()))
    }

    fn is_before(&self, at: Timestamp) -> bool {
        matches!(self.at(at), Err(PastError::Before(since)) if since == self.since())
    }
}

fn after(at: Timestamp) -> Timestamp {
    Timestamp(at.0 + 1)
}

#[test]
fn every_moment_matches_the_model_through_kills_and_torn_tails() {
    for seed in 1..=3_u64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut next = move |n: u64| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state % n
        };
        // The model has no history and no mishaps. The clocks span 20 hours, so several bases are taken.
        let (mut bench, mut model) = (Bench::new(limited(1 << 30)), Bench::new(limited(0)));
        bench.clock -= 20 * HOUR;
        let (mut moments, mut synced) = (Vec::new(), Vec::new());
        for _ in 0..40 {
            let applied = bench.log.len();
            bench.clock += HOUR / 2;
            for _ in 0..=next(3) {
                let n = next(50);
                let sql = match next(5) {
                    0 => format!("DELETE FROM t WHERE n % 9 = {n} % 9"),
                    1 => format!("UPDATE t SET v = random() WHERE n < {n}"),
                    2 => "INSERT INTO missing VALUES (1)".to_owned(),
                    _ => format!("INSERT INTO t VALUES ({n}, datetime('now') || random())"),
                };
                let sql = if moments.is_empty() { CREATE } else { &sql };
                model.clock = bench.clock;
                model.write(&[sql]);
                moments.push((bench.propose(&[sql]), model.now()));
            }
            bench.apply_after(applied);
            match next(8) {
                0 | 1 => bench.databases.checkpoint().unwrap(),
                2 => {
                    bench.raise();
                    let sized = |path: PathBuf| (path.metadata().unwrap().len(), path);
                    synced = bench.files(".log").into_iter().map(sized).collect();
                }
                3 => drop(bench.databases.save().unwrap()),
                4 => bench.kill(|_| {}),
                5 => {
                    bench.databases.checkpoint().unwrap();
                    bench.kill(|bench| {
                        for path in bench.files(".log") {
                            let known = synced.iter().find(|s| s.1.file_name() == path.file_name());
                            let kept = known.map_or(0, |s| s.0);
                            let file = fs::OpenOptions::new().write(true).open(path).unwrap();
                            let unsynced = file.metadata().unwrap().len() - kept;
                            file.set_len(kept + next(unsynced + 1)).unwrap();
                        }
                    });
                }
                _ => {}
            }
        }
        assert!(bench.at(moments[0].0).unwrap().contains("no such table"));
        for pair in moments.windows(2).step_by(2) {
            assert_eq!(bench.at(pair[1].0).unwrap(), pair[0].1, "seed {seed}");
        }
        assert_eq!(bench.at(Timestamp::now()).unwrap(), model.now());
        assert!(bench.files(".base").len() > 1);
        assert_eq!(bench.metrics.history_lost.get(), 0);
        assert!(model.files("").is_empty() && model.is_before(Timestamp::now()));
    }
}

#[test]
fn the_first_mistake_after_an_upgrade_or_a_snapshot_can_be_undone() {
    for how in ["copied", "linked", "installed"] {
        let mut bench = Bench::new(limited(0));
        let filled = bench.write(&[CREATE, "INSERT INTO t VALUES (1, 'a'), (2, 'b')"]);
        let before = bench.now();
        let manifest = (how != "copied").then(|| bench.databases.save().unwrap());
        bench.restart(HistoryOptions::default());
        // An idle database has no files, and its past is its present.
        assert_eq!(bench.at(bench.since().unwrap()).unwrap(), before);
        assert!(bench.files("").is_empty() && bench.is_before(filled));
        if let (Some(manifest), "installed") = (&manifest, how) {
            bench.write(&["DELETE FROM t WHERE n = 1"]);
            bench.databases.reset(manifest, Some(&floor(1))).unwrap();
            assert!(bench.files("").is_empty());
            bench.log.pop();
        }
        let mistake = bench.write(&["DELETE FROM t"]);
        bench.write(&["INSERT INTO t VALUES (3, 'c')"]);
        assert_eq!(bench.files(".base").is_empty(), how == "copied");
        assert_eq!(bench.at(mistake).unwrap(), before, "{how}");
        assert_eq!(bench.at(after(mistake)).unwrap(), "0:0.0:");
        let links = bench.files(".base")[0].metadata().unwrap().nlink();
        assert_eq!(links, if how == "copied" { 1 } else { 2 });
        bench.databases.remove(&bench.id, 9).unwrap();
        assert!(files_ending(&layout::history(&bench.dir), "").is_empty());
    }
}

#[test]
fn trouble_ends_the_history_but_not_the_writes() {
    let mut bench = Bench::new(HistoryOptions::default());
    let first = bench.write(&[CREATE]);
    bench.raise();
    // An older release writes without recording.
    let (history, aside) = (layout::history(&bench.dir), bench.root.path().join("aside"));
    copy_dir(&history, &aside);
    bench.restart(limited(0));
    assert!(bench.files("").is_empty());
    bench.write(&["INSERT INTO t VALUES (1, 'a')"]);
    copy_dir(&aside, &history);
    bench.restart(HistoryOptions::default());
    let second = bench.write(&["DELETE FROM t"]);
    assert_eq!(bench.since(), Some(second));
    assert!(bench.is_before(first));
    assert_eq!(bench.at(second).unwrap(), "1:1.0:a");
    assert_eq!(bench.metrics.history_lost.get(), 1);

    // Damage is reported, never returned as data.
    let last = bench.write(&["INSERT INTO t VALUES (2, 'b')"]);
    bench.raise();
    for path in [&bench.files(".base")[0], &bench.files(".log")[0]] {
        let whole = fs::read(path).unwrap();
        let mut damaged = whole.clone();
        damaged[whole.len() - 1] ^= 1;
        fs::write(path, damaged).unwrap();
        assert!(matches!(bench.at(after(last)), Err(PastError::Io(_))));
        fs::write(path, whole).unwrap();
    }

    fs::remove_file(&bench.files(".log")[0]).unwrap();
    for _ in 0..3 {
        let at = bench.write(&["INSERT INTO t VALUES (3, 'c')"]);
        bench.raise();
        assert_eq!(bench.since(), Some(after(at)));
    }
    assert_eq!(bench.metrics.history_lost.get(), 2);
}

#[test]
fn a_replay_with_another_effect_is_rejected() {
    let mut bench = Bench::new(HistoryOptions::default());
    bench.write(&[CREATE, "INSERT INTO t VALUES (1, 'a')"]);
    let live = bench.databases.table.get(&bench.id).unwrap();
    let behind = files::open(&live.path, true).unwrap();
    behind.execute("UPDATE t SET n = 5", []).unwrap();
    let at = bench.write(&["UPDATE t SET n = n + 1"]);
    assert!(matches!(bench.at(after(at)), Err(PastError::Diverged(2))));
}

#[test]
fn deleted_rows_expire_and_can_be_forgotten() {
    let mut bench = Bench::new(HistoryOptions::default());
    bench.write(&[CREATE]);
    bench.write(&["INSERT INTO t VALUES (1, 'secret')"]);
    let deleted = bench.write(&["UPDATE t SET v = 'public' WHERE n = 1"]);
    bench.clock += 7 * HOUR;
    let last = bench.write(&["INSERT INTO t VALUES (2, 'later')"]);
    let maintain = |at: Timestamp, hours: u64| {
        let now = Timestamp(at.0 + hours * HOUR + 1);
        bench.databases.maintain_history(now);
    };
    maintain(deleted, 23);
    assert!(bench.mentions("secret") && bench.metrics.history_bytes.get() > 0);
    maintain(deleted, 24);
    assert!(!bench.mentions("secret") && bench.is_before(deleted));
    assert_eq!(bench.at(last).unwrap(), "1:1.0:public");
    maintain(last, 24);
    assert!(bench.files("").is_empty() && bench.metrics.history_bytes.get() == 0);

    let mistake = bench.write(&["DELETE FROM t"]);
    assert_eq!(bench.at(mistake).unwrap(), "2:3.0:public,later");
    let applied = bench.log.len();
    bench.propose_scrub();
    bench.apply_after(applied);
    assert!(bench.files("").is_empty() && bench.is_before(mistake));
    // Replaying the scrub leaves newer history alone.
    let newer = bench.write(&["INSERT INTO t VALUES (3, 'c')"]);
    bench.apply_after(applied);
    assert_eq!(bench.at(newer).unwrap(), "0:0.0:");
}

#[test]
fn a_database_over_the_size_limit_keeps_its_recent_history() {
    const LIMIT: u64 = 256 << 10;
    let mut bench = Bench::new(limited(LIMIT));
    let big = "INSERT INTO t VALUES (0, hex(zeroblob(300000)))";
    let first = bench.write(&[CREATE, big, "INSERT INTO t VALUES (1, '')"]);
    let mut moments = Vec::new();
    for n in 0..80 {
        let sql = format!("UPDATE t SET v = '{n:<10000}' WHERE n = 1");
        moments.push((bench.now(), bench.write(&[&sql])));
        bench.databases.checkpoint().unwrap();
        // Entries of about half the limit are always there.
        assert!(bench.since() <= Some(moments[moments.len().saturating_sub(11)].1));
        let size = |path: &PathBuf| path.metadata().unwrap().len();
        assert!(bench.files(".log").iter().map(size).sum::<u64>() <= LIMIT);
        assert!(bench.files(".base").len() <= 3);
    }
    assert!(bench.is_before(first));
    assert_eq!(bench.at(moments[70].1).unwrap(), moments[70].0);
}

#[test]
fn mistakes_stay_listed_among_routine_statements() {
    let mut bench = Bench::new(HistoryOptions::default());
    bench.write(&[CREATE, "INSERT INTO t VALUES (1, 'a'), (2, 'b')"]);
    bench.write(&["UPDATE t SET v = 'c' WHERE n = 1"]);
    bench.write(&["DELETE FROM t", "INSERT INTO missing VALUES (1)"]);
    bench.write(&["DELETE FROM t WHERE n = 2"]);
    // A new leader's clock is behind.
    bench.clock -= 60 * SECOND;
    bench.write(&["UPDATE t SET v = 'secret'"]);
    bench.restart(bench.options);
    let changes = bench.databases.history(&bench.id).unwrap().changes;
    let listed = changes.iter();
    let listed: Vec<_> = listed
        .map(|c| (c.kind, c.rows_affected, c.statement.as_str()))
        .collect();
    let mistake = (ChangeKind::Rows, 1, "UPDATE t SET v = ?");
    assert_eq!(listed, [mistake, (ChangeKind::Schema, 0, CREATE)]);
    assert_eq!(bench.at(changes[0].at).unwrap(), "1:1.0:c");

    let applied = bench.log.len();
    bench.propose(&["INSERT INTO t VALUES (2, 'b')"]);
    for n in 0..220 {
        bench.propose(&[&format!("UPDATE t AS t{n} SET v = 1 WHERE n > 0")]);
        bench.propose(&[CREATE]);
    }
    bench.apply_after(applied);
    let later = bench.databases.history(&bench.id).unwrap().changes;
    let schema = later.iter().filter(|c| c.kind == ChangeKind::Schema);
    assert_eq!((later.len(), schema.count()), (200, 10));
    assert_eq!(later.last(), Some(&changes[0]));
}

#[test]
fn a_restore_can_be_undone_and_a_scrub_cannot() {
    let mut bench = Bench::new(HistoryOptions::default());
    bench.write(&[CREATE, "INSERT INTO t VALUES (1, 'secret')"]);
    let mistake = bench.write(&["DELETE FROM t"]);
    let restore = bench.prepare_restore(mistake);
    let restored = bench.propose_op(restore.clone());
    let second = bench.propose(&["INSERT INTO t VALUES (2, 'b')"]);
    // This one has expired, and is rolled back.
    bench.propose_op(restore);
    let third = bench.propose(&["INSERT INTO t VALUES (3, 'c')"]);
    bench.apply_after(2);
    bench.kill(|_| {});
    assert_eq!(bench.at(mistake).unwrap(), "1:1.0:secret");
    assert_eq!(bench.at(restored).unwrap(), "0:0.0:");
    assert_eq!(bench.at(second).unwrap(), "1:1.0:secret");
    assert_eq!(bench.at(after(third)).unwrap(), "3:6.0:secret,b,c");
    assert_eq!(bench.files(".base").len(), 2);
    let newest = &bench.databases.history(&bench.id).unwrap().changes[0];
    assert_eq!((newest.kind, newest.at), (ChangeKind::Restore, restored));

    bench.propose(&["DELETE FROM t WHERE n = 1"]);
    let scrubbed = bench.propose_scrub();
    let later = bench.propose(&["DELETE FROM t"]);
    bench.apply_after(6);
    assert_eq!(bench.at(later).unwrap(), "2:5.0:b,c");
    assert!(bench.is_before(scrubbed) && !bench.mentions("secret"));
}

#[test]
fn a_restore_is_finished_after_a_kill_or_a_full_disk() {
    const ENOSPC: i32 = 28;
    let proposed = || {
        let mut bench = Bench::new(HistoryOptions::default());
        bench.write(&[CREATE, "INSERT INTO t VALUES (1, 'a')"]);
        let mistake = bench.write(&["DELETE FROM t"]);
        bench.raise();
        let restore = bench.prepare_restore(mistake);
        let at = bench.propose_op(restore);
        (bench, at)
    };
    let recovers = |bench: &mut Bench, at: Timestamp| {
        bench.kill(|_| {});
        assert_eq!(bench.now(), "1:1.0:a");
        assert_eq!(bench.at(at).unwrap(), "0:0.0:");
        assert_eq!(bench.at(after(at)).unwrap(), "1:1.0:a");
    };

    let (mut bench, at) = proposed();
    let (from, root) = (bench.dir.clone(), bench.root.path().to_owned());
    points::watch(move |name| copy_dir(&from, &root.join(name)));
    bench.apply_after(2);
    points::ignore();
    for name in ["restore claimed", "restore applied"] {
        bench.dir = bench.root.path().join(name);
        recovers(&mut bench, at);
    }

    for writes in (0..).step_by(3) {
        let (mut bench, at) = proposed();
        crate::raw::fail_writes(bench.dir.to_str().unwrap(), writes, ENOSPC);
        let applied = bench.try_apply_after(2);
        crate::raw::stop_failing();
        if applied.is_ok() {
            assert!(writes > 3 && bench.now() == "1:1.0:a");
            break;
        }
        assert_eq!(applied, Err(EngineFault::Full), "after {writes} writes");
        // The last write can fail and yet commit, if a reused write-ahead log already has that page there.
        let live = bench.databases.table.get(&bench.id).unwrap();
        let contents = bench.now();
        let applied = files::begin_read(&live.path).unwrap().1.applied;
        assert!([(2, "0:0.0:"), (3, "1:1.0:a")].contains(&(applied, contents.as_str())));
        recovers(&mut bench, at);
    }
}

#[test]
fn the_largest_history_of_a_node_gives_way_when_the_disk_fills_up() {
    // Two groups, which may have one pending base copy between them.
    let node = DatabasesOptions::new(4, 2);
    let set_spare = |bytes| *node.history_space.simulated_spare.lock() = Some(bytes);
    let [mut large, mut small] = [100_000, 1].map(|width: usize| {
        let mut bench = Bench::new(HistoryOptions::default());
        bench.dir = bench.root.path().join("shared");
        let opened = Databases::open(&bench.dir, GROUP, node.clone(), &bench.metrics);
        bench.databases = opened.unwrap().unwrap();
        bench.clock -= 7 * HOUR;
        let insert = format!("INSERT INTO t VALUES (1, '{}')", "a".repeat(width));
        bench.write(&[CREATE, &insert]);
        bench.clock += 7 * HOUR;
        bench.write(&["UPDATE t SET n = 2"]);
        bench
    });
    let now = Timestamp::now().0;
    let maintain = |benches: [&Bench; 2], seconds: u64| {
        benches.map(|bench| {
            let databases = &bench.databases;
            databases.maintain_history(Timestamp(now + seconds * SECOND));
            (bench.files(".base").len(), bench.files(".log").len())
        })
    };
    assert_eq!(maintain([&small, &large], 0), [(1, 1), (2, 2)]);

    // Each history would fit by itself.
    set_spare(large.databases.history(&large.id).unwrap().bytes);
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
