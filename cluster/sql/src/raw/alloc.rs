//! Wraps SQLite's allocator to limit the memory of a tenant's statement and charge for filling it.
//!
//! A value has at most a megabyte, but a statement may have thousands of them at a time, and each
//! may be made in one step. So while a tenant's statement is stepped, every allocation of at least
//! [`LARGE`] bytes is counted: against what the statement may hold, and as work against its steps.
//! An allocation beyond either limit is denied, and SQLite ends the statement with "out of memory".
//!
//! A write must fail identically on every replica. These measures make the counted allocations depend only on the
//! statement and the data, and not on the connection's history:
//!
//! - Lookaside is off, because it returns oversized blocks while it has any left.
//! - Cache pages are smaller than `LARGE`. Other allocations of the cache and of rollbacks are marked as optional
//!   (`sqlite3BeginBenignMalloc`), and are neither counted nor denied.
//! - Statement journals are scratch files from their first byte (`STMTJRNL_SPILL`), so no blocks outlive an entry.
//! - Schemas are loaded and statements compiled while no account is open. A schema change parses only the entry's own
//!   text.
//! - Freeing a block is credited only if the block was counted.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ffi::{c_int, c_void};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use rusqlite::ffi;

use super::EngineFault;
use crate::meter;

/// Smaller allocations are not counted. This exceeds a cache page with its header, but the uncounted values of the
/// longest statement still total less than a gigabyte.
const LARGE: usize = 8 << 10;

/// Bytes that all reads of the process may hold together: large allocations and scratch files.
pub(crate) const READS_MAX: u64 = 1 << 30;

/// A statement's memory limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Allowance {
    pub(crate) bytes: u64,
    pub(crate) kind: StatementKind,
}

/// Which other limits a statement's memory counts against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StatementKind {
    /// Its entry's step budget.
    Write,
    /// [`READS_MAX`].
    Read,
    /// Both, on a private connection.
    Private,
}

/// Why a statement got no more memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Denied {
    /// The statement has reached its limit.
    Statement,
    /// All reads together have reached their limit.
    Reads,
    /// The disk is too full to spill to, or queries have reached their disk limit.
    Disk,
    /// Filling the memory takes more steps than are left.
    Steps,
}

/// A shared count of bytes.
pub(super) struct Pool {
    held: AtomicU64,
    max: u64,
}

impl Pool {
    pub(super) const fn new(max: u64) -> Self {
        Self {
            held: AtomicU64::new(0),
            max,
        }
    }
    pub(super) fn take(&self, bytes: u64) -> bool {
        let try_add = |held: u64| held.checked_add(bytes).filter(|held| *held <= self.max);
        self.held
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, try_add)
            .is_ok()
    }
    /// Adds bytes regardless of the limit.
    pub(super) fn add(&self, bytes: u64) {
        self.held.fetch_add(bytes, Ordering::Relaxed);
    }
    pub(super) fn credit(&self, bytes: u64) {
        self.held.fetch_sub(bytes, Ordering::Relaxed);
    }
    pub(super) fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }
}

pub(super) static READS: Pool = Pool::new(READS_MAX);

/// Bytes that the reads of this process hold now, of [`READS_MAX`].
pub(crate) fn read_memory() -> u64 {
    READS.held()
}

/// The methods that were replaced.
struct Original {
    malloc: unsafe extern "C" fn(c_int) -> *mut c_void,
    free: unsafe extern "C" fn(*mut c_void),
    realloc: unsafe extern "C" fn(*mut c_void, c_int) -> *mut c_void,
    size: unsafe extern "C" fn(*mut c_void) -> c_int,
}

static ORIGINAL: OnceLock<Original> = OnceLock::new();

/// The account of the statement that this thread steps.
struct Account {
    allowance: Allowance,
    live: u64,
    /// The blocks that are counted in `live`.
    blocks: HashMap<usize, u64>,
    denied: Option<Denied>,
    #[cfg(test)]
    peak: u64,
}

thread_local! {
    static IS_ACCOUNT_OPEN: Cell<bool> = const { Cell::new(false) };
    /// Whether a system allocation has failed.
    static FAILED: Cell<bool> = const { Cell::new(false) };
    /// How many nested sections are open in which SQLite can do without memory.
    static BENIGN_DEPTH: Cell<u32> = const { Cell::new(0) };
    /// Whether an allocation that is denied succeeds nevertheless.
    static INDISPENSABLE: Cell<bool> = const { Cell::new(false) };
    static ACCOUNT: RefCell<Account> = RefCell::new(Account {
        allowance: Allowance { bytes: 0, kind: StatementKind::Write },
        live: 0,
        blocks: HashMap::new(),
        denied: None,
        #[cfg(test)]
        peak: 0,
    });
}

/// The capacity that the map keeps between statements.
const BLOCKS_RETAINED_CAPACITY: usize = 1024;

impl Account {
    /// Reserves `extra_bytes`, or returns the limit that this would exceed.
    fn take(&mut self, extra_bytes: u64) -> Result<(), Denied> {
        if self.live.saturating_add(extra_bytes) > self.allowance.bytes {
            return Err(Denied::Statement);
        }
        if self.allowance.kind != StatementKind::Write && !READS.take(extra_bytes) {
            return Err(Denied::Reads);
        }
        self.live += extra_bytes;
        #[cfg(test)]
        {
            self.peak = self.peak.max(self.live);
        }
        Ok(())
    }
    fn credit(&mut self, bytes: u64) {
        self.live -= bytes;
        if self.allowance.kind != StatementKind::Write {
            READS.credit(bytes);
        }
    }
    /// Whether a block may grow by `extra_bytes` to `bytes`. After one denial all requests fail, so the statement
    /// cannot succeed through a fallback.
    fn admit(&mut self, bytes: usize, extra_bytes: u64) -> bool {
        if self.denied.is_some() {
            return false;
        }
        meter::work(bytes);
        let result = if self.allowance.kind != StatementKind::Read && meter::overdrawn() {
            Err(Denied::Steps)
        } else {
            self.take(extra_bytes)
        };
        self.denied = result.err();
        self.denied.is_none()
    }
}

/// Closes the account of this thread.
struct AccountGuard;

impl Drop for AccountGuard {
    fn drop(&mut self) {
        IS_ACCOUNT_OPEN.set(false);
        let _ = ACCOUNT.try_with(|account| {
            let mut account = account.borrow_mut();
            // Memory that now belongs to the connection, such as a schema, is no longer counted.
            let live = account.live;
            account.credit(live);
            account.blocks.clear();
            account.blocks.shrink_to(BLOCKS_RETAINED_CAPACITY);
        });
    }
}

/// Runs a tenant's statement within its allowance. Also returns any denial, which fails the statement regardless of
/// SQLite's result. Calls must not be nested.
pub(crate) fn watch<T>(allowance: Allowance, run: impl FnOnce() -> T) -> (T, Option<Denied>) {
    ACCOUNT.with_borrow_mut(|account| {
        account.allowance = allowance;
        account.live = 0;
        account.denied = None;
        #[cfg(test)]
        {
            account.peak = 0;
        }
    });
    BENIGN_DEPTH.set(0);
    IS_ACCOUNT_OPEN.set(true);
    let guard = AccountGuard;
    let result = run();
    #[cfg(test)]
    LAST.set(ACCOUNT.with_borrow(|account| (account.peak, account.live)));
    drop(guard);
    (result, ACCOUNT.with_borrow(|account| account.denied))
}

#[cfg(test)]
thread_local! {
    static LAST: Cell<(u64, u64)> = const { Cell::new((0, 0)) };
}

/// The peak and final memory use of this thread's last statement.
#[cfg(test)]
pub(crate) fn last_watched() -> (u64, u64) {
    LAST.get()
}

/// Whether a system allocation failed on this thread since the last call. SQLite also returns `SQLITE_NOMEM` for its
/// fixed limits (program length, 2 GB per buffer), which a statement hits on every replica.
pub(crate) fn take_failed_allocation() -> bool {
    FAILED.take()
}

/// Records that a system allocation for SQLite has failed.
pub(crate) fn note_failed_allocation() {
    FAILED.set(true);
}

/// Records a failure if the block is null, and returns the block.
fn record_if_null(block: *mut c_void) -> *mut c_void {
    if block.is_null() {
        FAILED.set(true);
    }
    block
}

/// Runs code that must not be denied memory. Its allocations are not counted.
pub(crate) fn uncounted<T>(run: impl FnOnce() -> T) -> T {
    struct End;
    impl Drop for End {
        fn drop(&mut self) {
            BENIGN_DEPTH.set(BENIGN_DEPTH.get().saturating_sub(1));
        }
    }
    BENIGN_DEPTH.set(BENIGN_DEPTH.get().saturating_add(1));
    let _end = End;
    run()
}

/// Runs an SQLite call that would crash on a failed allocation. Allocations over the limit succeed, but are recorded as
/// denied. Also returns whether any was denied, in which case the caller must abort the statement.
pub(super) fn indispensable<T>(call: impl FnOnce() -> T) -> (T, bool) {
    INDISPENSABLE.set(true);
    let result = call();
    INDISPENSABLE.set(false);
    let is_denied =
        IS_ACCOUNT_OPEN.get() && ACCOUNT.with_borrow(|account| account.denied.is_some());
    (result, is_denied)
}

/// Installs the accounting allocator.
///
/// # Safety
/// Called once, and nothing in the process uses SQLite meanwhile.
pub(super) unsafe fn install() -> Result<(), EngineFault> {
    let check = |code: c_int| match code {
        ffi::SQLITE_OK => Ok(()),
        ffi::SQLITE_MISUSE => Err(EngineFault::Io(
            "SQLite was used in this process before its memory limit could be installed".into(),
        )),
        code => Err(EngineFault::Io(format!(
            "SQLite rejected its configuration: {code}"
        ))),
    };
    // SAFETY: by the caller's promise. The arguments have the types that each option has (sqlite3.c,
    // `sqlite3_config`): an int; two ints; an int or unsigned; a place for the methods, which are plain
    // data; methods, which SQLite copies.
    unsafe {
        // SQLite's memory statistics are unused, and lock a global mutex for every allocation.
        check(ffi::sqlite3_config(
            ffi::SQLITE_CONFIG_MEMSTATUS,
            0 as c_int,
        ))?;
        check(ffi::sqlite3_config(
            ffi::SQLITE_CONFIG_LOOKASIDE,
            0 as c_int,
            0 as c_int,
        ))?;
        check(ffi::sqlite3_config(
            ffi::SQLITE_CONFIG_STMTJRNL_SPILL,
            0 as c_int,
        ))?;
        let mut methods = std::mem::zeroed::<ffi::sqlite3_mem_methods>();
        check(ffi::sqlite3_config(
            ffi::SQLITE_CONFIG_GETMALLOC,
            &raw mut methods,
        ))?;
        let (Some(malloc), Some(free), Some(realloc), Some(size)) = (
            methods.xMalloc,
            methods.xFree,
            methods.xRealloc,
            methods.xSize,
        ) else {
            return Err(EngineFault::Io("SQLite has no allocator".into()));
        };
        let _ = ORIGINAL.set(Original {
            malloc,
            free,
            realloc,
            size,
        });
        methods.xMalloc = Some(allocate);
        methods.xFree = Some(release);
        methods.xRealloc = Some(resize);
        check(ffi::sqlite3_config(
            ffi::SQLITE_CONFIG_MALLOC,
            &raw mut methods,
        ))?;
        let begin: unsafe extern "C" fn() = begin_benign;
        let end: unsafe extern "C" fn() = end_benign;
        check(ffi::sqlite3_test_control(
            ffi::SQLITE_TESTCTRL_BENIGN_MALLOC_HOOKS,
            begin,
            end,
        ))
    }
}

unsafe extern "C" fn begin_benign() {
    BENIGN_DEPTH.set(BENIGN_DEPTH.get().saturating_add(1));
}

unsafe extern "C" fn end_benign() {
    BENIGN_DEPTH.set(BENIGN_DEPTH.get().saturating_sub(1));
}

/// Returns the size if this allocation counts against the statement's limits.
fn counted(bytes: c_int) -> Option<usize> {
    let bytes = usize::try_from(bytes).ok()?;
    (bytes >= LARGE && IS_ACCOUNT_OPEN.get() && BENIGN_DEPTH.get() == 0).then_some(bytes)
}

/// # Safety
/// As SQLite calls `xMalloc`.
unsafe extern "C" fn allocate(bytes: c_int) -> *mut c_void {
    let Some(original) = ORIGINAL.get() else {
        return std::ptr::null_mut();
    };
    let Some(counted_bytes) = counted(bytes) else {
        // SAFETY: the original of this method, called as SQLite called us.
        return record_if_null(unsafe { (original.malloc)(bytes) });
    };
    ACCOUNT.with_borrow_mut(|account| {
        if !account.admit(counted_bytes, counted_bytes as u64) {
            return if INDISPENSABLE.get() {
                // SAFETY: as above.
                record_if_null(unsafe { (original.malloc)(bytes) })
            } else {
                std::ptr::null_mut()
            };
        }
        // SAFETY: as above. It does not come back to us.
        let block = record_if_null(unsafe { (original.malloc)(bytes) });
        if block.is_null() {
            account.credit(counted_bytes as u64);
        } else {
            account.blocks.insert(block.addr(), counted_bytes as u64);
        }
        block
    })
}

/// # Safety
/// As SQLite calls `xFree`.
unsafe extern "C" fn release(block: *mut c_void) {
    let Some(original) = ORIGINAL.get() else {
        return;
    };
    // SAFETY: a live block of the original's, as SQLite gave it to us.
    unsafe {
        if IS_ACCOUNT_OPEN.get() && is_large(original, block) {
            ACCOUNT.with_borrow_mut(|account| {
                if let Some(bytes) = account.blocks.remove(&block.addr()) {
                    account.credit(bytes);
                }
            });
        }
        (original.free)(block);
    }
}

/// # Safety
/// As SQLite calls `xRealloc`: `block` is not null, `bytes` is more than 0.
unsafe extern "C" fn resize(block: *mut c_void, bytes: c_int) -> *mut c_void {
    let Some(original) = ORIGINAL.get() else {
        return std::ptr::null_mut();
    };
    let counted_bytes = counted(bytes);
    // SAFETY: a live block of the original's, as SQLite gave it to us.
    if !IS_ACCOUNT_OPEN.get() || (counted_bytes.is_none() && !unsafe { is_large(original, block) })
    {
        // SAFETY: the original of this method, called as SQLite called us.
        return record_if_null(unsafe { (original.realloc)(block, bytes) });
    }
    ACCOUNT.with_borrow_mut(|account| {
        let old = account.blocks.get(&block.addr()).copied().unwrap_or(0);
        let mut new = counted_bytes.unwrap_or(0);
        let mut extra_bytes = (new as u64).saturating_sub(old);
        if extra_bytes > 0 && !account.admit(new, extra_bytes) {
            if !INDISPENSABLE.get() {
                return std::ptr::null_mut();
            }
            new = 0;
            extra_bytes = 0;
        }
        // SAFETY: as above. It does not come back to us.
        let moved = record_if_null(unsafe { (original.realloc)(block, bytes) });
        if moved.is_null() {
            account.credit(extra_bytes);
            return moved;
        }
        account.blocks.remove(&block.addr());
        if new > 0 {
            account.blocks.insert(moved.addr(), new as u64);
        }
        account.credit(old.saturating_sub(new as u64));
        moved
    })
}

/// # Safety
/// `block` is a live block of the original's.
unsafe fn is_large(original: &Original, block: *mut c_void) -> bool {
    // SAFETY: by the caller's promise.
    let size = unsafe { (original.size)(block) };
    usize::try_from(size).is_ok_and(|size| size >= LARGE)
}

#[cfg(test)]
mod tests;
