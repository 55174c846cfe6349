//! The body of a request that the function sends while the request runs.

use std::time::Duration;

use reqwest::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use reqwest::{Body, RequestBuilder};

use super::{Failure, Problem};
use crate::runtime::operations::{Input, InputWatcher};

/// How long a server may take no bytes of the body before it has responded.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes `input` the body of a request.
pub(super) fn attach(builder: RequestBuilder, input: Input) -> RequestBuilder {
    let builder = match input.length() {
        Some(length) => builder.header(CONTENT_LENGTH, length),
        // Without this header, the client would drop the body of a GET request.
        None => builder.header(TRANSFER_ENCODING, "chunked"),
    };
    builder.body(Body::wrap_stream(input))
}

/// Waits for the head of the response, unless the server stops reading. After the head, a server that echoes may
/// rightly stop until the function reads the response.
pub(super) async fn unless_stalled<T>(
    response: impl Future<Output = T>,
    watcher: Option<InputWatcher>,
    limit: Duration,
) -> Result<T, Failure> {
    let stalled = async {
        match &watcher {
            Some(watcher) => watcher.stalled(limit).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        response = response => Ok(response),
        () = stalled => Err(Failure::new(0, Problem::Stalled)),
    }
}

#[cfg(test)]
mod tests;
