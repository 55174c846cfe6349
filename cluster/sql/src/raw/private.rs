//! The Rust side of `private_patches.rs`: a connection whose changes stay in its own cache.

use std::ffi::c_int;

use rusqlite::{Connection, ffi};

use super::alloc::READS;

/// The result code of a private connection that would have to write a page to the file.
pub(crate) const TOO_MANY_PAGES: c_int = ffi::SQLITE_FULL | (100 << 8);

unsafe extern "C" {
    fn orama_make_private(db: *mut ffi::sqlite3);
}

/// Keeps a connection to a file in WAL mode from ever writing to it.
pub(crate) fn make_private(conn: &Connection) {
    // SAFETY: the handle is open for as long as `conn` is borrowed, so it has a pager. The call only sets a flag.
    unsafe { orama_make_private(conn.handle()) }
}

/// A connection's cached pages, counted with the memory of reads until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct CacheAccount(u64);

impl CacheAccount {
    /// Counts what the cache has grown by. Returns false if the reads' memory is used up.
    pub(crate) fn update(&mut self, conn: &Connection) -> bool {
        let bytes = super::status(conn, ffi::SQLITE_DBSTATUS_CACHE_USED).unwrap_or(0);
        let growth = u64::try_from(bytes).unwrap_or(0).saturating_sub(self.0);
        let fits = READS.take(growth);
        if fits {
            self.0 += growth;
        }
        fits
    }
}

impl Drop for CacheAccount {
    fn drop(&mut self) {
        READS.credit(self.0);
    }
}
