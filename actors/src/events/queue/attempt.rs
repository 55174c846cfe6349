//! The possible outcomes of an attempt to deliver an event.

use std::time::Duration;

/// Stored errors are truncated to this length.
const ERROR_MAX_CHARS: usize = 2_000;

pub(crate) fn truncate_error(error: &str) -> String {
    error.chars().take(ERROR_MAX_CHARS).collect()
}

/// The next step for an event whose attempt has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NextStep {
    Done,
    /// No attempt was used, because the function had no concurrency slot or its module was unavailable.
    Postponed(Duration),
    /// The event will be tried again.
    Retry(Duration),
    Dead(String),
    /// The function does not exist any more.
    Dropped,
}

impl NextStep {
    /// The `result` label of `orama_events_total`.
    pub(crate) fn counted_as(&self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Postponed(_) => "put_off",
            Self::Retry(_) => "failed",
            Self::Dead(_) => "dead",
            Self::Dropped => "dropped",
        }
    }
}
