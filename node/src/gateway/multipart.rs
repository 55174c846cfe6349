//! Reads multipart forms, for uploads of modules and of files.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use actix_multipart::MultipartError;
use actix_web::error::PayloadError;
use actix_web::{HttpMessage, HttpRequest};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use orama_proto::{ApiError, ErrorCode};
use tokio::time::timeout;

/// How long an upload may pause.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest boundary (RFC 2046).
const BOUNDARY_MAX: usize = 70;

/// Whether the body is declared as a multipart form, with a boundary of valid length.
pub(super) fn is_form(request: &HttpRequest) -> Result<bool, ApiError> {
    let mime_type = match request.mime_type() {
        Ok(Some(mime_type)) if mime_type.essence_str() == "multipart/form-data" => mime_type,
        Ok(_) => return Ok(false),
        Err(_) => return Err(invalid_form("the Content-Type cannot be read")),
    };
    let boundary = mime_type.get_param("boundary");
    match boundary.map(|text| text.as_str().len()) {
        Some(1..=BOUNDARY_MAX) => Ok(true),
        _ => Err(invalid_form("the Content-Type has no valid boundary")),
    }
}

/// Waits for the next part or chunk of the form, up to the timeout.
pub(super) async fn with_stall_timeout<T>(
    next: impl Future<Output = Result<Option<T>, MultipartError>>,
) -> Result<Option<T>, ApiError> {
    match timeout(STALL_TIMEOUT, next).await {
        Ok(result) => result.map_err(|error| malformed(&error)),
        Err(_) => Err(invalid_form(&format!(
            "nothing arrived for {} seconds",
            STALL_TIMEOUT.as_secs()
        ))),
    }
}

fn malformed(error: &MultipartError) -> ApiError {
    let problem = match error {
        MultipartError::Incomplete | MultipartError::Payload(PayloadError::Incomplete(_)) => {
            "it ends early".to_owned()
        }
        MultipartError::BoundaryMissing => {
            "a boundary is missing, so it ends early or is not a multipart form".to_owned()
        }
        MultipartError::Payload(PayloadError::Overflow) => {
            return ApiError::new(ErrorCode::PayloadTooLarge, "the form is too large");
        }
        MultipartError::Parse(_) => {
            "the headers of a part cannot be parsed: a name must not have a line break".to_owned()
        }
        MultipartError::Payload(error) => error.to_string(),
        other => other.to_string(),
    };
    invalid_form(&problem)
}

pub(super) fn invalid_form(problem: &str) -> ApiError {
    ApiError::validation(format!("Failed to parse form: {problem}"))
}

/// The body, shared by the form's reader and the code that drains the rest of it.
pub(super) struct Source<S>(Rc<RefCell<S>>);

impl<S> Clone for Source<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S> Source<S> {
    pub(super) fn new(stream: S) -> Self {
        Self(Rc::new(RefCell::new(stream)))
    }
}

impl<S: super::body::Chunks> Stream for Source<S> {
    type Item = Result<Bytes, PayloadError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.borrow_mut().poll_next_unpin(context)
    }
}
