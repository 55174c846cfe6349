//! Distinguishes a full disk from a database at its size limit. SQLite returns the same code for both.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::os::fd::BorrowedFd;
use std::sync::OnceLock;

use rusqlite::ffi;
use rustix::io::Errno;

use super::EngineFault;

/// POSIX `pwrite`. SQLite is compiled with 64-bit offsets everywhere.
type Pwrite = unsafe extern "C" fn(c_int, *const c_void, usize, i64) -> isize;

static ORIGINAL: OnceLock<Pwrite> = OnceLock::new();

thread_local! {
    static DISK_FULL: Cell<bool> = const { Cell::new(false) };
    /// While a [`SpaceGuard`] exists: the bytes to keep free, and the bytes written since the last check.
    static GUARDED: Cell<Option<(u64, usize)>> = const { Cell::new(None) };
}

/// A guarded thread checks the free space whenever it has written this many bytes.
const SPACE_CHECK_BYTES: usize = 1 << 20;

/// While it exists, SQLite's writes on this thread fail as on a full disk if too little space is free.
pub(crate) struct SpaceGuard(());

impl SpaceGuard {
    pub(crate) fn new(keep_free: u64) -> Self {
        DISK_FULL.set(false);
        GUARDED.set(Some((keep_free, 0)));
        Self(())
    }
}

impl Drop for SpaceGuard {
    fn drop(&mut self) {
        GUARDED.set(None);
    }
}

/// Counts a write, and returns whether this thread's [`SpaceGuard`] forbids it.
fn is_forbidden(file: BorrowedFd<'_>, bytes: usize) -> bool {
    let Some((keep_free, unchecked)) = GUARDED.get() else {
        return false;
    };
    if unchecked + bytes < SPACE_CHECK_BYTES {
        GUARDED.set(Some((keep_free, unchecked + bytes)));
        return false;
    }
    GUARDED.set(Some((keep_free, 0)));
    let stat = rustix::fs::fstatvfs(file);
    stat.is_ok_and(|stat| stat.f_bavail.saturating_mul(stat.f_frsize) < keep_free)
}

/// Whether a write on this thread hit a full disk since the last call. A full disk stops the replica, whereas a full
/// database only fails the statement.
pub(crate) fn take_disk_full() -> bool {
    DISK_FULL.replace(false)
}

/// Records that a write on this thread hit a full disk.
pub(super) fn note_disk_full() {
    DISK_FULL.set(true);
}

/// Makes the VFS write through [`pwrite`].
///
/// # Safety
/// `vfs` is SQLite's own for Unix, and no connection is open.
pub(super) unsafe fn replace(vfs: *mut ffi::sqlite3_vfs) -> Result<(), EngineFault> {
    let missing = || EngineFault::Io("SQLite was built without pwrite".into());
    // SAFETY: by the caller's promise.
    let (get, set) = unsafe { ((*vfs).xGetSystemCall, (*vfs).xSetSystemCall) };
    let (Some(get), Some(set)) = (get, set) else {
        return Err(missing());
    };
    // SAFETY: the name is a C string.
    let original = unsafe { get(vfs, c"pwrite".as_ptr()) }.ok_or_else(missing)?;
    // SAFETY: the system call of this name has this type (sqlite3.c, `osPwrite`).
    let original = unsafe { std::mem::transmute::<unsafe extern "C" fn(), Pwrite>(original) };
    let _ = ORIGINAL.set(original);
    let replacement: Pwrite = pwrite;
    // SAFETY: SQLite casts it back to the type it has here before it calls it.
    let replacement = unsafe { std::mem::transmute::<Pwrite, unsafe extern "C" fn()>(replacement) };
    // SAFETY: as above; the name is a C string.
    match unsafe { set(vfs, c"pwrite".as_ptr(), Some(replacement)) } {
        ffi::SQLITE_OK => Ok(()),
        _ => Err(missing()),
    }
}

unsafe extern "C" fn pwrite(fd: c_int, from: *const c_void, bytes: usize, at: i64) -> isize {
    #[cfg(test)]
    if let Some(result) = failing::fail(fd) {
        detect_disk_full(result);
        return result;
    }
    // SAFETY: SQLite writes only to open files, and keeps this one open during the call.
    if is_forbidden(unsafe { BorrowedFd::borrow_raw(fd) }, bytes) {
        // SQLite takes a write without progress for a full disk.
        note_disk_full();
        return 0;
    }
    let Some(original) = ORIGINAL.get() else {
        return -1;
    };
    // SAFETY: the function this one stands in for, with the same arguments.
    let result = unsafe { original(fd, from, bytes, at) };
    detect_disk_full(result);
    result
}

/// Records whether a write hit a full disk. Leaves `errno` unchanged, because SQLite reads it too.
fn detect_disk_full(result: isize) {
    if result < 0 {
        let is_disk_full = [Errno::NOSPC, Errno::DQUOT]
            .map(|errno| Some(errno.raw_os_error()))
            .contains(&std::io::Error::last_os_error().raw_os_error());
        if is_disk_full {
            note_disk_full();
        }
    } else if result == 0 {
        // Neither an error nor progress: SQLite takes it for a full disk, and so do we.
        note_disk_full();
    }
}

#[cfg(test)]
pub(crate) use failing::{fail_writes, stop_failing};

#[cfg(test)]
mod failing {
    use std::ffi::c_int;
    use std::thread::ThreadId;

    use parking_lot::Mutex;

    struct Plan {
        thread_id: ThreadId,
        path: String,
        after: u32,
        errno: c_int,
    }

    static PLANS: Mutex<Vec<Plan>> = Mutex::new(Vec::new());

    /// Test hook: after `after` successful writes to a file whose path contains `path`, all writes to it fail with this
    /// errno, until this thread calls [`stop_failing`].
    pub(crate) fn fail_writes(path: &str, after: u32, errno: i32) {
        PLANS.lock().push(Plan {
            thread_id: std::thread::current().id(),
            path: path.to_owned(),
            after,
            errno,
        });
    }

    /// Removes this thread's injected failures.
    pub(crate) fn stop_failing() {
        let thread_id = std::thread::current().id();
        PLANS.lock().retain(|plan| plan.thread_id != thread_id);
    }

    unsafe extern "C" {
        fn __errno_location() -> *mut c_int;
    }

    pub(super) fn fail(fd: c_int) -> Option<isize> {
        let mut plans = PLANS.lock();
        if plans.is_empty() {
            return None;
        }
        let path = std::fs::read_link(format!("/proc/self/fd/{fd}")).ok()?;
        let path = path.to_string_lossy();
        let plan = plans.iter_mut().find(|plan| path.contains(&plan.path))?;
        if plan.after > 0 {
            plan.after -= 1;
            return None;
        }
        // SAFETY: the calling thread's errno.
        unsafe { *__errno_location() = plan.errno };
        Some(-1)
    }
}
