//! The arguments and results of host calls that come from a function's native tests (`go test`, `cargo test`).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use orama_proto::Topic;
use orama_proto::api::host_call::HostAnswer;
use orama_proto::host_error::{HostError, HostErrorCode};

use super::CallerContext;
use crate::runtime::import::Import;

/// The result of a host call. The calling test gets an `Err` as its last error.
pub(crate) type NativeResult = Result<HostAnswer, HostError>;

pub(crate) struct NativeCall<'a> {
    pub(crate) context: &'a CallerContext,
    pub(crate) function: &'a str,
    pub(crate) bytes: &'a [Bytes],
    pub(crate) numbers: &'a [i64],
}

impl NativeCall<'_> {
    pub(crate) fn is_in<S>(&self, family: &[Import<S>]) -> bool {
        family
            .iter()
            .any(|import| import.signature.name == self.function)
    }
}

pub(crate) fn not_offered() -> HostError {
    let message = "not available in native tests, or called with invalid arguments";
    HostError::new(HostErrorCode::Unsupported, message)
}

pub(crate) fn text(bytes: &[u8]) -> Result<&str, HostError> {
    std::str::from_utf8(bytes).map_err(|_| HostError::invalid("an argument is not UTF-8"))
}

pub(crate) fn topic(bytes: &[u8]) -> Result<Topic, HostError> {
    Ok(Topic::parse(text(bytes)?)?)
}

pub(crate) fn number(number: i64) -> HostAnswer {
    HostAnswer {
        number,
        ..HostAnswer::default()
    }
}

pub(crate) fn bytes(bytes: impl AsRef<[u8]>) -> HostAnswer {
    HostAnswer {
        bytes: STANDARD.encode(bytes),
        ..HostAnswer::default()
    }
}

pub(crate) fn optional(value: Option<Bytes>) -> HostAnswer {
    bytes(value.unwrap_or_default())
}

pub(crate) fn success((): ()) -> HostAnswer {
    number(1)
}
