//! The platform's functions. A text is a pointer and a length; an answer of bytes is a pointer and a
//! length in one number, see [`taken`]. A function that the program does not use is not in its
//! module, so these may be more than the platform in use knows.

#[cfg(not(target_family = "wasm"))]
pub use crate::node::taken;
use crate::{Error, Result};

macro_rules! host_functions {
    ($(fn $name:ident($($argument:ident: $type:ty),*) $(-> $answer:ty)?;)*) => {
        #[cfg(target_family = "wasm")]
        #[link(wasm_import_module = "env")]
        extern "C" {
            $(pub fn $name($($argument: $type),*) $(-> $answer)?;)*
        }
        $(
            /// Outside of the platform a node may answer, see [`crate::node`].
            #[cfg(not(target_family = "wasm"))]
            #[allow(clippy::too_many_arguments)]
            pub unsafe fn $name($($argument: $type),*) $(-> $answer)? {
                crate::node::call(stringify!($name), &[$($argument.into()),*])
            }
        )*
    };
}

host_functions! {
    fn get_caller_wallet() -> u64;
    fn get_caller_jwt_subject() -> u64;
    fn get_caller_claim(name: *const u8, name_len: usize) -> u64;
    fn get_request_id() -> u64;
    fn get_http_request() -> u64;
    fn get_env(name: *const u8, name_len: usize) -> u64;
    fn get_secret(name: *const u8, name_len: usize) -> u64;
    fn log_info(message: *const u8, message_len: usize);
    fn log_error(message: *const u8, message_len: usize);
    fn db_query_v2(sql: *const u8, sql_len: usize, args: *const u8, args_len: usize) -> u64;
    fn db_execute_v2(sql: *const u8, sql_len: usize, args: *const u8, args_len: usize) -> u64;
    fn db_transaction(ops: *const u8, ops_len: usize) -> u64;
    fn db_query_batch(ops: *const u8, ops_len: usize) -> u64;
    fn exec_and_publish(ops: *const u8, ops_len: usize, topic: *const u8, topic_len: usize, data: *const u8, data_len: usize) -> u64;
    fn pubsub_publish(topic: *const u8, topic_len: usize, data: *const u8, data_len: usize) -> u32;
    fn pubsub_publish_batch(messages: *const u8, messages_len: usize) -> u32;
    fn function_invoke(name: *const u8, name_len: usize, input: *const u8, input_len: usize) -> u64;
    fn function_invoke_async(name: *const u8, name_len: usize, input: *const u8, input_len: usize) -> u32;
    fn cache_get(key: *const u8, key_len: usize) -> u64;
    fn cache_put(key: *const u8, key_len: usize, value: *const u8, value_len: usize, seconds: i64) -> u32;
    fn cache_put_if_absent(key: *const u8, key_len: usize, value: *const u8, value_len: usize, seconds: i64) -> u32;
    fn cache_delete(key: *const u8, key_len: usize) -> u32;
    fn cache_incr_by(key: *const u8, key_len: usize, by: i64) -> i64;
    fn cache_incr_ttl(key: *const u8, key_len: usize, by: i64, seconds: i64) -> i64;
    fn storage_put(name: *const u8, name_len: usize, content: *const u8, content_len: usize) -> u64;
    fn storage_get(cid: *const u8, cid_len: usize, from: i64, length: i64) -> u64;
    fn storage_size(cid: *const u8, cid_len: usize) -> i64;
    fn storage_url(cid: *const u8, cid_len: usize, kind: *const u8, kind_len: usize, seconds: i64) -> u64;
    fn storage_delete(cid: *const u8, cid_len: usize) -> u32;
    fn get_ws_client_id() -> u64;
    fn ws_send(client: *const u8, client_len: usize, data: *const u8, data_len: usize) -> u32;
    fn ws_send_as(client: *const u8, client_len: usize, data: *const u8, data_len: usize, binary: u32) -> u32;
    fn ws_broadcast(topic: *const u8, topic_len: usize, data: *const u8, data_len: usize) -> u32;
    fn ws_pubsub_bridge(client: *const u8, client_len: usize, topic: *const u8, topic_len: usize) -> u32;
    fn ws_pubsub_unbridge(client: *const u8, client_len: usize, topic: *const u8, topic_len: usize) -> u32;
    fn ephemeral_state_set(topic: *const u8, topic_len: usize, key: *const u8, key_len: usize, payload: *const u8, payload_len: usize, ttl_ms: i64) -> u32;
    fn ephemeral_state_clear(topic: *const u8, topic_len: usize, key: *const u8, key_len: usize) -> u32;
    fn ephemeral_state_list(topic: *const u8, topic_len: usize) -> u64;
    fn http_fetch(method: *const u8, method_len: usize, url: *const u8, url_len: usize, headers: *const u8, headers_len: usize, body: *const u8, body_len: usize) -> u64;
    fn set_http_response(status: i32, headers: *const u8, headers_len: usize, body: *const u8, body_len: usize) -> u32;
    fn stream_http_response(data: *const u8, data_len: usize) -> u32;
    fn issue_token(asked: *const u8, asked_len: usize) -> u64;
    fn hash_password(password: *const u8, password_len: usize) -> u64;
    fn check_password(password: *const u8, password_len: usize, hash: *const u8, hash_len: usize) -> u32;
    fn push_send_v2(user: *const u8, user_len: usize, message: *const u8, message_len: usize) -> u64;
}

/// Calls a host function with texts or bytes, each as a pointer and a length, and then with numbers.
macro_rules! call {
    ($name:ident($($bytes:expr),* $(; $($number:expr),*)?)) => {{
        #[allow(unused_unsafe)]
        // SAFETY: the platform reads each argument before it returns, and nothing else.
        unsafe { $crate::host::$name($($bytes.as_ptr(), $bytes.len()),* $(, $($number),*)?) }
    }};
}
pub(crate) use call;

/// The platform puts its answers into memory that it gets here.
#[cfg(target_family = "wasm")]
#[no_mangle]
extern "C" fn orama_alloc(size: usize) -> *mut u8 {
    let memory = vec![0u8; size].into_boxed_slice();
    Box::into_raw(memory).cast()
}

/// An answer of the platform: `pointer << 32 | length`, and 0 for nothing.
#[cfg(target_family = "wasm")]
pub fn taken(answer: u64) -> Vec<u8> {
    let (start, length) = ((answer >> 32) as usize, answer as u32 as usize);
    if start == 0 {
        return Vec::new();
    }
    // SAFETY: the platform answers memory that `orama_alloc` gave it for exactly this many bytes, once.
    unsafe { Vec::from_raw_parts(start as *mut u8, length, length) }
}

/// The same where an answer may be empty, which is something else than none.
pub fn answered(answer: u64) -> Option<Vec<u8>> {
    (answer != 0).then(|| taken(answer))
}

/// The answer of a host function that only tells whether it succeeded.
pub fn done(call: &str, success: u32) -> Result<()> {
    match success {
        1 => Ok(()),
        _ => Err(Error::new(call, "refused; the log has the reason")),
    }
}
