//! Forwards data group requests over the mesh to a node that has a replica, and serves such requests.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::topology::{Member, NodeState, Topology};
use orama_proto::{GroupId, NodeId, limits};
use serde_bytes::ByteBuf;

use super::command::Command;
use super::reads::ReadRequest;
use super::transfers::Source;
use super::wire::{self, COMPARED_MAX, Copied, INLINE_MAX_BYTES, Request, Response};
use super::{DataError, DataGroups, Inner, LimitCause, Recipient, attempt_deadline};
use orama_mesh::{CallError, Callers, Declined, Incoming, Lane, Service, rpc};

/// The longest response that is fetched.
const TRANSFER_MAX_BYTES: usize = limits::SQL_RESULT_MAX_BYTES + (8 << 20);
/// The delay before a chunk is requested again from a busy peer.
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(5);

pub(super) fn serve(inner: &Arc<Inner>) {
    if let Some(mesh) = &inner.mesh {
        // Accept any peer, so that data groups keep working while this node's metadata lags.
        let handler = rpc::handler(inner, Callers::AnyPeer, respond);
        mesh.serve(Service::Data, handler);
    }
}

async fn respond(inner: Arc<Inner>, incoming: Incoming) -> Result<Bytes, Declined> {
    let groups = DataGroups(inner);
    let request = wire::read_request(&incoming.body).map_err(Declined)?;
    let from = incoming.from;
    let deadline = incoming.deadline;
    let response = if request.is_write() {
        // A write runs to completion even if the caller disconnects.
        let write = groups.clone();
        let request = request;
        let work = async move { write.serve(request, from, deadline).await };
        let result = tokio::spawn(work).await;
        match result.unwrap_or(Err(DataError::Unknown(GroupId::META))) {
            // The write may have been proposed before the group stopped.
            Err(DataError::Stopped { .. }) => Ok(Response::Unknown),
            other => other,
        }
    } else {
        groups.serve(request, from, deadline).await
    };
    let response = match response {
        Ok(response) => response,
        Err(DataError::Differs(value)) => Response::Differs(value),
        Err(DataError::Limit { .. }) => Response::Registers,
        Err(DataError::Unknown(_)) => Response::Unknown,
        Err(DataError::Full(_)) => Response::Full,
        Err(DataError::Busy(retry_after)) => Response::Busy(retry_after),
        Err(DataError::Stale(why)) => Response::Stale(why),
        Err(DataError::Fenced(why)) => Response::Fenced(why),
        Err(error) => return Err(Declined(error.to_string())),
    };
    let bytes = wire::encode(&response).map_err(Declined)?;
    if bytes.len() <= INLINE_MAX_BYTES {
        return Ok(bytes);
    }
    let len = bytes.len() as u64;
    match groups.0.transfers.put(Source::Memory(bytes), from) {
        Some(token) => wire::encode(&Response::Transfer { token, bytes: len }).map_err(Declined),
        // The write was applied, but its response is lost.
        None if matches!(response, Response::Written { .. }) => {
            wire::encode(&Response::Unknown).map_err(Declined)
        }
        None => Err(Declined(
            "too many large results are waiting to be fetched".into(),
        )),
    }
}

impl DataGroups {
    async fn serve(
        &self,
        request: Request,
        from: NodeId,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let own = matches!(request, Request::QueryOwn { .. });
        match request {
            Request::Get { group, key } => {
                let value = self.register_here(group, &key, deadline).await;
                value.map(Response::Value)
            }
            Request::Set {
                group,
                key,
                value,
                expect,
            } => {
                let command = Command::Register { key, value, expect };
                let set = self.set_here(group, &command, deadline).await;
                set.unwrap_or(Err(no_replica(group)))
                    .map(|()| Response::Done)
            }
            Request::Execute { group, transaction } => {
                let written = self
                    .execute_here(group, &transaction, deadline)
                    .await
                    .unwrap_or(Err(no_replica(group)))?;
                Ok(Response::Written {
                    index: written.index,
                    outcome: written.outcome,
                })
            }
            Request::Query {
                group,
                database,
                queries,
                read,
            }
            | Request::QueryOwn {
                group,
                database,
                queries,
                read,
            } => {
                let read_request = ReadRequest {
                    database: &database,
                    queries: &queries,
                    read,
                    own,
                };
                let replica = self.require_replica(group)?;
                let rows = self.query_here(group, &replica, read_request, deadline);
                rows.await.map(|rows| match rows.bookmark {
                    Some(bookmark) => Response::SessionRows(rows.results, bookmark),
                    None => Response::Rows(rows.results),
                })
            }
            Request::Leader { group } => Ok(Response::Leader(
                self.0.groups.get(group).and_then(|it| it.leader()),
            )),
            Request::Transaction { id, call } => self.host_call(id, call, deadline).await,
            Request::Databases { group } => {
                let databases = self.databases_here(group).await;
                databases.map(Response::Databases).ok_or(no_replica(group))
            }
            Request::Statements { group, database } => {
                let statements = self.statements_here(group, &database);
                Ok(Response::Statements(statements.ok_or(no_replica(group))?))
            }
            Request::History { group, database } => {
                self.histories()
                    .history_here(group, &database, deadline)
                    .await
            }
            Request::Past {
                group,
                database,
                at,
                purpose,
            } => {
                self.histories()
                    .past_here(group, &database, at, &purpose, from, deadline)
                    .await
            }
            Request::FetchRestoreFile {
                group,
                database,
                file,
                token,
                bytes,
            } => {
                let copied = Copied {
                    token,
                    bytes,
                    sum: file.sum,
                    at: 0,
                };
                self.restores()
                    .fetch_restore_file(group, &database, file, from, copied)
                    .await
            }
            Request::RewriteSpace { group, database } => {
                self.check_rewrite_space_here(group, &database).await?;
                Ok(Response::Done)
            }
            Request::Hashes { group, of } if of.len() > COMPARED_MAX => Err(no_replica(group)),
            Request::Hashes { group, of } => {
                let hashes = self.hashes_here(group, of).await;
                hashes.map(Response::Hashes).ok_or(no_replica(group))
            }
            Request::Retired => Ok(Response::Retired),
            Request::Copy {
                group,
                database,
                copy_for,
            } => {
                self.copy_for(group, &database, copy_for, from, deadline)
                    .await
            }
            Request::Chunk { token, offset } => {
                let expired = || DataError::Unavailable(GroupId::META);
                let source = self.0.transfers.get(token, from).ok_or_else(expired)?;
                let chunk = tokio::task::spawn_blocking(move || source.chunk(offset));
                match chunk.await {
                    Ok(Ok(chunk)) => Ok(Response::Chunk(ByteBuf::from(chunk.to_vec()))),
                    _ => Err(expired()),
                }
            }
            Request::Release { token } => {
                self.0.transfers.release(token, from);
                Ok(Response::Done)
            }
        }
    }

    /// Sends a request to a node, and fetches a large response in chunks.
    pub(super) async fn call_node(
        &self,
        node: NodeId,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Response, CallError> {
        let Some(mesh) = &self.0.mesh else {
            return Err(CallError::NotSent(node));
        };
        let call = mesh.call(node, Lane::Calls, Service::Data, body, deadline);
        match self.read(node, &call.await?)? {
            Response::Transfer { token, bytes } => {
                let fetched = self.fetch(node, token, bytes, deadline).await;
                self.release(node, token).await;
                // The request was handled, so a failure here only loses the response.
                self.read(node, &fetched.map_err(|_| CallError::Lost(node))?)
            }
            response => Ok(response),
        }
    }

    fn read(&self, node: NodeId, bytes: &[u8]) -> Result<Response, CallError> {
        wire::read_response(bytes).map_err(|error| {
            tracing::warn!(%node, error, "cannot decode a response");
            CallError::Lost(node)
        })
    }

    async fn fetch(
        &self,
        node: NodeId,
        token: u128,
        bytes: u64,
        deadline: Instant,
    ) -> Result<Vec<u8>, CallError> {
        let mut body = Vec::new();
        while (body.len() as u64) < bytes {
            let offset = body.len() as u64;
            let chunk = self.chunk(node, token, offset, deadline).await?;
            if chunk.is_empty() || body.len() + chunk.len() > TRANSFER_MAX_BYTES {
                return Err(CallError::Lost(node));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    /// Fetches a chunk of a transfer. It is empty at the end.
    pub(super) async fn chunk(
        &self,
        node: NodeId,
        token: u128,
        offset: u64,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        let lost = |_| CallError::Lost(node);
        let mesh = self.0.mesh.as_ref().ok_or(CallError::NotSent(node))?;
        let body = wire::encode(&Request::Chunk { token, offset }).map_err(lost)?;
        loop {
            let call = mesh.call(node, Lane::Bulk, Service::Data, body.clone(), deadline);
            match call.await {
                Ok(bytes) => {
                    return match self.read(node, &bytes)? {
                        Response::Chunk(chunk) => Ok(chunk.into_vec().into()),
                        _ => Err(CallError::Lost(node)),
                    };
                }
                // Retry, because snapshots and blobs share the lane and can fill it briefly.
                Err(CallError::Busy(_)) if Instant::now() + BUSY_RETRY_DELAY < deadline => {
                    tokio::time::sleep(BUSY_RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) async fn release(&self, node: NodeId, token: u128) {
        let (Some(mesh), Ok(body)) = (&self.0.mesh, wire::encode(&Request::Release { token }))
        else {
            return;
        };
        let deadline = Instant::now() + Duration::from_secs(1);
        let call = mesh.call(node, Lane::Calls, Service::Data, body, deadline);
        if let Err(error) = call.await {
            tracing::debug!(%node, %error, "a chunked transfer was not released");
        }
    }

    /// How many replicas there are to try, this node's included.
    pub(super) fn tries(&self) -> usize {
        if self.0.mesh.is_some() { 2 } else { 1 }
    }

    /// Sends a read to each replica in turn until one responds. Returns `fallback` if none is reachable.
    pub(super) async fn forward_read(
        &self,
        group: GroupId,
        request: &Request,
        deadline: Instant,
        fallback: DataError,
    ) -> Result<(Response, NodeId), DataError> {
        let body = wire::encode(request).map_err(|why| DataError::Stopped { group, why })?;
        let mut last_error = fallback;
        let nodes = self.peers_for_read(group);
        let count = nodes.len();
        for (n, node) in nodes.into_iter().enumerate() {
            let until = attempt_deadline(deadline, count - n);
            let _waiting = self.join_burst(group, node, Recipient::AnyReplica);
            let read = self.0.read_latencies.begin(node);
            match self.call_node(node, body.clone(), until).await {
                Ok(Response::Stale(why)) => last_error = DataError::Stale(why),
                Ok(Response::Fenced(why)) => last_error = DataError::Fenced(why),
                Ok(Response::Full) => last_error = DataError::Full(group),
                Ok(Response::Unknown) => {}
                Ok(response) => return Ok((response, node)),
                Err(error) => tracing::debug!(%group, %node, %error, "asking another replica"),
            }
            read.failed();
            if Instant::now() >= deadline {
                break;
            }
        }
        Err(last_error)
    }

    /// Like [`Self::forward_read`], but never resends a write that may have been handled.
    pub(super) async fn forward_write(
        &self,
        group: GroupId,
        request: &Request,
        deadline: Instant,
        fallback: DataError,
    ) -> Result<Response, DataError> {
        let body = wire::encode(request).map_err(|why| DataError::Stopped { group, why })?;
        for node in self.peers_leader_first(group) {
            let _waiting = self.join_burst(group, node, Recipient::Leader);
            match self.call_node(node, body.clone(), deadline).await {
                Ok(response) => return outcome(response, group),
                Err(error) if error.maybe_handled() => return Err(DataError::Unknown(group)),
                Err(error) => tracing::debug!(%group, %node, %error, "asking another replica"),
            }
        }
        Err(fallback)
    }

    /// The connected peers that hold a replica, healthy peers first and outgoing replicas last. The order rotates to
    /// spread the load.
    pub(crate) fn peers_with_replica(&self, group: GroupId) -> Vec<NodeId> {
        let topology = self.0.meta.topology();
        let replicas = topology.groups.get(&group).map(|p| p.replicas.clone());
        let mut nodes = replicas.unwrap_or_default();
        let outgoing = self.outgoing_peers(group, &topology, &nodes);
        nodes.retain(|node| self.is_linked_peer(*node));
        if !nodes.is_empty() {
            let turn = &self.0.turn;
            let at = turn.fetch_add(1, std::sync::atomic::Ordering::Relaxed) % nodes.len();
            nodes.rotate_left(at);
            nodes.sort_by_key(|n| self.0.mesh.as_ref().is_some_and(|m| !m.is_healthy(*n)));
        }
        nodes.extend(outgoing);
        nodes
    }

    /// The other replicas that have a say about a database's contents: the placed ones that were not abandoned, and connected
    /// outgoing ones.
    pub(super) fn other_replicas(&self, group: GroupId) -> Vec<NodeId> {
        let topology = self.0.meta.topology();
        let replicas = topology.groups.get(&group).map(|p| p.replicas.clone());
        let mut nodes = replicas.unwrap_or_default();
        nodes.extend(self.outgoing_peers(group, &topology, &nodes));
        let is_abandoned =
            |node: &NodeId| topology.nodes.get(node).is_some_and(Member::is_abandoned);
        nodes.retain(|node| *node != self.0.node && !is_abandoned(node));
        nodes
    }

    /// The connected peers that still belong to a group although it is no longer placed on them. A node without a
    /// replica does not know the group's members, so it presumes that the leaving members are among them.
    fn outgoing_peers(
        &self,
        group: GroupId,
        topology: &Topology,
        placed: &[NodeId],
    ) -> Vec<NodeId> {
        let mut nodes = match self.0.groups.get(group) {
            Some(running) => {
                let view = running.view();
                Vec::from_iter(view.voters.into_iter().chain(view.learners))
            }
            None => {
                let members = topology.nodes.values();
                let leaving = members.filter(|member| member.state == NodeState::Leaving);
                leaving.map(|member| member.id).collect()
            }
        };
        nodes.retain(|node| !placed.contains(node) && self.is_linked_peer(*node));
        nodes
    }

    fn is_linked_peer(&self, node: NodeId) -> bool {
        node != self.0.node && self.0.mesh.as_ref().is_some_and(|mesh| mesh.linked(node))
    }
}

fn no_replica(group: GroupId) -> DataError {
    DataError::Unavailable(group)
}

/// Turns the response to a write into its result.
pub(super) fn outcome(response: Response, group: GroupId) -> Result<Response, DataError> {
    match response {
        Response::Done | Response::Written { .. } => Ok(response),
        Response::Differs(value) => Err(DataError::Differs(value)),
        Response::Registers => Err(LimitCause::RegisterCount.exceeded()),
        Response::Full => Err(DataError::Full(group)),
        Response::Stale(why) => Err(DataError::Stale(why)),
        Response::Busy(retry_after) => Err(DataError::Busy(retry_after)),
        // The write was rejected before it was proposed.
        Response::Fenced(_) => Err(DataError::Unavailable(group)),
        _ => Err(DataError::Unknown(group)),
    }
}
