//! All direct use of SQLite's C API: the clock, changed rows, scratch files, memory accounting, LIKE and GLOB, and the
//! detection of a full disk or exhausted file descriptors.
//!
//! # Safety
//!
//! Each kind of unsafe code has its own module:
//!
//! - [`vfs`]: a `sqlite3_vfs` is registered. It is a field-by-field copy of the default one (so
//!   every method that is not replaced gets what it expects: `pAppData`, `szOsFile`), lives for
//!   the rest of the process (leaked) and is written to only by SQLite under its own mutex.
//! - [`writes`]: the default VFS's `pwrite` is replaced by a function of the same C type that calls
//!   the one it replaces with the same arguments, and looks at `errno`. [`opens`]: the same for `open`.
//!   [`nowait`]: the same for `pread`, whose buffer it may fill itself during the call.
//! - [`scratch`]: temporary files. SQLite provides `szOsFile` bytes for a `sqlite3_file`. Ours is smaller, is
//!   initialized before `xOpen` returns, and is not embedded in another struct. SQLite calls its methods one at a time
//!   with this pointer, and `xClose` last.
//! - [`rows`]: the preupdate hook. Its state is owned by the connection (`sqlite3_set_clientdata`
//!   with a destructor), so it lives as long as the hook can be called. Values are read inside the
//!   call and borrowed for it only.
//! - [`alloc`]: SQLite's allocator is wrapped by functions of the same C types. They forward their arguments or return
//!   null, which SQLite tolerates from any allocation. They track sizes by address and never read a block. The original
//!   allocator never calls our code while an account is borrowed.
//! - [`patterns`]: LIKE and GLOB. SQLite gives them their arguments for the time of the call, and texts
//!   that end with NUL.
//! - [`private`]: our patch of the pager sets a flag of an open connection.
//! - [`search`]: our patches of FTS5 call a function that only counts, and set a flag that the connection owns.
//!
//! No callback unwinds into C: `extern "C"` functions abort, and observers run in `catch_unwind`. None re-enters its
//! connection, except through the `sqlite3_preupdate_*` functions.
//!
//! Registration changes process-wide settings that no mutex guards: the allocator, the system calls and `localtime`. It
//! runs once and before any connection, because every open calls [`register`] first. If other code has already used
//! SQLite, the first setting fails and no database is opened.
#![allow(unsafe_code)]

mod alloc;
mod nowait;
mod opens;
mod patterns;
mod private;
mod rows;
mod scratch;
mod search;
#[cfg(test)]
mod tests;
mod vfs;
mod writes;

use std::ffi::{CString, c_int};
use std::sync::OnceLock;

use rusqlite::{Connection, ffi};

pub(super) use alloc::{
    Allowance, Denied, READS_MAX, StatementKind, read_memory, take_failed_allocation, uncounted,
    watch,
};
#[cfg(test)]
pub(super) use alloc::{last_watched, note_failed_allocation};
pub(super) use nowait::{must_not_wait, without_waiting};
#[cfg(test)]
pub(super) use opens::fail_opens;
pub(super) use opens::{is_no_handles, take_no_handles};
pub(super) use patterns::install as install_patterns;
pub(super) use private::{CacheAccount, TOO_MANY_PAGES, make_private};
pub(super) use rows::{RowChange, RowObserver, observe_rows};
#[cfg(test)]
pub(super) use scratch::deny_scratch_memory;
pub(super) use scratch::{Scratch, ScratchLimits, limit_scratch, scratch_on_disk};
pub(super) use search::{TokenLists, begin_statement, observe_search};
pub(super) use vfs::set_clock;
pub(super) use writes::{SpaceGuard, take_disk_full};
#[cfg(test)]
pub(super) use writes::{fail_writes, stop_failing};

use super::EngineFault;

/// Name of the VFS to open every connection with.
pub(super) const VFS: &std::ffi::CStr = c"orama";

// Defines `OPTIONS`, the compile options that build.rs used.
include!("../sqlite_options.rs");

/// Checks that the linked SQLite is the build from build.rs. Another build might accept or plan statements differently
/// from the other replicas.
fn check_linked_sqlite() -> Result<(), EngineFault> {
    let mismatch = |detail: String| {
        EngineFault::Io(format!(
            "this binary was linked with a different SQLite than the bundled one: {detail}"
        ))
    };
    let version = rusqlite::version();
    if version.as_bytes() != ffi::SQLITE_VERSION.to_bytes() {
        return Err(mismatch(format!("it has version {version}")));
    }
    for option in OPTIONS {
        let name = CString::new(option).map_err(|e| mismatch(e.to_string()))?;
        // SAFETY: a C string that outlives the call, which compares it with constants.
        if unsafe { ffi::sqlite3_compileoption_used(name.as_ptr()) } == 0 {
            return Err(mismatch(format!("it lacks the option {option}")));
        }
    }
    Ok(())
}

/// Sets SQLite up and registers the VFS, once for the process; connections must not be opened before.
pub(super) fn register() -> Result<(), EngineFault> {
    static DONE: OnceLock<Result<(), EngineFault>> = OnceLock::new();
    DONE.get_or_init(|| {
        // SAFETY: this is the process's first use of SQLite; see the module documentation.
        unsafe {
            check_linked_sqlite()?;
            alloc::install()?;
            search::install();
            vfs::utc_is_local_time();
            let default = ffi::sqlite3_vfs_find(std::ptr::null());
            if default.is_null() {
                return Err(EngineFault::Io("SQLite has no file system".into()));
            }
            writes::replace(default)?;
            opens::replace(default)?;
            nowait::replace(default)?;
            vfs::register(default)
        }
    })
    .clone()
}

/// Sets the next result of `last_insert_rowid()`.
pub(super) fn set_last_insert_rowid(conn: &Connection, rowid: i64) {
    // SAFETY: the handle is open for as long as `conn` is borrowed; the call only stores a number.
    unsafe { ffi::sqlite3_set_last_insert_rowid(conn.handle(), rowid) }
}

/// Whether foreign keys are violated that would be checked at the end of the transaction.
pub(super) fn foreign_keys_violated(conn: &Connection) -> bool {
    status(conn, ffi::SQLITE_DBSTATUS_DEFERRED_FKS) != Some(0)
}

/// The current value of one of a connection's counters.
fn status(conn: &Connection, counter: c_int) -> Option<c_int> {
    let mut current = 0;
    let mut high_water = 0;
    // SAFETY: the handle is open for as long as `conn` is borrowed; both integers outlive the call.
    let code = unsafe {
        ffi::sqlite3_db_status(
            conn.handle(),
            counter,
            &raw mut current,
            &raw mut high_water,
            0,
        )
    };
    (code == ffi::SQLITE_OK).then_some(current)
}
