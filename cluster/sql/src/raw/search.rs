//! The Rust side of `fts5_hooks.c`: FTS5 reports its work, and that a connection uses it.

use std::ffi::{c_int, c_void};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use orama_proto::sql::SessionState;
use rusqlite::{Connection, ffi};

use crate::meter;

/// Steps of FTS5's work between two calls of the progress handler, each of which costs a tick.
const STEPS_PER_CHECK: u64 = 16_384;

unsafe extern "C" {
    fn orama_fts5_set_meter(meter: extern "C" fn(i64) -> c_int);
    fn orama_begin_statement(db: *mut ffi::sqlite3, rowid: i64, changes: i64, token_lists: c_int);
}

/// Where FTS5 interprets a document as a dump's token list if it has that prefix.
#[derive(Clone, Copy)]
pub(crate) enum TokenLists {
    Anywhere = 0,
    OutsideTriggers = 1,
    Nowhere = 2,
}

/// Sets the session state that the next statement sees.
pub(crate) fn begin_statement(conn: &Connection, session: SessionState, lists: TokenLists) {
    let changes = session.changes.map_or(-1, u64::cast_signed);
    // SAFETY: the handle is open for as long as `conn` is borrowed; the call only stores numbers.
    unsafe { orama_begin_statement(conn.handle(), session.rowid, changes, lists as c_int) }
}

/// # Safety
/// Called before any connection is open.
pub(super) unsafe fn install() {
    // SAFETY: it stores a pointer that nobody reads yet.
    unsafe { orama_fts5_set_meter(note_steps) }
}

extern "C" fn note_steps(steps: i64) -> c_int {
    let steps = usize::try_from(steps).unwrap_or(0);
    meter::work(steps.saturating_mul(meter::BYTES_PER_STEP as usize));
    c_int::from(meter::noted_steps() >= STEPS_PER_CHECK)
}

/// Sets `flag` whenever the connection connects an `fts5` or `fts5vocab` table. Returns false if memory runs out.
pub(crate) fn observe_search(conn: &Connection, flag: Arc<AtomicBool>) -> bool {
    let flag = Arc::into_raw(flag).cast_mut().cast();
    // SAFETY: the handle is open, and owns the reference from here on. The C side stores the byte 1, on the thread
    // that is using the connection; no other thread uses the flag meanwhile.
    let code = unsafe {
        ffi::sqlite3_set_clientdata(conn.handle(), c"orama_fts5".as_ptr(), flag, Some(free))
    };
    code == ffi::SQLITE_OK
}

unsafe extern "C" fn free(flag: *mut c_void) {
    // SAFETY: made by `Arc::into_raw` above, and SQLite calls this once.
    drop(unsafe { Arc::from_raw(flag.cast::<AtomicBool>()) });
}
