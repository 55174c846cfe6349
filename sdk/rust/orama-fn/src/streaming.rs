//! Outbound HTTP requests whose bodies are streamed.

use std::io::{self, Read};

use crate::descriptor::{seal_turn, Operation};
use crate::frames::FAILURE;
use crate::host::call;
use crate::{Error, Json, Request, Result};

/// The response of [`fetch_stream`]. Reading it yields the body, and dropping it closes the connection.
#[derive(Debug)]
pub struct StreamingResponse {
    /// The HTTP status code.
    pub status: u16,
    /// Canonical header names such as `Content-Type`, and values. A name may repeat.
    pub headers: Vec<(String, String)>,
    frames: Operation,
    /// The unread length of the current frame.
    remaining: usize,
    /// Why the body is incomplete. Every further read fails too.
    failure: Option<String>,
}

/// Like [`fetch`](crate::fetch), but returns as soon as the headers have arrived. The body has no size limit, and
/// only the function's timeout applies.
pub fn fetch_stream(request: Request<'_>) -> Result<StreamingResponse> {
    let response = start(request, Vec::new()).and_then(StreamingResponse::receive);
    response.map_err(fetch_error)
}

/// Like [`fetch_stream`], but sends `body` while it is being read, so it need not fit into memory. It follows
/// `request.body`, which is usually empty and has at most 8 MiB. `length` is the `Content-Length` of both; with `None`
/// the request is chunked.
///
/// If `body` fails, the request is aborted, and the server does not receive a complete body. A redirect that would
/// send the body again (307 or 308) is an error.
pub fn fetch_upload(
    request: Request<'_>,
    mut body: impl Read,
    length: Option<u64>,
) -> Result<StreamingResponse> {
    let mut fields = vec![("stream".to_owned(), true.into())];
    fields.extend(length.map(length_field));
    let mut operation = start(request, fields).map_err(fetch_error)?;
    operation.send(&mut body).map_err(fetch_error)?;
    StreamingResponse::receive(operation).map_err(fetch_error)
}

/// The declared length of an operation's input.
pub(crate) fn length_field(length: u64) -> (String, Json) {
    let length = i64::try_from(length).unwrap_or(i64::MAX);
    ("length".to_owned(), length.into())
}

fn fetch_error(error: io::Error) -> Error {
    Error::from_io("fetch", error)
}

fn start(request: Request<'_>, mut fields: Vec<(String, Json)>) -> io::Result<Operation> {
    let pair = |&(name, value): &(&str, &str)| Json::Array(vec![name.into(), value.into()]);
    let headers = Json::Array(request.headers.iter().map(pair).collect());
    fields.push(("method".to_owned(), request.method.into()));
    fields.push(("url".to_owned(), request.url.into()));
    fields.push(("headers".to_owned(), headers));
    let head = Json::Object(fields).to_string();
    let body = request.body;
    seal_turn()?;
    Operation::new(call!(fetch_start(head, body)))
}

impl StreamingResponse {
    /// The first value of a header. The name is case-insensitive.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.headers.iter();
        let found = headers.find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    /// Waits for the status and headers.
    fn receive(frames: Operation) -> io::Result<Self> {
        let mut response = Self {
            status: 0,
            headers: Vec::new(),
            frames,
            remaining: 0,
            failure: None,
        };
        let head = response.read_head()?;
        (response.status, response.headers) = crate::http::status_and_headers(&head);
        Ok(response)
    }

    fn read_head(&mut self) -> io::Result<Json> {
        self.next_frame()?;
        let mut head = vec![0; self.remaining];
        self.read_exact(&mut head)?;
        Json::parse(&head).map_err(|problem| io::Error::other(problem.to_string()))
    }

    /// Reads a frame's kind and length. Returns false at the end.
    fn next_frame(&mut self) -> io::Result<bool> {
        let mut kind = [0];
        let mut length = [0; 4];
        if let Some(failure) = &self.failure {
            return Err(io::Error::other(failure.clone()));
        }
        if self.frames.read(&mut kind)? == 0 {
            return Ok(false);
        }
        self.frames.read_exact(&mut length)?;
        if kind == [FAILURE] {
            self.frames
                .read_to_string(self.failure.insert(String::new()))?;
            return self.next_frame();
        }
        self.remaining = u32::from_le_bytes(length) as usize;
        Ok(true)
    }
}

impl Read for StreamingResponse {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.remaining == 0 {
            if buffer.is_empty() || !self.next_frame()? {
                return Ok(0);
            }
        }
        let length = buffer.len().min(self.remaining);
        let read = self.frames.read(&mut buffer[..length])?;
        self.remaining -= read;
        Ok(read)
    }
}
