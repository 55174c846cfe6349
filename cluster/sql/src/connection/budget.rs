//! State that a connection shares with its callbacks: whose statement is being prepared, the remaining step budget,
//! and the deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use parking_lot::Mutex;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};

use super::super::authorizer::{self, FirstWord, Mode};
use super::super::{meter, raw};
use super::search::SearchUse;

/// VM steps between two budget checks. Each step may do much work, so this is as small as negligible overhead allows.
pub(super) const TICK: u64 = 100;

/// A statement can reread a large value in every step without being charged. Each step therefore costs one extra step
/// per this many bytes of the statement's longest argument or literal.
pub(super) const HELD_BYTES_PER_STEP: u64 = 4096;

/// The limit of a statement's references to columns, tables and functions, with views expanded recursively.
pub(super) const REFERENCES_MAX: u32 = 50_000;

/// The limit of SELECTs, counted in the same way. Each may have a temporary table with up to 64 KiB of unaccounted
/// cache (`SQLITE_DEFAULT_CACHE_SIZE` in sqlite_options.rs).
pub(super) const SELECTS_MAX: u32 = 5_000;
/// The cost per database page when SQLite scans a whole table in one step.
const STEPS_PER_PAGE: u64 = 8;

/// Why a statement was interrupted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Ended {
    No,
    Steps,
    Deadline,
    Cancelled,
}

/// A connection is used by one thread at a time: the atomics are for moving it between threads.
#[derive(Debug, Default)]
pub(super) struct Shared {
    mode: AtomicU8,
    word: AtomicU8,
    denied: Mutex<Option<String>>,
    /// The table that the statement makes, and whether a SELECT fills it.
    created_table: Mutex<Option<(String, bool)>>,
    /// The tables that compiled statements read, while somebody asks for them.
    pub(super) read_tables: Mutex<Option<BTreeSet<String>>>,
    references_left: AtomicU32,
    selects_left: AtomicU32,
    /// Pages of the database when an ALTER began.
    altered_pages: AtomicU64,
    longest_value_bytes: AtomicU64,
    schema_changed: AtomicBool,
    /// Whether the entry's rules keep ANALYZE away from the platform's tables. Statistics from a time when they were
    /// small would turn their index lookups into scans.
    pub(super) limits_analyze: AtomicBool,
    counting: AtomicBool,
    steps: AtomicU64,
    ended: AtomicU8,
    /// When statements are interrupted, and a flag that does so earlier. An entry of the log has neither.
    deadline: Mutex<Option<(Instant, Arc<AtomicBool>)>>,
    /// Whether statements have a step budget beside the deadline.
    is_metered: AtomicBool,
    /// Set while a statement of an interactive transaction may list columns: each table and view by its name in lower
    /// case, and whether it is an ordinary table.
    pub(super) describable: Mutex<Option<BTreeMap<String, bool>>>,
    pub(super) search: SearchUse,
}

impl Shared {
    pub(super) fn new() -> Self {
        Self {
            mode: AtomicU8::new(Mode::Open as u8),
            word: AtomicU8::new(FirstWord::Other as u8),
            references_left: AtomicU32::new(u32::MAX),
            selects_left: AtomicU32::new(u32::MAX),
            ended: AtomicU8::new(Ended::No as u8),
            ..Self::default()
        }
    }

    pub(super) fn begin_entry(&self, steps: u64) {
        self.steps.store(steps, Relaxed);
        meter::begin(steps);
        self.ended.store(Ended::No as u8, Relaxed);
        self.is_metered.store(true, Relaxed);
        self.mode.store(Mode::Write as u8, Relaxed);
    }
    pub(super) fn begin_read(&self, deadline: Instant, cancelled: Arc<AtomicBool>) {
        *self.deadline.lock() = Some((deadline, cancelled));
        self.ended.store(Ended::No as u8, Relaxed);
        self.mode.store(Mode::Read as u8, Relaxed);
    }
    pub(super) fn end(&self) {
        self.mode.store(Mode::Open as u8, Relaxed);
        self.is_metered.store(false, Relaxed);
        *self.deadline.lock() = None;
    }

    /// Switches the authorizer mode until the guard is dropped.
    pub(super) fn mode(&self, mode: Mode) -> impl Drop + use<'_> {
        ModeGuard {
            mode: &self.mode,
            previous: self.mode.swap(mode as u8, Relaxed),
        }
    }
    /// Counts steps until the guard is dropped.
    pub(super) fn count(&self) -> impl Drop + use<'_> {
        self.ended.store(Ended::No as u8, Relaxed);
        // Discard the work of compiling, which may call functions to compare constants with statistics. A cached
        // statement skips it.
        meter::reset();
        self.counting.store(true, Relaxed);
        CountingGuard(&self.counting)
    }

    /// Resets the per-statement state before a statement is prepared.
    pub(super) fn prepare(&self, word: FirstWord) {
        self.word.store(word as u8, Relaxed);
        self.references_left.store(REFERENCES_MAX, Relaxed);
        self.selects_left.store(SELECTS_MAX, Relaxed);
        self.longest_value_bytes.store(0, Relaxed);
        *self.denied.lock() = None;
        *self.created_table.lock() = None;
    }
    /// The table that the last prepared statement created from a SELECT.
    pub(super) fn take_filled(&self) -> Option<String> {
        let created_table = self.created_table.lock().take();
        created_table.and_then(|(table, filled)| filled.then_some(table))
    }
    /// Records the size of an argument or literal. The largest sets the cost of a step ([`HELD_BYTES_PER_STEP`]).
    pub(super) fn record_value_size(&self, bytes: usize) {
        self.longest_value_bytes.fetch_max(bytes as u64, Relaxed);
    }
    /// Lifts the reference limits after preparing, so that they do not apply to SQL that SQLite compiles internally.
    pub(super) fn prepared(&self) {
        self.references_left.store(u32::MAX, Relaxed);
        self.selects_left.store(u32::MAX, Relaxed);
    }
    /// Records the database's page count before an ALTER, to charge for its table scan.
    pub(super) fn set_altered_pages(&self, pages: u64) {
        self.altered_pages.store(pages, Relaxed);
    }
    /// Counts a reference, and returns an error message if it exceeds a limit. SQLite resolves view columns and loads
    /// statistics without the authorizer, so the count does not depend on cached state.
    fn count_reference(&self, action: &AuthAction<'_>) -> Option<String> {
        let try_decrement = |left: &AtomicU32| match left.load(Relaxed) {
            u32::MAX => true,
            0 => false,
            remaining => {
                left.store(remaining - 1, Relaxed);
                true
            }
        };
        if matches!(action, AuthAction::Select) && !try_decrement(&self.selects_left) {
            return Some(format!(
                "the statement has more than {SELECTS_MAX} SELECTs, counting those inside views and triggers"
            ));
        }
        let is_reference = matches!(
            action,
            AuthAction::Read { .. }
                | AuthAction::Select
                | AuthAction::Function { .. }
                | AuthAction::Recursive
        );
        (is_reference && !try_decrement(&self.references_left)).then(|| {
            format!(
                "the statement refers to more than {REFERENCES_MAX} columns, tables and functions, counting those inside views"
            )
        })
    }
    /// The reason for the authorizer's last rejection.
    pub(super) fn take_denied(&self) -> Option<String> {
        self.denied.lock().take()
    }
    /// Whether a statement that changes the schema or statistics was prepared since the last `take_schema_changed`.
    pub(super) fn schema_changed(&self) -> bool {
        self.schema_changed.load(Relaxed)
    }
    /// Marks the cached schema as stale, so that the next entry reloads it.
    pub(super) fn invalidate_schema(&self) {
        self.schema_changed.store(true, Relaxed);
    }
    pub(super) fn take_schema_changed(&self) -> bool {
        self.schema_changed.swap(false, Relaxed)
    }
    pub(super) fn ended(&self) -> Ended {
        match self.ended.load(Relaxed) {
            1 => Ended::Steps,
            2 => Ended::Deadline,
            3 => Ended::Cancelled,
            _ => Ended::No,
        }
    }
    /// The step budget of the current entry.
    pub(super) fn steps(&self) -> u64 {
        self.steps.load(Relaxed)
    }

    pub(super) fn authorize(&self, context: &AuthContext<'_>) -> Authorization {
        let mode = Mode::from(self.mode.load(Relaxed));
        if mode == Mode::Open {
            return Authorization::Allow;
        }
        // Compiling takes too much time and stack for an inline read.
        if raw::must_not_wait() {
            return Authorization::Deny;
        }
        if authorizer::is_skipped(&context.action, mode) {
            return Authorization::Ignore;
        }
        if let Some(verdict) = self.authorize_description(&context.action) {
            return verdict;
        }
        let word = FirstWord::from(self.word.load(Relaxed));
        let decision = match self.count_reference(&context.action) {
            Some(why) => Err(why),
            None => authorizer::decide(context, mode, word, self.search.state()),
        };
        if let AuthAction::Pragma { pragma_name, .. } = context.action
            && pragma_name.eq_ignore_ascii_case(authorizer::CHECKS_ROWS)
        {
            let steps = self.altered_pages.load(Relaxed) * STEPS_PER_PAGE;
            meter::work(usize::try_from(steps * meter::BYTES_PER_STEP).unwrap_or(usize::MAX));
        }
        match context.action {
            AuthAction::CreateTable { table_name } => {
                let created_table = || (table_name.to_owned(), false);
                self.created_table.lock().get_or_insert_with(created_table);
            }
            AuthAction::Read { table_name, .. } => {
                if let Some(tables) = &mut *self.read_tables.lock() {
                    tables.insert(table_name.to_ascii_lowercase());
                }
            }
            AuthAction::Select => {
                if let Some((_, filled)) = &mut *self.created_table.lock() {
                    *filled = true;
                }
            }
            _ => {}
        }
        match decision {
            Ok(changes_schema) => {
                if changes_schema {
                    self.schema_changed.store(true, Relaxed);
                }
                match context.action {
                    AuthAction::Analyze { table_name }
                        if self.limits_analyze.load(Relaxed)
                            && table_name.starts_with("_orama_") =>
                    {
                        Authorization::Ignore
                    }
                    _ => Authorization::Allow,
                }
            }
            Err(why) => {
                // Keep the first reason, because later rejections may result from it.
                self.denied.lock().get_or_insert(why);
                Authorization::Deny
            }
        }
    }

    /// Lets an interactive transaction list the columns of an ordinary table, as migrations do. Unlike a view's, they
    /// are the same on every replica, and cost the same. `None` for any other action.
    fn authorize_description(&self, action: &AuthAction<'_>) -> Option<Authorization> {
        let table = authorizer::described_table(action)?.to_ascii_lowercase();
        let verdict = match self.describable.lock().as_ref()?.get(&table) {
            Some(true) => Authorization::Allow,
            Some(false) => return None,
            None => Authorization::Ignore,
        };
        // The statement must not stay in the cache, where another entry would find it without being authorized.
        self.invalidate_schema();
        Some(verdict)
    }

    /// The commit hook: whether to roll back instead. If FTS5 continued after one of its statements had ended the
    /// transaction, SQLite would commit the rest of the tenant's statement.
    pub(super) fn rejects_commit(&self) -> bool {
        self.counting.load(Relaxed) && self.search.connected.load(Relaxed)
    }

    pub(super) fn interrupt_at(&self, deadline: Instant) {
        *self.deadline.lock() = Some((deadline, Default::default()));
    }

    pub(super) fn interrupt_entry_at(&self, deadline: Instant, cancelled: Arc<AtomicBool>) {
        *self.deadline.lock() = Some((deadline, cancelled));
    }

    /// The progress handler: whether to interrupt.
    pub(super) fn tick(&self) -> bool {
        let is_counting = self.counting.load(Relaxed);
        let is_metered = self.is_metered.load(Relaxed);
        if is_metered && !is_counting {
            return false;
        }
        if let Some((deadline, cancelled)) = &*self.deadline.lock() {
            if !is_metered {
                // Reset the meter, so that FTS5 calls this handler again only after a fixed amount of new work.
                meter::reset();
            }
            if cancelled.load(Relaxed) {
                return self.interrupt(Ended::Cancelled);
            }
            if Instant::now() >= *deadline {
                return self.interrupt(Ended::Deadline);
            }
        }
        if !is_metered {
            return false;
        }
        let step_cost = 1 + self.longest_value_bytes.load(Relaxed) / HELD_BYTES_PER_STEP;
        !meter::charge(TICK * step_cost) && self.interrupt(Ended::Steps)
    }
    fn interrupt(&self, why: Ended) -> bool {
        self.ended.store(why as u8, Relaxed);
        true
    }
}

struct ModeGuard<'a> {
    mode: &'a AtomicU8,
    previous: u8,
}

impl Drop for ModeGuard<'_> {
    fn drop(&mut self) {
        self.mode.store(self.previous, Relaxed);
    }
}

struct CountingGuard<'a>(&'a AtomicBool);

impl Drop for CountingGuard<'_> {
    fn drop(&mut self) {
        self.0.store(false, Relaxed);
    }
}
