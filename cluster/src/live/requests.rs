//! Routes reads and changes to their group's leader, and serves them there.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::{GroupId, NodeId, Timestamp};
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64;

use super::change::{Change, ChangeResult, DisconnectedClients, LeaderRequest};
use super::contents::{Contents, ListedEntry};
use super::key::{LiveKey, LiveMap};
use super::leader::{Failure, PAUSE_MAX, Pause, Work};
use super::local::Local;
use super::value::LiveValue;
use super::wire::{self, Request, RequestKind, Response};
use super::{Inner, LiveError, LiveState};
use crate::data::{LIVE_RECORD_KEY, Recipient};
use orama_mesh::{Callers, Declined, Incoming};

/// The delay before the next attempt to find a group's leader.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// Bytes of names in one response.
const NAMES_BYTES: usize = 32 << 10;
/// Bytes of values that a caller can read at once.
const RESPONSE_BYTES: usize = 16 << 20;
/// Bytes of a map's entries in one response.
const LISTED_BYTES: usize = 256 << 10;

impl LiveState {
    /// Reads entries. An expired or missing entry is `None`.
    pub async fn get(
        &self,
        keys: Vec<LiveKey>,
        deadline: Instant,
    ) -> Result<Vec<Option<LiveValue>>, LiveError> {
        let groups: Vec<GroupId> = keys.iter().map(|key| self.0.group_of(key)).collect();
        let mut distinct = groups.clone();
        distinct.sort_unstable();
        distinct.dedup();
        let calls = distinct.iter().map(|group| {
            let in_group = keys.iter().zip(&groups).filter(|(_, it)| *it == group);
            let kind = RequestKind::Get(in_group.map(|(key, _)| key.clone()).collect());
            self.0.call_leader(*group, kind, deadline)
        });
        let mut responses = Vec::with_capacity(distinct.len());
        let mut bytes = 0;
        for response in join_all(calls).await {
            match response? {
                Response::TooLong => return Err(LiveError::TooLong),
                Response::Values(values) => {
                    bytes += values.iter().flatten().map(LiveValue::len).sum::<usize>();
                    responses.push(values.into_iter());
                }
                _ => return Err(LiveError::Unavailable),
            }
        }
        if bytes > RESPONSE_BYTES {
            return Err(LiveError::TooLong);
        }
        let value = |group: &GroupId| {
            let at = distinct.binary_search(group).ok()?;
            responses.get_mut(at)?.next().flatten()
        };
        Ok(groups.iter().map(value).collect())
    }

    /// Changes an entry. Once this returns, the change survives the failure of any one node.
    pub async fn change(
        &self,
        change: Change,
        deadline: Instant,
    ) -> Result<ChangeResult, LiveError> {
        let group = self.0.group_of(change.key());
        let kind = RequestKind::Decide(change.into());
        match self.0.call_leader(group, kind, deadline).await? {
            Response::ChangeResult(changed) => Ok(changed),
            _ => Err(LiveError::Unknown),
        }
    }

    /// The data group of a map. Not for caches, which span all groups.
    pub fn group_with(&self, map: &LiveMap) -> GroupId {
        self.0.group_with(map.text())
    }

    /// Removes the entries of disconnected clients, in the given groups or in all.
    ///
    /// # Errors
    /// The call is safe to retry after any error.
    pub async fn leave(
        &self,
        disconnected: DisconnectedClients,
        groups: Option<&BTreeSet<GroupId>>,
        deadline: Instant,
    ) -> Result<(), LiveError> {
        let groups = groups.cloned().unwrap_or_else(|| self.groups().collect());
        for group in groups {
            let left = || RequestKind::Decide(LeaderRequest::Leave(disconnected));
            while let Response::ChangeResult(ChangeResult::Removed(true)) =
                self.0.call_leader(group, left(), deadline).await?
            {}
        }
        Ok(())
    }

    /// Prepares a leadership transfer, so that it interrupts no change and the next leader repeats no notice. Changes of
    /// the group wait until the result is dropped. `None` if the group has no live state.
    pub(crate) async fn pause(&self, group: GroupId) -> Option<oneshot::Sender<()>> {
        self.0.data.known_register(group, LIVE_RECORD_KEY)?;
        let local = self.0.locals.read().get(&group).cloned()?;
        let publishes = matches!(&*self.0.notices.read(), Some(sender) if !sender.is_closed());
        pause(&local, publishes).await
    }

    /// Lists up to `max` entries of a map by name, as far as they fit in a response. Not for caches, which span all
    /// groups.
    pub async fn list(
        &self,
        map: &LiveMap,
        max: usize,
        deadline: Instant,
    ) -> Result<Vec<ListedEntry>, LiveError> {
        let mut all: Vec<ListedEntry> = Vec::new();
        let mut bytes = 0;
        while all.len() < max && bytes < RESPONSE_BYTES {
            let kind = RequestKind::List {
                map: map.text().to_owned(),
                after: all.last().map(|listed| listed.name.clone()),
            };
            let group = self.0.group_with(map.text());
            match self.0.call_leader(group, kind, deadline).await? {
                Response::Listed(more) if more.is_empty() => break,
                Response::Listed(more) => {
                    bytes += more.iter().map(|listed| listed.value.len()).sum::<usize>();
                    all.extend(more);
                }
                _ => return Err(LiveError::Unavailable),
            }
        }
        all.truncate(max);
        Ok(all)
    }

    /// Passes the names of a map's entries to `each` in batches, group by group, sorted within each group. `each`
    /// returns whether it wants more names of the current group.
    pub async fn names(
        &self,
        map: &LiveMap,
        deadline: Instant,
        mut each: impl FnMut(Vec<String>) -> bool,
    ) -> Result<(), LiveError> {
        for group in self.groups() {
            let mut after = None;
            loop {
                let kind = RequestKind::Names {
                    map: map.text().to_owned(),
                    after,
                };
                let Response::Names(names) = self.0.call_leader(group, kind, deadline).await?
                else {
                    return Err(LiveError::Unavailable);
                };
                after = names.last().cloned();
                if after.is_none() || !each(names) {
                    break;
                }
            }
        }
        Ok(())
    }
}

impl Inner {
    /// Selects an entry's group by hashing its key, which spreads a busy namespace over all leaders.
    fn group_of(&self, key: &LiveKey) -> GroupId {
        self.group_with(key.shard_key())
    }

    fn group_with(&self, shard_key: &str) -> GroupId {
        let groups = self.meta.topology().hashed_groups().max(1);
        let at = xxh3_64(shard_key.as_bytes()) % u64::from(groups);
        GroupId(1 + u32::try_from(at).unwrap_or(0))
    }

    /// The leader of a group as far as this node knows it, else another node with a replica.
    fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        if let Some(running) = self.groups.get(group).filter(|g| !g.is_stopped()) {
            return running.leader();
        }
        self.data.peers_leader_first(group).first().copied()
    }

    /// Whether this node has been without a quorum of the group for longer than an election takes.
    async fn is_cut_off(&self, group: GroupId) -> bool {
        if let Some(replica) = self.groups.get(group) {
            return replica.rejects_calls().await;
        }
        // This node has no replica of the group, so use the metadata group's quorum state instead.
        let Some(meta) = self.groups.get(GroupId::META) else {
            return false;
        };
        meta.is_cut_off()
            && self.data.peers_with_replica(group).len() < 2
            && meta.rejects_calls().await
    }

    /// Sends a request to a group's leader, which may be this node. A change is retried only if it was certainly not
    /// applied.
    async fn call_leader(
        &self,
        group: GroupId,
        kind: RequestKind,
        deadline: Instant,
    ) -> Result<Response, LiveError> {
        let changes = matches!(kind, RequestKind::Decide(_));
        let mut hint = None;
        loop {
            if self.is_cut_off(group).await {
                return Err(LiveError::Unavailable);
            }
            let leader = hint.take().or_else(|| self.leader_of(group));
            let response = match leader {
                None => Response::NotLeader(None),
                Some(node) if node == self.node => {
                    self.handle(group, self.node, kind.clone(), deadline).await
                }
                Some(node) => {
                    let request = Request {
                        group,
                        kind: kind.clone(),
                    };
                    self.call(node, &request, changes, deadline).await
                }
            };
            match response {
                Response::NotLeader(other) => {
                    hint = other.filter(|other| Some(*other) != leader);
                    self.data.note_leader(group, hint);
                    if Instant::now() + RETRY_DELAY >= deadline {
                        return Err(LiveError::Unavailable);
                    }
                    if hint.is_none() {
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
                Response::Unknown if changes => return Err(LiveError::Unknown),
                Response::Busy => return Err(LiveError::Busy),
                response => return Ok(response),
            }
        }
    }

    async fn call(
        &self,
        node: NodeId,
        request: &Request,
        changes: bool,
        deadline: Instant,
    ) -> Response {
        let Some(mesh) = &self.mesh else {
            return Response::NotLeader(None);
        };
        let _waiting = self.data.join_burst(request.group, node, Recipient::Leader);
        let call = wire::RPC.call(mesh, node, request, deadline);
        let replica = self.groups.get(request.group);
        // A hint may name a newer leader than this replica knows, whose response must be awaited.
        let response = match replica.filter(|replica| replica.leader() == Some(node)) {
            Some(replica) => replica.while_leading(node, call).await,
            None => call.await,
        };
        match response {
            Ok(response) => response,
            Err(orama_mesh::CallError::Undecodable(_)) => Response::Unknown,
            Err(error) if error.maybe_handled() && changes => Response::Unknown,
            Err(_) => Response::NotLeader(None),
        }
    }

    /// Handles a request, as a replica or as the group's leader.
    async fn handle(
        &self,
        group: GroupId,
        from: NodeId,
        kind: RequestKind,
        deadline: Instant,
    ) -> Response {
        if let RequestKind::ToReplica { by, command } = kind {
            return self.local(group).execute(by, command);
        }
        let Some(running) = self.groups.get(group).filter(|g| !g.is_stopped()) else {
            return Response::NotLeader(None);
        };
        let leader = running.leader();
        if leader != Some(self.node) {
            return Response::NotLeader(leader);
        }
        let local = self.local(group);
        match kind {
            // A group without live state has no entries to remove, and this request must not initialize it.
            RequestKind::Decide(LeaderRequest::Leave(_))
                if self.data.known_register(group, LIVE_RECORD_KEY).is_none() =>
            {
                Response::ChangeResult(ChangeResult::Removed(false))
            }
            RequestKind::Decide(request) => self.decide(&local, request, deadline).await,
            RequestKind::Get(keys) => {
                let read = |contents: &Contents| {
                    let now = Timestamp::now();
                    let value = |key| contents.get(key, now).map(|e| e.value.clone());
                    let values: Vec<Option<LiveValue>> = keys.iter().map(value).collect();
                    let bytes = values.iter().flatten().map(LiveValue::len).sum::<usize>();
                    if bytes > RESPONSE_BYTES {
                        Response::TooLong
                    } else {
                        Response::Values(values)
                    }
                };
                read_local(&local, || running.lease(), deadline, read).await
            }
            RequestKind::Names { map, after } => {
                let Some(map) = LiveMap::from_text(&map) else {
                    return Response::Names(Vec::new());
                };
                let read = |contents: &Contents| {
                    let now = Timestamp::now();
                    Response::Names(contents.names(&map, after.as_deref(), NAMES_BYTES, now))
                };
                read_local(&local, || running.lease(), deadline, read).await
            }
            RequestKind::List { map, after } => {
                let Some(map) = LiveMap::from_text(&map) else {
                    return Response::Listed(Vec::new());
                };
                let read = |contents: &Contents| {
                    let now = Timestamp::now();
                    Response::Listed(contents.listed(&map, after.as_deref(), LISTED_BYTES, now))
                };
                read_local(&local, || running.lease(), deadline, read).await
            }
            RequestKind::Settled => {
                let is_unused = self.data.known_register(group, LIVE_RECORD_KEY).is_none();
                Response::Settled(is_unused || (local.opened().is_some() && local.holds(from)))
            }
            // This case was handled above.
            RequestKind::ToReplica { .. } => Response::NotLeader(None),
        }
    }

    async fn decide(&self, local: &Local, request: LeaderRequest, deadline: Instant) -> Response {
        let kib = u32::try_from(request.size().div_ceil(1024)).unwrap_or(u32::MAX);
        let permit = self.waiting.acquire_many(kib);
        let Ok(Ok(_permit)) = tokio::time::timeout_at(deadline.into(), permit).await else {
            return Response::Busy;
        };
        decide(local, Some(request), deadline).await
    }

    /// See [`LiveState::is_settled`].
    pub(super) async fn settled(&self, group: GroupId, deadline: Instant) -> bool {
        // After a quick restart, the leader still lists this node as a holder until its next check.
        let is_in_use = self.data.known_register(group, LIVE_RECORD_KEY).is_some();
        if is_in_use && self.local(group).replica.read().position().is_none() {
            return false;
        }
        let response = self.call_leader(group, RequestKind::Settled, deadline);
        matches!(response.await, Ok(Response::Settled(true)))
    }
}

/// Queues a request for the leader's task on this node and waits for the outcome.
pub(super) async fn decide(
    local: &Local,
    request: Option<LeaderRequest>,
    deadline: Instant,
) -> Response {
    let (done, outcome) = oneshot::channel();
    let sent = local.work.send(Work {
        request,
        done,
        pause: None,
    });
    let Ok(Ok(())) = tokio::time::timeout_at(deadline.into(), sent).await else {
        return Response::Busy;
    };
    local.wanted.notify_one();
    match tokio::time::timeout_at(deadline.into(), outcome).await {
        Ok(Ok(Ok(changed))) => Response::ChangeResult(changed),
        Ok(Ok(Err(Failure::NotLeader))) => Response::NotLeader(None),
        _ => Response::Unknown,
    }
}

/// See [`LiveState::pause`]. A leader that is still taking over pauses before its first round.
pub(super) async fn pause(local: &Local, publishes: bool) -> Option<oneshot::Sender<()>> {
    let (done, paused) = oneshot::channel();
    let (guard, resume) = oneshot::channel();
    let request = Work {
        request: None,
        done,
        pause: Some(Pause { resume, publishes }),
    };
    local.work.try_send(request).ok()?;
    let _ = tokio::time::timeout(PAUSE_MAX, paused).await;
    Some(guard)
}

/// Reads this node's copy. The result is valid only if this node still leads afterwards, because
/// then no other node can have changed anything.
pub(super) async fn read_local(
    local: &Local,
    lease: impl Fn() -> Option<u64>,
    deadline: Instant,
    read: impl Fn(&Contents) -> Response,
) -> Response {
    let try_read = || {
        let by = local.opened()?;
        let replica = local.replica.read();
        replica.is_led_by(by).then(|| (by, read(&replica.contents)))
    };
    if let Some((by, response)) = try_read()
        && lease() == Some(by.term)
    {
        return response;
    }
    // There is no lease just after an election or during a transfer, so the replicas must confirm the leadership.
    match decide(local, None, deadline).await {
        Response::ChangeResult(_) => {
            try_read().map_or(Response::NotLeader(None), |(_, response)| response)
        }
        Response::Unknown => Response::NotLeader(None),
        response => response,
    }
}

pub(super) fn serve(inner: &Arc<Inner>) {
    if let Some(mesh) = &inner.mesh {
        let callers = Callers::Members(|inner: &Inner| inner.meta.topology());
        wire::RPC.serve(mesh, inner, callers, respond);
    }
}

async fn respond(inner: Arc<Inner>, call: Incoming<Request>) -> Result<Response, Declined> {
    let Request { group, kind } = call.body;
    if group == GroupId::META || group.0 > inner.meta.topology().data_groups {
        return Err(Declined("there is no such group".into()));
    }
    Ok(inner.handle(group, call.from, kind, call.deadline).await)
}
