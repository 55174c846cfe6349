//! Workflows: functions that run again from the top, with the results of finished steps read from the database.

mod checkpoint;
mod execution;
mod history;
mod inspect;
mod outcome;
mod protocol;
mod retention;
mod runs;
mod steps;
mod sweep;
mod waiting;

use std::sync::Arc;

use orama_proto::limits::WORKFLOW_VALUE_MAX_BYTES;
use orama_proto::{ApiError, ErrorCode};
use serde_json::value::RawValue;

use super::metrics::Metrics;
use super::queue::Queue;
use crate::invoke::router::Router;
use crate::metadata::Metadata;

pub(super) use execution::Execution;
pub use inspect::RunFilter;
pub(super) use protocol::StepResponse;
pub(super) use runs::NewRun;

/// Starts, controls and inspects workflow runs, and serves their steps.
#[derive(Clone)]
pub struct Workflows {
    pub(super) meta: Metadata,
    pub(super) queue: Queue,
    pub(super) metrics: Arc<Metrics>,
    pub(super) router: Router,
    /// The concurrency slots of a namespace on one node.
    pub(super) slots: usize,
    pub(super) runtime: tokio::runtime::Handle,
}

/// Checks an input, a result or a payload. No bytes mean `null`.
fn json_value<'a>(label: &str, bytes: &'a [u8]) -> Result<&'a str, ApiError> {
    json_within(label, bytes, WORKFLOW_VALUE_MAX_BYTES)
}

fn json_within<'a>(label: &str, bytes: &'a [u8], limit: usize) -> Result<&'a str, ApiError> {
    if bytes.len() > limit {
        let message = format!("{label} has {} bytes, the limit is {limit}", bytes.len());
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
            .map_err(|error| ApiError::validation(format!("{label} is not JSON: {error}"))),
    }
}
