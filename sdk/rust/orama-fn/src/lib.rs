//! The Rust SDK for Orama functions. It handles input and output, and gives access to the database, the cache,
//! file storage, pub/sub and the other platform services.
//!
//! ```no_run
//! use orama_fn::{log, object, Json};
//!
//! fn main() {
//!     orama_fn::handle(greet)
//! }
//!
//! fn greet(input: Json) -> Result<Json, Box<dyn std::error::Error>> {
//!     let name = input["name"].as_str().ok_or("who is it?")?;
//!     log!("greeting {name}");
//!     Ok(object! { "message": format!("Hello, {name}!") })
//! }
//! ```
//!
//! It depends only on the standard library. The `serde` feature adds the module `typed`, for serde types. The crate
//! also compiles natively, for `cargo test`. See the module `testing`.

#![warn(missing_docs)]

mod auth;
mod base64;
mod cache;
mod context;
pub mod db;
mod descriptor;
mod durable;
#[cfg(target_os = "wasi")]
mod environment;
mod error;
mod frames;
mod host;
mod http;
pub mod json;
mod messages;
#[cfg(not(target_family = "wasm"))]
mod node;
pub mod objects;
mod request;
mod sockets;
mod storage;
mod streaming;
mod tcp;
#[cfg(not(target_family = "wasm"))]
pub mod testing;
#[cfg(test)]
mod tests;
#[cfg(feature = "serde")]
pub mod typed;
mod workflow;

use std::fmt::Display;
use std::io::{Read, Write};

pub use auth::*;
pub use cache::*;
pub use context::*;
pub use descriptor::Input;
pub use durable::*;
pub use error::{fail, Error, Failure, Result};
pub use http::*;
pub use json::Json;
pub use messages::*;
pub use request::*;
pub use sockets::*;
pub use storage::*;
pub use streaming::*;
pub use tcp::TcpStream;
pub use workflow::*;

/// Passes the input to `handler` and sends its result to the caller, both as raw bytes.
///
/// If the handler returns an error, the invocation fails: the error is logged and no output is sent. All callers see
/// the message of an error from [`fail`]. Other messages are shown only to callers who may read the logs.
pub fn run<E: Display>(handler: impl FnOnce(Vec<u8>) -> std::result::Result<Vec<u8>, E>) {
    exit_on_failure(invocation(handler));
}

/// Like [`run`], for JSON. Empty input gives the handler [`Json::Null`]. Invalid JSON returns 400.
pub fn handle<E: Display>(handler: impl FnOnce(Json) -> std::result::Result<Json, E>) {
    run(|input| with_json(&input, handler));
}

/// Like [`run`], but with `reuse: true` in function.yaml it calls `handler` for one invocation after another, and
/// may never return.
pub fn serve<E: Display>(mut handler: impl FnMut(Vec<u8>) -> std::result::Result<Vec<u8>, E>) {
    repeat(|| invocation(&mut handler));
}

/// Like [`serve`], with the input and output of [`handle`].
pub fn serve_json<E: Display>(mut handler: impl FnMut(Json) -> std::result::Result<Json, E>) {
    serve(|input| with_json(&input, &mut handler));
}

/// Like [`run`], but passes the input as a reader. With `stream_request: true` in function.yaml, a large request
/// body is read as it arrives.
pub fn run_reader<E: Display>(handler: impl FnOnce(Input) -> std::result::Result<Vec<u8>, E>) {
    exit_on_failure(finish(handler(Input::open())));
}

/// Like [`serve`], with the input of [`run_reader`].
pub fn serve_reader<E: Display>(mut handler: impl FnMut(Input) -> std::result::Result<Vec<u8>, E>) {
    repeat(|| finish(handler(Input::open())));
}

/// Runs invocations for as long as the instance is reused. `invoke` returns an exit code.
fn repeat(mut invoke: impl FnMut() -> i32) {
    loop {
        let code = invoke();
        // Neither buffered output nor a failure that was handled may reach the next invocation.
        let _ = std::io::stdout().flush();
        Input::end();
        error::forget();
        json::ROUNDED.set(None);
        // SAFETY: it takes no pointer.
        if unsafe { host::next_invocation(code.unsigned_abs()) } == 0 {
            return exit_on_failure(code);
        }
    }
}

/// Runs one invocation with all of its input, and returns its exit code.
fn invocation<E: Display>(handler: impl FnOnce(Vec<u8>) -> std::result::Result<Vec<u8>, E>) -> i32 {
    let mut input = Vec::new();
    match std::io::stdin().read_to_end(&mut input) {
        Ok(_) => {
            messages::keep_envelope(&input);
            finish(handler(input))
        }
        Err(error) => finish(Err(format!("reading the input: {error}"))),
    }
}

/// Sends the result of a handler, and returns the exit code.
fn finish<E: Display>(result: std::result::Result<Vec<u8>, E>) -> i32 {
    let result = result.map_err(error::describe).and_then(|output| {
        let mut stdout = std::io::stdout().lock();
        let written = stdout.write_all(&output).and_then(|()| stdout.flush());
        written.map_err(|e| format!("writing the output: {e}"))
    });
    let Err(problem) = result else {
        return 0;
    };
    let (code, line) = error::exit_status(&problem);
    // The previous line may lack its newline.
    eprintln!("\n{line}");
    code
}

fn exit_on_failure(code: i32) {
    if code != 0 {
        // No destructor needs to run at this point.
        #[allow(clippy::disallowed_methods)]
        std::process::exit(code);
    }
}

fn with_json<E: Display>(
    input: &[u8],
    handler: impl FnOnce(Json) -> std::result::Result<Json, E>,
) -> std::result::Result<Vec<u8>, String> {
    let input = if input.is_empty() {
        Json::Null
    } else {
        Json::parse(input).map_err(|e| fail(400, format!("the input is no JSON: {e}")))?
    };
    log_stdout_on_panic();
    let result = handler(input).map_err(error::describe);
    log_stdout();
    Ok(result?.encode_for("output")?.into_bytes())
}

/// Moves what has been printed from the response to the log.
fn log_stdout() {
    #[cfg(target_family = "wasm")]
    {
        #[link(wasm_import_module = "wasi_snapshot_preview1")]
        extern "C" {
            fn fd_filestat_set_size(descriptor: u32, size: u64) -> u32;
        }
        let _ = std::io::stdout().flush();
        // SAFETY: it takes no pointer.
        unsafe { fd_filestat_set_size(1, 0) };
    }
}

fn log_stdout_on_panic() {
    static HOOK: std::sync::Once = std::sync::Once::new();
    HOOK.call_once(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            log_stdout();
            previous(panic);
        }));
    });
}
