//! What a function on Orama is written with: its input and output, and everything that the platform
//! does for it.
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
//! It needs nothing besides the standard library. With its feature `serde`, the module `typed` has the same
//! functions for types of serde. On any other system than WebAssembly it compiles too, so that `cargo test` works: there
//! database, cache, files and messages are those of the node that `ORAMA_API_URL` names, with the API key in `ORAMA_TOKEN`.

#![warn(missing_docs)]

mod base64;
mod cache;
mod context;
pub mod db;
mod error;
mod host;
mod http;
pub mod json;
mod messages;
#[cfg(not(target_family = "wasm"))]
mod node;
mod people;
mod request;
mod sockets;
mod storage;
#[cfg(feature = "serde")]
pub mod typed;

use std::fmt::Display;
use std::io::{Read, Write};

pub use cache::{
    cache_add, cache_add_for, cache_delete, cache_get, cache_set, cache_set_if_absent,
};
pub use context::{caller, claim, env, log_error, log_info, request_id, secret, subject};
pub use error::{fail, Error, Failure, Result};
pub use http::{fetch, set_response, stream, Request, Response};
pub use json::Json;
pub use messages::{invoke, invoke_async, publish, publish_batch, push, Event};
pub use people::{check_password, hash_password, issue_token};
pub use request::{incoming, IncomingRequest};
pub use sockets::{
    bridge, broadcast, clear_state, send, send_binary, send_text, set_state, socket_client,
    socket_protocol, states, unbridge, Close, Connection, Socket, State,
};
pub use storage::{
    storage_delete, storage_get, storage_put, storage_read, storage_size, storage_url,
};

/// Gives the whole input to `handler`, and what it answers to the caller. Both are raw bytes.
///
/// An error is a failed invocation: its text is in the log, and nothing of the output is sent. Callers
/// are told the text of an error of [`fail`]; of any other, only those who may read the log.
pub fn run<E: Display>(handler: impl FnOnce(Vec<u8>) -> std::result::Result<Vec<u8>, E>) {
    let mut input = Vec::new();
    let done = std::io::stdin()
        .read_to_end(&mut input)
        .map_err(|e| format!("reading the input: {e}"))
        // The alternate form has the causes too, for errors of anyhow.
        .and_then(|_| handler(input).map_err(|e| format!("{e:#}")))
        .and_then(|output| {
            let mut stdout = std::io::stdout().lock();
            let written = stdout.write_all(&output).and_then(|()| stdout.flush());
            written.map_err(|e| format!("writing the output: {e}"))
        });
    if let Err(problem) = done {
        let (code, line) = error::ending(&problem);
        // The line before may be unfinished.
        eprintln!("\n{line}");
        // Nothing is left that would have to be dropped.
        #[allow(clippy::disallowed_methods)]
        std::process::exit(code);
    }
}

/// [`run`] for JSON. Without any input the handler gets [`Json::Null`]. Other input than JSON is answered with 400.
pub fn handle<E: Display>(handler: impl FnOnce(Json) -> std::result::Result<Json, E>) {
    run(|input| {
        let input = match input.is_empty() {
            true => Json::Null,
            false => {
                Json::parse(&input).map_err(|e| fail(400, format!("the input is no JSON: {e}")))?
            }
        };
        let output = handler(input).map_err(|e| format!("{e:#}"))?;
        Ok::<_, String>(output.to_string().into_bytes())
    });
}
