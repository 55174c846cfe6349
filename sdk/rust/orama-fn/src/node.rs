//! Host functions in native tests. They go to the thread's [`testing::Test`]. Without one, they return empty
//! results. Log lines go to stderr.

use std::cell::RefCell;

use crate::{base64, object, testing, Json};

thread_local! {
    /// A native pointer does not fit into a packed result, so the last byte result is stored here.
    static LAST_RESULT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    /// The result of `last_error`, which is not forwarded.
    static LAST_ERROR: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// The bytes that the last call returned.
pub fn take_result(response: u64) -> Vec<u8> {
    match response {
        0 => Vec::new(),
        _ => LAST_RESULT.take(),
    }
}

/// An argument of a host function.
pub enum Argument {
    Pointer(*const u8),
    Length(usize),
    Number(i64),
}

macro_rules! arguments {
    ($($type:ty => $kind:ident),*) => {$(
        impl From<$type> for Argument {
            fn from(value: $type) -> Self {
                Self::$kind(value.into())
            }
        }
    )*};
}
arguments!(*const u8 => Pointer, usize => Length, i64 => Number, u32 => Number);

/// A return type of a host function.
pub trait HostResult {
    fn from_response(response: &Json) -> Self;
}

impl HostResult for () {
    fn from_response(_: &Json) {}
}

impl HostResult for i64 {
    fn from_response(response: &Json) -> Self {
        response["number"].as_i64().unwrap_or_default()
    }
}

impl HostResult for u32 {
    fn from_response(response: &Json) -> Self {
        i64::from_response(response) as u32
    }
}

impl HostResult for u64 {
    fn from_response(response: &Json) -> Self {
        let bytes = response["bytes"]
            .as_str()
            .and_then(base64::decode)
            .unwrap_or_default();
        let length = bytes.len() as u64;
        LAST_RESULT.set(bytes);
        // A fake can return an empty result that is not a failure.
        length.max(u64::from(response["is_present"] == Json::from(true)))
    }
}

/// Calls a host function. Panics if the node does not respond, because a test would mistake an empty result for a cache
/// miss.
///
/// # Safety
/// Each pointer is followed by the number of bytes that may be read there.
pub unsafe fn call<A: HostResult>(function: &str, arguments: &[Argument]) -> A {
    if let (
        "log_info" | "log_warn" | "log_error" | "log_handler_failure",
        [Argument::Pointer(start), Argument::Length(length)],
    ) = (function, arguments)
    {
        let line = std::slice::from_raw_parts(*start, *length);
        eprintln!("{}", String::from_utf8_lossy(line));
        return A::from_response(&Json::Null);
    }
    if function == "last_error" {
        let error = LAST_ERROR.with_borrow(Clone::clone).unwrap_or_default();
        return A::from_response(&object! { "bytes": base64::encode(error.as_bytes()) });
    }
    let mut texts = Vec::new();
    let mut numbers = Vec::new();
    for (index, argument) in arguments.iter().enumerate() {
        match (argument, arguments.get(index + 1)) {
            (Argument::Pointer(start), Some(Argument::Length(length))) => {
                let bytes = std::slice::from_raw_parts(*start, *length);
                texts.push(base64::encode(bytes));
            }
            (Argument::Number(number), _) => numbers.push(number),
            _ => {}
        }
    }
    // The debug format of lists of numbers and of base64 strings is valid JSON.
    let body = format!(r#"{{"function":"{function}","bytes":{texts:?},"numbers":{numbers:?}}}"#);
    let response = testing::intercept(function, &body).unwrap_or_else(|| without_node(function));
    let error = &response["last_error"];
    LAST_ERROR.set((*error != Json::Null).then(|| error.to_string()));
    A::from_response(&response)
}

fn without_node(function: &str) -> Json {
    match function {
        // 0 would be the size of an empty file.
        "storage_size" => object! { "number": -1_i64 },
        _ => Json::Null,
    }
}
