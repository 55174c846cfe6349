//! Commands for all function sockets of an end user. No node knows where those are, so every node gets the command.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_cluster::{Callers, Rpc, Service};
use orama_proto::client::{CLIENT_VERSION, UserCommand, UserRequest};
use orama_proto::host_error::HostError;
use tokio::sync::watch;

use super::{Client, ClientsById, Inner};

const USERS: Rpc<UserRequest, ()> = Rpc::new(Service::UserSockets, CLIENT_VERSION);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const POLICY_VIOLATION: u16 = 1008;
const TRY_AGAIN_LATER: u16 = 1013;
/// The close reason of a disconnected user's sockets.
pub const DISCONNECTED: &str = "a function has disconnected this user";

impl Inner {
    /// Executes a request on all nodes. An error names those that have not confirmed it.
    pub(super) async fn request_for_user(&self, request: UserRequest) -> Result<(), HostError> {
        self.execute_for_user(&request);
        let Some(mesh) = self.cluster.mesh() else {
            return Ok(());
        };
        let topology = self.cluster.topology();
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let request = &request;
        let mut calls = Vec::new();
        for node in topology
            .all_nodes()
            .filter(|node| node.id != self.cluster.node_id())
        {
            calls.push(async move {
                let error = USERS.call(mesh, node.id, request, deadline).await.err()?;
                Some(format!("{}: {error}", node.name))
            });
        }
        let failures: Vec<String> = join_all(calls).await.into_iter().flatten().collect();
        if failures.is_empty() {
            Ok(())
        } else {
            let message = format!("not confirmed by every node: {}", failures.join("; "));
            Err(HostError::unavailable(message).with_unknown_outcome())
        }
    }

    fn execute_for_user(&self, request: &UserRequest) {
        let key = (request.namespace.clone(), request.user.clone());
        let mut clients = self.by_user.lock().get(&key).cloned().unwrap_or_default();
        clients.retain(|_, client| client.namespace.binding() == request.created_at);
        match &request.command {
            UserCommand::Unbridge(topic) => {
                for client in clients.values() {
                    self.unbridge(client, topic);
                }
            }
            UserCommand::Disconnect => disconnect(&clients, POLICY_VIOLATION, DISCONNECTED),
        }
    }

    pub(super) fn add_to_user(&self, client: &Arc<Client>) {
        if let Some(user) = &client.user {
            let key = (client.namespace.clone(), user.clone());
            self.by_user
                .lock()
                .entry(key)
                .or_default()
                .insert(client.id, Arc::clone(client));
        }
    }

    pub(super) fn remove_from_user(&self, client: &Client) {
        let Some(user) = &client.user else {
            return;
        };
        let key = (client.namespace.clone(), user.clone());
        let mut by_user = self.by_user.lock();
        if let Some(clients) = by_user.get_mut(&key) {
            clients.remove(&client.id);
            if clients.is_empty() {
                by_user.remove(&key);
            }
        }
    }
}

fn disconnect(clients: &ClientsById, code: u16, reason: &'static str) {
    for client in clients.values() {
        client.is_disconnected.store(true, Ordering::Release);
        client.close(code, reason);
    }
    // This starts the close handlers, whose broadcasts are not for the other clients that are disconnected.
    for client in clients.values() {
        client.disconnected.close();
    }
}

/// Commands succeed without a worker that was removed, so its users must pass their open handlers again.
pub(super) async fn disconnect_when_removed(inner: Weak<Inner>, mut removals: watch::Receiver<()>) {
    while removals.changed().await.is_ok()
        && let Some(inner) = inner.upgrade()
    {
        let clients = inner
            .by_user
            .lock()
            .values()
            .flat_map(Clone::clone)
            .collect();
        disconnect(
            &clients,
            TRY_AGAIN_LATER,
            "this node was cut off from its cluster",
        );
    }
}

pub(super) fn serve(inner: &Arc<Inner>) {
    if let Some(mesh) = inner.cluster.mesh() {
        let callers = Callers::Members(|inner: &Inner| inner.cluster.topology());
        USERS.serve(mesh, inner, callers, |inner, call| async move {
            inner.execute_for_user(&call.body);
            Ok(())
        });
    }
}
