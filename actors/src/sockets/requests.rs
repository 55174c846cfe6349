//! Sends requests for a client to the node that it is connected to.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::{Callers, Rpc, Service};
use orama_proto::backoff::Backoff;
use orama_proto::client::{CLIENT_VERSION, ClientCommand, ClientRequest, ClientResponse};
use orama_proto::host_error::{HostError, HostErrorCode};
use tokio::time::timeout;

use super::Inner;

const CLIENTS: Rpc<ClientRequest, ClientResponse> = Rpc::new(Service::Clients, CLIENT_VERSION);
/// How long a function waits while the client's queue is full.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of one request to another node, which may set an entry for the client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The first and the longest backoff while a remote client's queue is full.
const QUEUE_RETRY_DELAY: Duration = Duration::from_millis(5);
const QUEUE_RETRY_DELAY_MAX: Duration = Duration::from_millis(200);

impl Inner {
    /// Executes a request on the client's node.
    pub(super) async fn request(&self, request: ClientRequest) -> Result<(), HostError> {
        if self.cluster.meta().is_deleted(&request.namespace) {
            return Err(no_such_client());
        }
        let sending = self.send_with_retries(request);
        let result = timeout(QUEUE_TIMEOUT + REQUEST_TIMEOUT, sending).await;
        result.map_err(|_| {
            HostError::unavailable("the client's node does not respond").with_unknown_outcome()
        })?
    }

    async fn send_with_retries(&self, mut request: ClientRequest) -> Result<(), HostError> {
        let is_local = request.client.node == self.cluster.node_id();
        let frame = match &mut request.command {
            ClientCommand::Send(frame) if is_local => Some((std::mem::take(frame), None)),
            ClientCommand::SendAs { frame, binary } if is_local => {
                Some((std::mem::take(frame), Some(*binary)))
            }
            _ => None,
        };
        if let Some((frame, binary_override)) = frame {
            let client = self
                .client(&request.namespace, request.client)
                .ok_or_else(no_such_client)?;
            let send = client.send(frame.into_vec().into(), client.is_binary(binary_override));
            let sent = timeout(QUEUE_TIMEOUT, send).await;
            return sent.map_err(|_| self.slow_client_error());
        }
        let started = Instant::now();
        let mut backoff = Backoff::new(QUEUE_RETRY_DELAY, QUEUE_RETRY_DELAY_MAX);
        loop {
            let response = if is_local {
                self.execute(request.clone()).await
            } else {
                self.call_node(&request).await?
            };
            match response {
                ClientResponse::Done => return Ok(()),
                ClientResponse::Failed(error) => return Err(error),
                ClientResponse::Retired => {
                    let message = "the client's node sent a retired response";
                    return Err(HostError::new(HostErrorCode::Internal, message));
                }
                // The wait happens on the sending node, so that it does not occupy the connection between the nodes.
                ClientResponse::Full if started.elapsed() < QUEUE_TIMEOUT => {
                    tokio::time::sleep(backoff.next_delay()).await;
                }
                ClientResponse::Full => return Err(self.slow_client_error()),
            }
        }
    }

    fn slow_client_error(&self) -> HostError {
        self.metrics.rejected.inc();
        HostError::unavailable("the client does not read what it is sent")
    }

    async fn call_node(&self, request: &ClientRequest) -> Result<ClientResponse, HostError> {
        let node = request.client.node;
        let topology = self.cluster.topology();
        let Some(mesh) = self.cluster.mesh().filter(|_| topology.knows(node)) else {
            return Ok(disconnected_response(&request.command));
        };
        let call = CLIENTS.call(mesh, node, request, Instant::now() + REQUEST_TIMEOUT);
        call.await.map_err(|error| HostError {
            outcome_unknown: error.maybe_handled(),
            ..HostError::unavailable(format!("the client's node was not reached: {error}"))
        })
    }

    /// Executes a request for a local client, without waiting for the client.
    async fn execute(&self, request: ClientRequest) -> ClientResponse {
        let Some(client) = self.client(&request.namespace, request.client) else {
            return disconnected_response(&request.command);
        };
        let result = match request.command {
            ClientCommand::Send(frame) => {
                if client.try_send(frame, None) {
                    Ok(())
                } else {
                    return ClientResponse::Full;
                }
            }
            ClientCommand::SendAs { frame, binary } => {
                if client.try_send(frame, Some(binary)) {
                    Ok(())
                } else {
                    return ClientResponse::Full;
                }
            }
            ClientCommand::Bridge(topic) => self.bridge(&client, &topic).await,
            ClientCommand::Unbridge(topic) => {
                self.unbridge(&client, &topic);
                Ok(())
            }
            ClientCommand::Set {
                topic,
                key,
                payload,
                ttl_ms,
            } => {
                let payload = payload.into_vec();
                self.set(&client, topic, key, payload, ttl_ms).await
            }
            ClientCommand::Clear { topic, key } => self.clear(&client, topic, key).await,
        };
        match result {
            Ok(()) => ClientResponse::Done,
            Err(error) => ClientResponse::Failed(error),
        }
    }
}

fn no_such_client() -> HostError {
    HostError::new(HostErrorCode::NotFound, "there is no such client any more")
}

/// The response for a disconnected client. Removal commands succeed, because the disconnect removes its data anyway.
fn disconnected_response(command: &ClientCommand) -> ClientResponse {
    match command {
        ClientCommand::Unbridge(_) | ClientCommand::Clear { .. } => ClientResponse::Done,
        _ => ClientResponse::Failed(no_such_client()),
    }
}

pub(super) fn serve(inner: &Arc<Inner>) {
    if let Some(mesh) = inner.cluster.mesh() {
        let callers = Callers::Members(|inner: &Inner| inner.cluster.topology());
        CLIENTS.serve(mesh, inner, callers, |inner, call| async move {
            Ok(inner.execute(call.body).await)
        });
    }
}
