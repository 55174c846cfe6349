//! Asks the other nodes whether they have this node's active master key. Ids say nothing, because two nodes may give
//! one id to different keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_cluster::{Callers, Rpc, Service};
use orama_proto::sealed::WrappedKey;
use orama_proto::{ApiError, ErrorCode};

use super::Admin;
use super::members::STATUS_TIMEOUT;
use crate::secrets::vault::{Purpose, wrap, wrapped_by};
use crate::{errors, secrets};

/// The request is a value under a master key, and the response is whether the node can decrypt it.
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

    /// Whether each other connected node can decrypt `sample`, or `None` if it is silent.
    async fn ask_to_unwrap(
        &self,
        sample: &WrappedKey,
        deadline: Instant,
    ) -> BTreeMap<String, Option<bool>> {
        let Some(mesh) = self.cluster.mesh() else {
            return BTreeMap::new();
        };
        let nodes = self.cluster.linked_nodes();
        let calls = nodes.iter().map(|node| async move {
            (
                node.name.clone(),
                CAN_UNWRAP.call(mesh, node.id, sample, deadline).await.ok(),
            )
        });
        join_all(calls).await.into_iter().collect()
    }

    /// The names of the nodes that lack this node's active master key, or the one that wraps the cluster's own keys.
    pub async fn nodes_without_master_key(&self) -> BTreeSet<String> {
        let deadline = Instant::now() + STATUS_TIMEOUT;
        let masters = self.vaults.masters();
        let stored = self.meta.platform_keys();
        // A node that has missed a rotation takes a retired key for the active one.
        let is_current = stored
            .as_ref()
            .is_none_or(|it| wrapped_by(masters, Purpose::Platform, it).is_some());
        let active = wrap(masters, Purpose::Platform, &[])
            .ok()
            .filter(|_| is_current);
        let samples = Vec::from_iter(active.iter().chain(stored.as_deref()));
        let mut lacking = BTreeSet::new();
        for responses in join_all(
            samples
                .into_iter()
                .map(|it| self.ask_to_unwrap(it, deadline)),
        )
        .await
        {
            lacking.extend(names_with(&responses, Some(false)));
        }
        if !is_current {
            let topology = self.cluster.topology();
            let own = topology
                .all_nodes()
                .find(|node| node.id == self.cluster.node_id());
            lacking.extend(own.map(|node| node.name.clone()));
        }
        lacking
    }

    /// Fails unless every connected node has the active master key. Returns the nodes that could not be asked.
    pub(super) async fn check_active_master_key(&self) -> Result<Vec<String>, ApiError> {
        if self.cluster.mesh().is_none() {
            return Ok(Vec::new());
        }
        self.meta.catch_up().await?;
        let masters = self.vaults.masters();
        let sample =
            wrap(masters, Purpose::Platform, &[]).map_err(|error| secrets::api_error(&error))?;
        let responses = self.ask_to_unwrap(&sample, Instant::now() + TIMEOUT).await;
        let lacking = names_with(&responses, Some(false));
        let silent = names_with(&responses, None);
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
        let mut unconfirmed: Vec<String> = self
            .cluster
            .topology()
            .all_nodes()
            .filter(|node| node.id != self.cluster.node_id() && !responses.contains_key(&node.name))
            .map(|node| node.name.clone())
            .collect();
        unconfirmed.sort_unstable();
        Ok(unconfirmed)
    }
}

fn names_with(responses: &BTreeMap<String, Option<bool>>, wanted: Option<bool>) -> Vec<String> {
    responses
        .iter()
        .filter(|(_, response)| **response == wanted)
        .map(|(name, _)| name.clone())
        .collect()
}
