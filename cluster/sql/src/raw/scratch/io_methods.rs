//! Exposes a scratch file to SQLite as a `sqlite3_file`.

use std::ffi::{c_int, c_void};

use rusqlite::ffi;

use super::content::Content;

/// A scratch file in the form that SQLite sees.
#[repr(C)]
struct File {
    base: ffi::sqlite3_file,
    content: *mut Content,
}

/// The minimum `szOsFile`.
pub(in crate::raw) const FILE_BYTES: usize = size_of::<File>();

/// Opens a scratch file in the memory that SQLite provides.
///
/// # Safety
/// `file` points to [`FILE_BYTES`] writable bytes, and `out` is null or points to an int.
pub(in crate::raw) unsafe fn open(
    file: *mut ffi::sqlite3_file,
    flags: c_int,
    out: *mut c_int,
) -> c_int {
    let content = Box::new(Content::new(flags & ffi::SQLITE_OPEN_SUBJOURNAL != 0));
    // SAFETY: by the caller's promise; SQLite aligns it for a structure that begins with a pointer.
    unsafe {
        file.cast::<File>().write(File {
            base: ffi::sqlite3_file { pMethods: &METHODS },
            content: Box::into_raw(content),
        });
        if !out.is_null() {
            *out = flags;
        }
    }
    ffi::SQLITE_OK
}

static METHODS: ffi::sqlite3_io_methods = ffi::sqlite3_io_methods {
    iVersion: 1,
    xClose: Some(close),
    xRead: Some(read),
    xWrite: Some(write),
    xTruncate: Some(truncate),
    xSync: Some(sync),
    xFileSize: Some(size),
    xLock: Some(lock),
    xUnlock: Some(lock),
    xCheckReservedLock: Some(reserved),
    xFileControl: Some(control),
    xSectorSize: Some(sector_size),
    xDeviceCharacteristics: Some(characteristics),
    xShmMap: None,
    xShmLock: None,
    xShmBarrier: None,
    xShmUnmap: None,
    xFetch: None,
    xUnfetch: None,
};

/// # Safety
/// `file` was opened by [`open`], is not closed, and has no other reference. SQLite calls a file's methods one at a
/// time.
unsafe fn content<'a>(file: *mut ffi::sqlite3_file) -> &'a mut Content {
    // SAFETY: by the caller's promise it is a `File`, whose content is a live box.
    unsafe { &mut *(*file.cast::<File>()).content }
}

unsafe extern "C" fn close(file: *mut ffi::sqlite3_file) -> c_int {
    let file = file.cast::<File>();
    // SAFETY: SQLite closes a file once and does not use it afterwards; the box was made in `open`.
    unsafe {
        drop(Box::from_raw((*file).content));
        (*file).base.pMethods = std::ptr::null();
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn read(
    file: *mut ffi::sqlite3_file,
    to: *mut c_void,
    amount: c_int,
    at: ffi::sqlite3_int64,
) -> c_int {
    let (Ok(amount), Ok(at)) = (usize::try_from(amount), u64::try_from(at)) else {
        return ffi::SQLITE_IOERR_READ;
    };
    // SAFETY: an open file of ours; SQLite gives `amount` writable bytes that are not the file's.
    let (content, to) = unsafe {
        to.cast::<u8>().write_bytes(0, amount);
        (
            content(file),
            std::slice::from_raw_parts_mut(to.cast::<u8>(), amount),
        )
    };
    match content.get(to, at) {
        Ok(read) if read == amount => ffi::SQLITE_OK,
        Ok(_) => ffi::SQLITE_IOERR_SHORT_READ,
        Err(error) => {
            tracing::warn!(%error, "a temporary file of a statement cannot be read");
            ffi::SQLITE_IOERR_READ
        }
    }
}

unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    from: *const c_void,
    amount: c_int,
    at: ffi::sqlite3_int64,
) -> c_int {
    let (Ok(amount), Ok(at)) = (usize::try_from(amount), u64::try_from(at)) else {
        return ffi::SQLITE_IOERR_WRITE;
    };
    // SAFETY: an open file of ours; SQLite gives `amount` readable bytes that are not the file's.
    let (content, from) = unsafe {
        (
            content(file),
            std::slice::from_raw_parts(from.cast::<u8>(), amount),
        )
    };
    let written = content
        .grow(at.saturating_add(amount as u64))
        .and_then(|()| content.put(from, at));
    written.err().unwrap_or(ffi::SQLITE_OK)
}

unsafe extern "C" fn truncate(file: *mut ffi::sqlite3_file, to: ffi::sqlite3_int64) -> c_int {
    // SAFETY: an open file of ours.
    let content = unsafe { content(file) };
    match u64::try_from(to).map(|to| content.shorten(to)) {
        Ok(Ok(())) => ffi::SQLITE_OK,
        _ => ffi::SQLITE_IOERR_TRUNCATE,
    }
}

unsafe extern "C" fn sync(_file: *mut ffi::sqlite3_file, _flags: c_int) -> c_int {
    ffi::SQLITE_OK
}

unsafe extern "C" fn size(file: *mut ffi::sqlite3_file, out: *mut ffi::sqlite3_int64) -> c_int {
    // SAFETY: an open file of ours, and a valid output pointer.
    unsafe { *out = i64::try_from(content(file).len()).unwrap_or(i64::MAX) };
    ffi::SQLITE_OK
}

unsafe extern "C" fn lock(_file: *mut ffi::sqlite3_file, _level: c_int) -> c_int {
    ffi::SQLITE_OK
}

unsafe extern "C" fn reserved(_file: *mut ffi::sqlite3_file, out: *mut c_int) -> c_int {
    // SAFETY: a valid output pointer.
    unsafe { *out = 0 };
    ffi::SQLITE_OK
}

unsafe extern "C" fn control(
    _file: *mut ffi::sqlite3_file,
    _op: c_int,
    _arg: *mut c_void,
) -> c_int {
    ffi::SQLITE_NOTFOUND
}

unsafe extern "C" fn sector_size(_file: *mut ffi::sqlite3_file) -> c_int {
    4096
}

unsafe extern "C" fn characteristics(_file: *mut ffi::sqlite3_file) -> c_int {
    0
}
