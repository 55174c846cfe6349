//! The preupdate hook, which reports every changed row with its values.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::Mutex;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, ffi};

use super::alloc;

/// Receives each row change with its values while a statement runs.
pub(crate) trait RowObserver: Send + 'static {
    /// A row is inserted, updated or deleted.
    fn row(&mut self, change: &RowChange<'_>);
    /// A change could not be read (out of memory, or a damaged page), so the observed changes are incomplete.
    fn lost(&mut self);
}

/// One row's change. Values are borrowed from SQLite for the call.
#[derive(Debug)]
pub(crate) struct RowChange<'a> {
    /// `I`, `U` or `D`.
    pub(crate) kind: u8,
    /// Whether a trigger or the action of a foreign key makes it.
    pub(crate) is_nested: bool,
    pub(crate) table: &'a [u8],
    /// Of tables WITHOUT ROWID both are 0.
    pub(crate) old_rowid: i64,
    pub(crate) new_rowid: i64,
    /// Values before (`U`, `D`) and after (`I`, `U`); virtual generated columns are NULL.
    pub(crate) old: &'a [ValueRef<'a>],
    pub(crate) new: &'a [ValueRef<'a>],
}

struct Hook {
    observer: Arc<Mutex<dyn RowObserver>>,
}

/// Has `observer` see every row that changes through this connection for as long as it is open.
/// A second observer replaces the first.
pub(crate) fn observe_rows(conn: &Connection, observer: Arc<Mutex<dyn RowObserver>>) -> bool {
    let hook = Box::into_raw(Box::new(Hook { observer }));
    // SAFETY: the handle is open. The hook is called only by this connection, which owns the box
    // from here on: it drops it when it is closed, when another takes the name (the hook points to
    // the new one by then), or right away when there is no memory for it (no hook points to it then).
    unsafe {
        let db = conn.handle();
        ffi::sqlite3_preupdate_hook(db, Some(changed), hook.cast());
        let code = ffi::sqlite3_set_clientdata(db, c"orama_rows".as_ptr(), hook.cast(), Some(free));
        if code != ffi::SQLITE_OK {
            ffi::sqlite3_preupdate_hook(db, None, std::ptr::null_mut());
        }
        code == ffi::SQLITE_OK
    }
}

unsafe extern "C" fn free(hook: *mut c_void) {
    // SAFETY: made by `Box::into_raw` above, and SQLite calls this once.
    drop(unsafe { Box::from_raw(hook.cast::<Hook>()) });
}

type Getter = unsafe extern "C" fn(*mut ffi::sqlite3, c_int, *mut *mut ffi::sqlite3_value) -> c_int;

unsafe extern "C" fn changed(
    hook: *mut c_void,
    db: *mut ffi::sqlite3,
    op: c_int,
    _database: *const c_char,
    table: *const c_char,
    old_rowid: ffi::sqlite3_int64,
    new_rowid: ffi::sqlite3_int64,
) {
    // SAFETY: the box that was registered with this function; it is alive (see `observe_rows`).
    let hook = unsafe { &*hook.cast::<Hook>() };
    // A panic must not unwind into C, so it is reported to the observer.
    let result = catch_unwind(AssertUnwindSafe(|| {
        // SAFETY: we are inside the callback, the only place where these may be called.
        let columns = unsafe { ffi::sqlite3_preupdate_count(db) };
        let kind = match op {
            ffi::SQLITE_INSERT => b'I',
            ffi::SQLITE_DELETE => b'D',
            _ => b'U',
        };
        let old_columns = if kind == b'I' { 0 } else { columns };
        let new_columns = if kind == b'D' { 0 } else { columns };
        // SAFETY: as above; the values are used before this callback returns.
        let (old, new) = unsafe {
            (
                values(db, old_columns, ffi::sqlite3_preupdate_old),
                values(db, new_columns, new_value),
            )
        };
        let mut observer = hook.observer.lock();
        let (Some(old), Some(new)) = (old, new) else {
            observer.lost();
            return;
        };
        observer.row(&RowChange {
            kind,
            // SAFETY: we are inside the callback.
            is_nested: unsafe { ffi::sqlite3_preupdate_depth(db) } > 0,
            // SAFETY: the name of a table, valid during the callback.
            table: unsafe { CStr::from_ptr(table) }.to_bytes(),
            old_rowid,
            new_rowid,
            old: &old,
            new: &new,
        });
    }));
    if result.is_err() {
        hook.observer.lock().lost();
    }
}

/// Calls `sqlite3_preupdate_new` without failing its allocations. It expands a trailing `zeroblob` in place, and SQLite
/// would insert from a null pointer if that failed.
///
/// # Safety
/// As for that function.
unsafe extern "C" fn new_value(
    db: *mut ffi::sqlite3,
    column: c_int,
    value: *mut *mut ffi::sqlite3_value,
) -> c_int {
    // SAFETY: by the caller's promise.
    let (code, is_denied) =
        alloc::indispensable(|| unsafe { ffi::sqlite3_preupdate_new(db, column, value) });
    if !is_denied {
        return code;
    }
    // SAFETY: the handle is open. A failed allocation interrupts the statement in the same way.
    unsafe { ffi::sqlite3_interrupt(db) };
    ffi::SQLITE_NOMEM
}

/// # Safety
/// Must be called inside the preupdate callback of `db`, and the result must not outlive it.
unsafe fn values<'a>(
    db: *mut ffi::sqlite3,
    columns: c_int,
    get: Getter,
) -> Option<Vec<ValueRef<'a>>> {
    let mut values = Vec::with_capacity(usize::try_from(columns).unwrap_or(0));
    for column in 0..columns {
        let mut value = std::ptr::null_mut();
        // SAFETY: by the caller's promise; `value` outlives the call.
        match unsafe { get(db, column, &raw mut value) } {
            // SAFETY: a protected value that lives until the callback ends.
            ffi::SQLITE_OK if !value.is_null() => values.push(unsafe { read(value) }?),
            // Columns that are not stored have no value; they follow from the others.
            ffi::SQLITE_RANGE => values.push(ValueRef::Null),
            _ => return None,
        }
    }
    Some(values)
}

/// Borrows a value. Returns `None` if memory runs out.
///
/// # Safety
/// `value` is a live protected value, and is not changed while the result is used.
unsafe fn read<'a>(value: *mut ffi::sqlite3_value) -> Option<ValueRef<'a>> {
    // SAFETY: by the caller's promise. Pointers are read before lengths, as the API requires, and stay valid until the
    // value is converted.
    unsafe {
        Some(match ffi::sqlite3_value_type(value) {
            ffi::SQLITE_INTEGER => ValueRef::Integer(ffi::sqlite3_value_int64(value)),
            ffi::SQLITE_FLOAT => ValueRef::Real(ffi::sqlite3_value_double(value)),
            ffi::SQLITE_TEXT => {
                let text = ffi::sqlite3_value_text(value);
                let bytes = usize::try_from(ffi::sqlite3_value_bytes(value)).ok()?;
                if text.is_null() {
                    return None;
                }
                ValueRef::Text(std::slice::from_raw_parts(text, bytes))
            }
            ffi::SQLITE_BLOB => {
                let blob = ffi::sqlite3_value_blob(value);
                let bytes = usize::try_from(ffi::sqlite3_value_bytes(value)).ok()?;
                match (blob.is_null(), bytes) {
                    (_, 0) => ValueRef::Blob(&[]),
                    (true, _) => return None,
                    (false, _) => ValueRef::Blob(std::slice::from_raw_parts(blob.cast(), bytes)),
                }
            }
            _ => ValueRef::Null,
        })
    }
}
