//! The possible outcomes of an attempt to deliver an event.

use std::time::Duration;

use crate::events::metrics::AttemptResult;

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
    Retry(Duration),
    Dead(String),
    Dropped,
}

impl NextStep {
    pub(crate) fn counted_as(&self) -> AttemptResult {
        match self {
            Self::Done => AttemptResult::Done,
            Self::Postponed(_) => AttemptResult::Postponed,
            Self::Retry(_) => AttemptResult::Failed,
            Self::Dead(_) => AttemptResult::Dead,
            Self::Dropped => AttemptResult::Dropped,
        }
    }
}
