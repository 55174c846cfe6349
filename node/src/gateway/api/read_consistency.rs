//! Read consistency of the management API. By default, a read sees every change that any node acknowledged before
//! it. With `level=none`, it does not wait and may be stale.

use orama_proto::ApiError;

use super::Api;
use crate::gateway::path;
use crate::gateway::pipeline::Call;

/// The parameter `level` of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Level {
    /// The default.
    Linearizable,
    /// Reads immediately from this node's memory. This works without a leader, and may be out of date.
    None,
}

impl Level {
    fn parse(query: &str) -> Result<Self, ApiError> {
        match path::query(query, "level")?.as_deref() {
            None | Some("linearizable") => Ok(Self::Linearizable),
            Some("none") => Ok(Self::None),
            Some(_) => Err(ApiError::validation(
                "level must be linearizable (the default) or none",
            )),
        }
    }
}

impl Api {
    /// Waits until this node's memory is as fresh as the request demands.
    ///
    /// # Errors
    /// 400 for an unknown level, 503 when no leader can be reached.
    pub(super) async fn await_consistency(&self, call: &Call) -> Result<(), ApiError> {
        match Level::parse(call.request.query_string())? {
            Level::None => Ok(()),
            Level::Linearizable => self.platform.meta().catch_up().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_are_linearizable_by_default() {
        let level = |query| Level::parse(query).map_err(|e| e.code.status());
        assert_eq!(level(""), Ok(Level::Linearizable));
        assert_eq!(level("limit=1&level=linearizable"), Ok(Level::Linearizable));
        assert_eq!(level("level=none"), Ok(Level::None));
        assert_eq!(level("level="), Err(400));
        assert_eq!(level("level=strong"), Err(400));
    }
}
