//! A database with a history, and the log that is applied to it.

use super::*;

/// One database with its log, whose clocks begin an hour ago.
pub(super) struct Fixture {
    pub(super) root: tempfile::TempDir,
    pub(super) dir: PathBuf,
    pub(super) options: HistoryOptions,
    pub(super) metrics: Metrics,
    pub(super) databases: Databases,
    pub(super) id: DatabaseId,
    pub(super) log: Vec<(Stamp, SqlTransaction)>,
    pub(super) clock: u64,
}

fn open_keeping(dir: &Path, history: HistoryOptions, metrics: &Metrics) -> Databases {
    let options = DatabasesOptions::default().with_history(history);
    let opened = Databases::open(dir, GROUP, options, metrics);
    opened.unwrap().unwrap()
}

impl Fixture {
    pub(super) fn new(options: HistoryOptions) -> Self {
        let root = tempfile::tempdir().unwrap();
        let metrics = metrics();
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
    pub(super) fn propose(&mut self, sql: &[&str]) -> Timestamp {
        self.clock += SECOND;
        let sql: Vec<String> = sql.iter().map(|s| (*s).to_owned()).collect();
        let mut stamp = stamp(self.log.len() as u64);
        stamp.clock = Timestamp(self.clock);
        self.log.push((stamp, transaction(&self.id, &sql)));
        stamp.clock
    }

    pub(super) fn propose_op(&mut self, op: SqlOp) -> Timestamp {
        let at = self.propose(&[]);
        self.log.last_mut().unwrap().1.ops.push(op);
        at
    }

    pub(super) fn propose_scrub(&mut self) -> Timestamp {
        self.propose_op(SqlOp {
            kind: OpKind::Own,
            sql: crate::SCRUB.to_owned(),
            args: Vec::new(),
        })
    }

    /// Keeps the copy for a restore to `at`, which expires after two more entries.
    pub(super) fn prepare_restore(&self, at: Timestamp) -> SqlOp {
        let copy = self.root.path().join("copy.db");
        let databases = &self.databases;
        let cancelled = AtomicBool::new(false);
        databases
            .histories()
            .write_past(&self.id, at, &copy, &cancelled)
            .unwrap();
        crate::make_readable(&copy).unwrap();
        let file = crate::RestoreFile {
            sum: files::sum(&copy).unwrap().1,
            expires: Timestamp(self.clock + 2 * SECOND),
            version: 1,
        };
        databases
            .restore_files()
            .keep(&self.id, file, &copy)
            .unwrap();
        let tables = Vec::new();
        crate::Restore { file, tables }.op()
    }

    pub(super) fn apply_after(&self, index: usize) {
        self.try_apply_after(index).unwrap();
    }

    pub(super) fn try_apply_after(&self, index: usize) -> Result<(), EngineFault> {
        let entries = self.log.iter().zip(1..).skip(index);
        let items: Vec<Item<'_>> = entries
            .map(|((stamp, transaction), index)| Item {
                index,
                stamp: *stamp,
                transaction,
                needs_reply: false,
            })
            .collect();
        let applied = self.databases.apply(&self.id, &items)?;
        if self.databases.resume_at(&self.id).is_some() {
            return Err(EngineFault::Full);
        }
        applied.unwrap();
        Ok(())
    }

    pub(super) fn write(&mut self, sql: &[&str]) -> Timestamp {
        let at = self.propose(sql);
        self.apply_after(self.log.len() - 1);
        at
    }

    pub(super) fn raise(&self) {
        let floor = floor(self.log.len() as u64);
        self.databases.raise_floor(&floor).unwrap();
    }

    /// Continues with the files as a kill leaves them, after `damage` has changed them, and replays the log.
    pub(super) fn kill(&mut self, damage: impl FnOnce(&Self)) {
        let crashed_dir = self.dir.with_extension(self.log.len().to_string());
        assert_ne!(crashed_dir, self.dir);
        copy_dir(&self.dir, &crashed_dir);
        self.dir = crashed_dir;
        damage(self);
        self.databases = open_keeping(&self.dir, self.options, &self.metrics);
        self.apply_after(self.databases.floor().map_or(0, |f| f.index as usize));
    }

    pub(super) fn restart(&mut self, options: HistoryOptions) {
        self.raise();
        self.databases.close();
        self.options = options;
        self.databases = open_keeping(&self.dir, options, &self.metrics);
    }

    pub(super) fn files(&self, suffix: &str) -> Vec<PathBuf> {
        let dirs = files_ending(&layout::history(&self.dir), "");
        let files = dirs.iter().flat_map(|dir| files_ending(dir, suffix));
        files.collect()
    }

    pub(super) fn mentions(&self, text: &str) -> bool {
        let contains_text =
            |path| memchr::memmem::find(&fs::read(path).unwrap(), text.as_bytes()).is_some();
        self.files("").into_iter().any(contains_text)
    }

    pub(super) fn since(&self) -> Option<Timestamp> {
        self.databases.histories().describe(&self.id).unwrap().since
    }

    pub(super) fn now(&self) -> String {
        let json = run_read(&self.databases, &self.id, CONTENTS).unwrap();
        let rows: serde_json::Value = serde_json::from_str(&json).unwrap();
        rows[0]["c"].as_str().unwrap().to_owned()
    }

    pub(super) fn at(&self, at: Timestamp) -> Result<String, PastError> {
        let to = self.root.path().join("past.db");
        let cancelled = AtomicBool::new(false);
        self.databases
            .histories()
            .write_past(&self.id, at, &to, &cancelled)?;
        assert!(!files::sidecar(&to, "-wal").exists());
        let copy = rusqlite::Connection::open(&to).unwrap();
        let contents = copy.query_row(CONTENTS, [], |row| row.get(0));
        Ok(contents.unwrap_or_else(|error| error.to_string()))
    }

    pub(super) fn is_before(&self, at: Timestamp) -> bool {
        matches!(self.at(at), Err(PastError::Before(since)) if since == self.since())
    }
}
