//! Events, frames, and the messages between a stub and its object, as in JavaScript's `messages.js`.

use std::io::Read;

use super::CallError;
use crate::durable::text;
use crate::frames::{CALL_FAILURE, FAILURE};
use crate::{object, Json};

pub(super) const MESSAGE_MAX_BYTES: usize = 32 * 1024 * 1024;
const ERROR_MAX_CHARACTERS: usize = 8192;

pub(super) const UNKNOWN_MESSAGE: &str =
    "the Durable Object message is not valid, or needs a newer SDK";

/// The result of `durable_next_event`.
pub struct Event<'a> {
    pub(super) number: u32,
    pub(super) kind: u8,
    pub(super) has_body: bool,
    pub(super) message: &'a [u8],
}

impl<'a> Event<'a> {
    pub(super) fn parse(data: &'a [u8]) -> Option<Self> {
        let (number, [kind, flags, message @ ..]) = split_u32(data)? else {
            return None;
        };
        Some(Self {
            number,
            kind: *kind,
            has_body: flags & 1 != 0,
            message,
        })
    }
}

/// The end of an event.
#[derive(Default)]
pub struct Reply {
    pub(super) message: Vec<u8>,
    /// The handle of the end that goes to the caller.
    pub(super) socket: Option<u32>,
}

pub(super) fn split_u32(data: &[u8]) -> Option<(u32, &[u8])> {
    let (number, rest) = data.split_first_chunk()?;
    Some((u32::from_le_bytes(*number), rest))
}

/// A line of JSON and a payload.
#[derive(Debug, PartialEq)]
pub(super) struct Message {
    pub(super) head: Json,
    pub(super) payload: Vec<u8>,
}

impl Message {
    pub(super) fn parse(data: &[u8]) -> Result<Self, String> {
        let end = data
            .iter()
            .position(|byte| *byte == b'\n')
            .ok_or(UNKNOWN_MESSAGE)?;
        Ok(Self {
            head: Json::parse(&data[..end]).map_err(|_| UNKNOWN_MESSAGE)?,
            payload: data[end + 1..].to_vec(),
        })
    }

    /// The headers of a request or a response, with canonical names.
    pub(super) fn headers(&self) -> Vec<(String, String)> {
        let (_, mut headers) = crate::http::status_and_headers(&self.head);
        for (name, _) in &mut headers {
            *name = canonical(name);
        }
        headers
    }
}

fn canonical(name: &str) -> String {
    let mut previous = '-';
    let convert = |c: char| match std::mem::replace(&mut previous, c) {
        '-' => c.to_ascii_uppercase(),
        _ => c.to_ascii_lowercase(),
    };
    name.chars().map(convert).collect()
}

pub(super) fn write(head: &Json, payload: &[u8]) -> Result<Vec<u8>, String> {
    let head = format!("{head}\n");
    match head.len() + payload.len() {
        ..=MESSAGE_MAX_BYTES => Ok([head.as_bytes(), payload].concat()),
        size => Err(format!("the message has {size} bytes, the limit is 32 MiB")),
    }
}

/// Completes the head of a request or a response.
pub(super) fn write_http(
    head: &Json,
    headers: &[(String, String)],
    body: &[u8],
) -> Result<Vec<u8>, String> {
    let mut fields = head.fields().to_vec();
    fields.push(("headers".into(), header_lists(headers)));
    if !body.is_empty() {
        fields.push(("body".into(), "inline".into()));
    }
    write(&Json::Object(fields), body)
}

/// Groups headers by their names in lower case, as JavaScript expects them.
pub(super) fn header_lists(headers: &[(String, String)]) -> Json {
    let mut fields: Vec<(String, Json)> = Vec::new();
    for (name, value) in headers {
        let name = name.to_ascii_lowercase();
        match fields.iter_mut().find(|(key, _)| *key == name) {
            Some((_, Json::Array(values))) => values.push(value.into()),
            _ => fields.push((name, Json::Array(vec![value.into()]))),
        }
    }
    Json::Object(fields)
}

pub(super) fn write_error(problem: &str) -> Vec<u8> {
    let message: String = problem.chars().take(ERROR_MAX_CHARACTERS).collect();
    let head = object! { "type": "error", "name": "Error", "message": message };
    format!("{head}\n").into_bytes()
}

/// Waits for the data of an operation's next frame. A failure is an error, and the end is `None`.
pub(super) fn read_frame(frames: &mut impl Read) -> Result<Option<Vec<u8>>, CallError> {
    let broken = |error: std::io::Error| CallError::local(error.to_string());
    let mut kind = [0];
    if frames.read(&mut kind).map_err(broken)? == 0 {
        return Ok(None);
    }
    let mut length = [0; 4];
    frames.read_exact(&mut length).map_err(broken)?;
    let mut data = vec![0; u32::from_le_bytes(length) as usize];
    frames.read_exact(&mut data).map_err(broken)?;
    match kind {
        [FAILURE] => Err(CallError::local(String::from_utf8_lossy(&data))),
        [CALL_FAILURE] => Err(call_failure(&Json::parse(&data).unwrap_or_default())),
        _ => Ok(Some(data)),
    }
}

fn call_failure(failure: &Json) -> CallError {
    let is = |flag: &str| failure[flag] == Json::Bool(true);
    CallError {
        retryable: is("retryable"),
        overloaded: is("overloaded"),
        reset: is("reset"),
        ..CallError::local(text(&failure["message"]))
    }
}

/// The error that becomes status 413 if the body is that of a request.
pub(super) fn body_too_large() -> String {
    crate::fail(413, "the body exceeds the limit of 32 MiB").to_string()
}

/// Collects the chunks of a streamed body.
pub(super) fn read_body(frames: &mut impl Read) -> Result<Vec<u8>, CallError> {
    let mut body = Vec::new();
    while let Some(chunk) = read_frame(frames)? {
        if body.len() + chunk.len() > MESSAGE_MAX_BYTES {
            return Err(CallError::local(body_too_large()));
        }
        body.extend(chunk);
    }
    Ok(body)
}
