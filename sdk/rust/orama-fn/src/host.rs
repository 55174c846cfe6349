//! Calls host functions. A string is passed as a pointer and a length; a byte result packs both into one number,
//! see [`take_result`]. The linker drops unused imports, so the SDK may declare more than the node supports.

#[cfg(not(target_family = "wasm"))]
pub use crate::node::take_result;
use crate::{Error, Json, Result};

macro_rules! host_functions {
    ($(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        #[cfg(target_family = "wasm")]
        #[link(wasm_import_module = "env")]
        extern "C" {
            $(pub fn $name($($argument: $type),*) $(-> $result)?;)*
        }
        $(
            /// The stub for native tests, see [`crate::node`].
            #[cfg(not(target_family = "wasm"))]
            #[allow(clippy::too_many_arguments)]
            pub unsafe fn $name($($argument: $type),*) $(-> $result)? {
                crate::node::call(stringify!($name), &[$($argument.into()),*])
            }
        )*
    };
}

#[path = "imports.rs"]
mod imports;
pub use imports::*;

/// Calls a host function with strings or bytes, each as a pointer and a length, followed by numbers.
macro_rules! call {
    ($name:ident($($bytes:expr),* $(; $($number:expr),*)?)) => {{
        #[allow(unused_unsafe)]
        // SAFETY: the platform reads each argument before it returns, and nothing else.
        unsafe { $crate::host::$name($($bytes.as_ptr(), $bytes.len()),* $(, $($number),*)?) }
    }};
}
pub(crate) use call;

/// The allocator that the host calls for byte results.
#[cfg(target_family = "wasm")]
#[no_mangle]
extern "C" fn orama_alloc(size: usize) -> *mut u8 {
    let memory = vec![0u8; size].into_boxed_slice();
    Box::into_raw(memory).cast()
}

/// Takes ownership of a byte result: `pointer << 32 | length`, or 0 for none.
#[cfg(target_family = "wasm")]
pub fn take_result(result: u64) -> Vec<u8> {
    let start = (result >> 32) as usize;
    let length = result as u32 as usize;
    if start == 0 {
        return Vec::new();
    }
    // SAFETY: the host returns memory that `orama_alloc` gave it for exactly this many bytes, once.
    unsafe { Vec::from_raw_parts(start as *mut u8, length, length) }
}

/// Like [`take_result`], but distinguishes an empty result from none.
pub fn take_optional_result(result: u64) -> Option<Vec<u8>> {
    (result != 0).then(|| take_result(result))
}

/// Tells a failure from a result such as 0 or nothing. It must directly follow the host call, and only such a result.
pub fn check_last_error(call: &str) -> Result<()> {
    let error = take_result(call!(last_error()));
    if error.is_empty() {
        return Ok(());
    }
    let error = parse_response(call, &error)?;
    Err(Error {
        call: call.into(),
        code: error["code"].as_str().unwrap_or_default().into(),
        message: error["message"].as_str().unwrap_or_default().into(),
        outcome_unknown: error["outcome_unknown"] == Json::Bool(true),
    })
}

/// The error of the host call that has just failed.
pub fn failure(call: &str) -> Error {
    let no_response = || Error::with_code(call, "INTERNAL", "the platform returned no response");
    check_last_error(call).err().unwrap_or_else(no_response)
}

/// Like [`failure`], for a call whose result has a message but no code.
pub fn failure_with_message(call: &str, message: &str) -> Error {
    match check_last_error(call) {
        Ok(()) => Error::new(call, message),
        Err(error) => Error {
            message: message.into(),
            ..error
        },
    }
}

/// Converts the result of a host function that only reports success.
pub fn check_success(call: &str, success: u32) -> Result<()> {
    match success {
        1 => Ok(()),
        _ => Err(failure(call)),
    }
}

/// Takes a result that may be absent.
pub fn take_if_found(call: &str, result: u64) -> Result<Option<Vec<u8>>> {
    let found = take_optional_result(result);
    if found.is_none() {
        check_last_error(call)?;
    }
    Ok(found)
}

/// Takes a text that only a failed call lacks.
pub fn take_text(call: &str, result: u64) -> Result<String> {
    let text = take_optional_result(result).ok_or_else(|| failure(call))?;
    String::from_utf8(text).map_err(|problem| invalid_response(call, problem))
}

/// Takes JSON that only a failed call lacks.
pub fn take_json(call: &str, result: u64) -> Result<Json> {
    let json = take_optional_result(result).ok_or_else(|| failure(call))?;
    parse_response(call, &json)
}

fn parse_response(call: &str, json: &[u8]) -> Result<Json> {
    Json::parse(json).map_err(|problem| invalid_response(call, problem))
}

/// A result that the SDK cannot read.
pub fn invalid_response(call: &str, problem: impl std::fmt::Display) -> Error {
    Error::with_code(
        call,
        "INTERNAL",
        format!("invalid platform response: {problem}"),
    )
}
