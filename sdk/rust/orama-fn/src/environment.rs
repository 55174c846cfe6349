//! Replaces the C library's `getenv`, which `std::env::var` calls. That one would load the whole environment, for
//! which the node decrypts every secret.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::{c_char, CStr, CString};
use std::ptr::null;

#[link(wasm_import_module = "env")]
extern "C" {
    fn find_variable(name: *const u8, name_len: usize, buffer: *mut u8, buffer_len: usize)
        -> usize;
}

extern "C" {
    /// The entries `NAME=VALUE` of wasi-libc, or the address -1 until it has loaded them.
    static mut __wasilibc_environ: *const *const c_char;
}

thread_local! {
    /// C code may keep the result of `getenv`.
    static FOUND: RefCell<BTreeMap<Vec<u8>, CString>> = const { RefCell::new(BTreeMap::new()) };
}

/// Makes the host pass `env` as environment variables. It is never called.
#[no_mangle]
extern "C" fn orama_wants_env() {}

#[no_mangle]
unsafe extern "C" fn getenv(name: *const c_char) -> *const c_char {
    let name = CStr::from_ptr(name).to_bytes();
    let mut entry = __wasilibc_environ;
    if entry as usize == usize::MAX {
        return look_up(name);
    }
    // The program has listed or changed its environment.
    while !entry.is_null() && !(*entry).is_null() {
        let text = CStr::from_ptr(*entry).to_bytes();
        if text.starts_with(name) && text.get(name.len()) == Some(&b'=') {
            return (*entry).add(name.len() + 1);
        }
        entry = entry.add(1);
    }
    null()
}

fn look_up(name: &[u8]) -> *const c_char {
    if let Some(value) = FOUND.with_borrow(|found| found.get(name).map(|value| value.as_ptr())) {
        return value;
    }
    let Some(value) = ask_node(name) else {
        return null();
    };
    let Ok(value) = CString::new(value) else {
        let name = String::from_utf8_lossy(name);
        crate::log_error(&format!(
            "the secret {name} is not text: read it with orama_fn::secret"
        ));
        std::process::abort();
    };
    FOUND.with_borrow_mut(|found| found.entry(name.to_vec()).or_insert(value).as_ptr())
}

fn ask_node(name: &[u8]) -> Option<Vec<u8>> {
    // To the node, an empty name stands for all.
    name.first()?;
    let mut value = vec![0; 256];
    loop {
        let room = value.len();
        // SAFETY: the platform reads the name, and writes at most `room` bytes.
        let result = unsafe { find_variable(name.as_ptr(), name.len(), value.as_mut_ptr(), room) };
        value.resize(result.checked_sub(1)?, 0);
        if value.len() <= room {
            return Some(value);
        }
    }
}
