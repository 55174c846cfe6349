//! Tells any node which circuit breakers are open. Only the node that delivers a database's events knows that.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use orama_cluster::{Callers, Rpc, Service};
use orama_proto::sql::DatabaseId;
use orama_proto::topology::Release;
use orama_proto::{FunctionName, Namespace};

use super::Dispatcher;

/// The response is `None` from a node that does not deliver the database's events.
const OPEN_BREAKERS: Rpc<DatabaseId, Option<Vec<FunctionName>>> = Rpc::new(Service::Breakers, 1);
const TIMEOUT: Duration = Duration::from_secs(2);

impl Dispatcher {
    pub(super) fn serve_breakers(self: &Arc<Self>) {
        if let Some(mesh) = self.cluster.mesh() {
            let callers = Callers::Members(|dispatcher: &Self| dispatcher.cluster.topology());
            OPEN_BREAKERS.serve(mesh, self, callers, |dispatcher, call| async move {
                Ok(dispatcher.local_breakers(&call.body))
            });
        }
    }

    fn local_breakers(&self, database: &DatabaseId) -> Option<Vec<FunctionName>> {
        let server = self.servers.lock().get(database).cloned()?;
        Some(server.failing.lock().clone())
    }

    /// The functions whose events are held because they keep failing, or `None` if no node says.
    pub(in crate::events) async fn open_breakers(
        &self,
        namespace: &Namespace,
    ) -> Option<Vec<FunctionName>> {
        let deadline = Instant::now() + TIMEOUT;
        let database = self.queue.sql.database(namespace, deadline).await.ok()?;
        if let Some(functions) = self.local_breakers(&database) {
            return Some(functions);
        }
        let mesh = self.cluster.mesh()?;
        if !self.cluster.topology().all_nodes_support(Release::V0_4) {
            return None;
        }
        let members = self.cluster.linked();
        let mut calls: FuturesUnordered<_> = members
            .iter()
            .map(|member| OPEN_BREAKERS.call(mesh, member.id, &database, deadline))
            .collect();
        while let Some(response) = calls.next().await {
            if let Ok(Some(functions)) = response {
                return Some(functions);
            }
        }
        None
    }
}
