//! Read consistency of the management API. By default, a read sees every change that any node acknowledged before
//! it. With `level=none`, it does not wait and may be stale.

use orama_proto::ApiError;

use super::Api;
use super::parameters::{LEVEL, Level};
use crate::gateway::pipeline::Call;

impl Api {
    /// Waits until this node's memory is as fresh as the request demands.
    ///
    /// # Errors
    /// 400 for an unknown level, 503 when no leader can be reached.
    pub(super) async fn await_consistency(&self, call: &Call) -> Result<(), ApiError> {
        match call.get(&LEVEL)?.unwrap_or(Level::Linearizable) {
            Level::None => Ok(()),
            Level::Linearizable => self.platform.meta().catch_up().await,
        }
    }
}
