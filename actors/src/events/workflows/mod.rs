//! Workflows: functions that run again from the top, with the results of finished steps read from the database.

mod checkpoint;
mod execution;
mod history;
mod inspect;
mod outcome;
mod protocol;
mod runs;
mod steps;
mod sweep;
mod waiting;

use orama_proto::limits::WORKFLOW_VALUE_MAX_BYTES;
use orama_proto::{ApiError, ErrorCode};
use serde_json::value::RawValue;

pub(super) use execution::Execution;
pub use inspect::RunFilter;
pub(super) use protocol::StepResponse;
pub(super) use runs::NewRun;

/// Checks an input, a result or a payload. No bytes mean `null`.
fn json_value<'a>(what: &str, bytes: &'a [u8]) -> Result<&'a str, ApiError> {
    json_within(what, bytes, WORKFLOW_VALUE_MAX_BYTES)
}

fn json_within<'a>(what: &str, bytes: &'a [u8], limit: usize) -> Result<&'a str, ApiError> {
    if bytes.len() > limit {
        let message = format!("{what} has {} bytes, the limit is {limit}", bytes.len());
        return Err(ApiError::new(ErrorCode::PayloadTooLarge, message));
    }
    match bytes
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(bytes)
        .trim_ascii()
    {
        [] => Ok("null"),
        bytes => serde_json::from_slice(bytes)
            .map(RawValue::get)
            .map_err(|error| ApiError::validation(format!("{what} is not JSON: {error}"))),
    }
}
