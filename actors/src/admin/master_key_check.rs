//! Asks the other nodes whether they have this node's active master key. Ids say nothing, because two nodes may give
//! one id to different keys.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_cluster::{Callers, Rpc, Service};
use orama_proto::sealed::WrappedKey;
use orama_proto::topology::Release;
use orama_proto::{ApiError, ErrorCode};

use super::Admin;
use crate::secrets::vault::{Purpose, wrap, wrapped_by};
use crate::{errors, secrets};

/// The request is an empty value under a master key, and the response is whether the node can decrypt it.
const CAN_UNWRAP: Rpc<WrappedKey, bool> = Rpc::new(Service::MasterKeys, 1);
const TIMEOUT: Duration = Duration::from_secs(5);

impl Admin {
    pub(crate) fn serve_master_key_checks(self: &Arc<Self>) {
        if let Some(mesh) = self.cluster.mesh() {
            CAN_UNWRAP.serve(mesh, self, Callers::AnyPeer, |admin, call| async move {
                Ok(wrapped_by(admin.vaults.masters(), Purpose::Platform, &call.body).is_some())
            });
        }
    }

    /// Fails unless every connected node has the active master key. Older releases cannot be asked.
    pub(super) async fn check_active_master_key(&self) -> Result<(), ApiError> {
        let Some(mesh) = self.cluster.mesh() else {
            return Ok(());
        };
        self.meta.catch_up().await?;
        let masters = self.vaults.masters();
        let sample = wrap(masters, Purpose::Platform, &[]);
        let sample = sample.map_err(|error| secrets::api_error(&error))?;
        let mut nodes = self.cluster.linked_nodes();
        nodes.retain(|node| node.release() >= Release::PROGRESS);
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let deadline = Instant::now() + TIMEOUT;
        let calls = nodes
            .iter()
            .map(|node| CAN_UNWRAP.call(mesh, node.id, &sample, deadline));
        let mut lacking = Vec::new();
        let mut silent = Vec::new();
        for (node, response) in nodes.iter().zip(join_all(calls).await) {
            match response {
                Ok(true) => {}
                Ok(false) => lacking.push(node.name.as_str()),
                Err(_) => silent.push(node.name.as_str()),
            }
        }
        let id = &masters.active().id;
        if !lacking.is_empty() {
            let names = lacking.join(", ");
            let text = format!(
                "the master key {id:?} is missing on {names}: add it there and restart; nothing was changed"
            );
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        if !silent.is_empty() {
            let names = silent.join(", ");
            return Err(errors::unavailable(format!(
                "{names} did not confirm having the master key {id:?}; nothing was changed"
            )));
        }
        Ok(())
    }
}
