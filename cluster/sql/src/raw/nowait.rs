//! Makes SQLite non-blocking for inline reads: a read that needs the disk fails, and sleeps are skipped.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::OnceLock;
use std::time::Instant;

use rusqlite::ffi;

use super::EngineFault;

/// POSIX `pread`. SQLite is compiled with 64-bit offsets everywhere.
type Pread = unsafe extern "C" fn(c_int, *mut c_void, usize, i64) -> isize;

static ORIGINAL: OnceLock<Pread> = OnceLock::new();

thread_local! {
    static DEADLINE: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// While `run` runs, SQLite reads only from the kernel's page cache, and only until the deadline. Other reads fail
/// with an I/O error, and so does the wait for a lock.
pub(crate) fn without_waiting<T>(deadline: Instant, run: impl FnOnce() -> T) -> T {
    struct End;
    impl Drop for End {
        fn drop(&mut self) {
            DEADLINE.set(None);
        }
    }
    DEADLINE.set(Some(deadline));
    let _end = End;
    run()
}

/// Whether this thread is inside [`without_waiting`].
pub(crate) fn must_not_wait() -> bool {
    DEADLINE.get().is_some()
}

/// Makes the VFS read through [`pread`].
///
/// # Safety
/// `vfs` is SQLite's own for Unix, and no connection is open.
pub(super) unsafe fn replace(vfs: *mut ffi::sqlite3_vfs) -> Result<(), EngineFault> {
    let missing = || EngineFault::Io("SQLite was built without pread".into());
    // SAFETY: by the caller's promise.
    let (get, set) = unsafe { ((*vfs).xGetSystemCall, (*vfs).xSetSystemCall) };
    let (Some(get), Some(set)) = (get, set) else {
        return Err(missing());
    };
    // SAFETY: the name is a C string.
    let original = unsafe { get(vfs, c"pread".as_ptr()) }.ok_or_else(missing)?;
    // SAFETY: the system call of this name has this type (sqlite3.c, `osPread`).
    let original = unsafe { std::mem::transmute::<unsafe extern "C" fn(), Pread>(original) };
    let _ = ORIGINAL.set(original);
    let replacement: Pread = pread;
    // SAFETY: SQLite casts it back to the type it has here before it calls it.
    let replacement = unsafe { std::mem::transmute::<Pread, unsafe extern "C" fn()>(replacement) };
    // SAFETY: as above; the name is a C string.
    match unsafe { set(vfs, c"pread".as_ptr(), Some(replacement)) } {
        ffi::SQLITE_OK => Ok(()),
        _ => Err(missing()),
    }
}

unsafe extern "C" fn pread(fd: c_int, into: *mut c_void, bytes: usize, at: i64) -> isize {
    let Some(original) = ORIGINAL.get() else {
        return -1;
    };
    let fd = match DEADLINE.get() {
        None => fd,
        // SAFETY: SQLite passes an open descriptor and a buffer of this length.
        Some(deadline) if Instant::now() < deadline && unsafe { cached(fd, into, bytes, at) } => {
            return bytes.cast_signed();
        }
        // Pass an invalid descriptor, so that the call fails and sets `errno` for SQLite.
        Some(_) => -1,
    };
    // SAFETY: the function this one stands in for, with the same buffer.
    unsafe { original(fd, into, bytes, at) }
}

/// Fills the buffer from the page cache. Returns false if any of it is not there, or the file system cannot tell.
///
/// # Safety
/// `fd` is open, and `into` is valid for writes of `bytes` bytes.
#[cfg(target_os = "linux")]
unsafe fn cached(fd: c_int, into: *mut c_void, bytes: usize, at: i64) -> bool {
    use rustix::io::{ReadWriteFlags, preadv2};

    // SAFETY: by the caller's promise. The bytes are initialised before the slice is made.
    let (fd, buffer) = unsafe {
        let into = into.cast::<u8>();
        into.write_bytes(0, bytes);
        (
            std::os::fd::BorrowedFd::borrow_raw(fd),
            std::slice::from_raw_parts_mut(into, bytes),
        )
    };
    let buffers = &mut [std::io::IoSliceMut::new(buffer)];
    preadv2(fd, buffers, at.cast_unsigned(), ReadWriteFlags::NOWAIT) == Ok(bytes)
}

#[cfg(not(target_os = "linux"))]
unsafe fn cached(_: c_int, _: *mut c_void, _: usize, _: i64) -> bool {
    false
}
