//! Routes reads and changes to their group's leader, and serves them there.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use orama_proto::{GroupId, NodeId, Timestamp};
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64;

use super::change::{Change, ChangeResult, DisconnectedClients, LeaderRequest};
use super::contents::{Contents, Listed};
use super::key::{LiveKey, LiveMap};
use super::leader::{Failure, PAUSE_MAX, Work};
use super::local::Local;
use super::value::LiveValue;
use super::wire::{self, Request, RequestKind, Response};
use super::{Inner, LiveError, LiveState, RECORD_KEY, notice};
use orama_mesh::{BoxFuture, Declined, Handler, Incoming, Lane, Service};

/// Pause before a group's leader is looked for again.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// Bytes of names in one response.
const NAMES_BYTES: usize = 32 << 10;
/// Bytes of values that a caller can read at once.
const RESPONSE_BYTES: usize = 16 << 20;
/// Bytes of a map's entries in one response.
const LISTED_BYTES: usize = 256 << 10;

impl LiveState {
    /// Reads entries. An expired or missing one is `None`.
    pub async fn get(
        &self,
        keys: Vec<LiveKey>,
        deadline: Instant,
    ) -> Result<Vec<Option<LiveValue>>, LiveError> {
        let groups = keys.iter().map(|key| self.0.group_of(key));
        let groups: Vec<GroupId> = groups.collect();
        let mut asked = groups.clone();
        asked.sort_unstable();
        asked.dedup();
        let questions = asked.iter().map(|group| {
            let of = keys.iter().zip(&groups).filter(|(_, of)| *of == group);
            let kind = RequestKind::Get(of.map(|(key, _)| key.clone()).collect());
            self.0.ask(*group, kind, deadline)
        });
        let mut answers = Vec::with_capacity(asked.len());
        let mut bytes = 0;
        for answer in join_all(questions).await {
            match answer? {
                Response::TooLong => return Err(LiveError::TooLong),
                Response::Values(values) => {
                    bytes += values.iter().flatten().map(LiveValue::len).sum::<usize>();
                    answers.push(values.into_iter());
                }
                _ => return Err(LiveError::Unavailable),
            }
        }
        if bytes > RESPONSE_BYTES {
            return Err(LiveError::TooLong);
        }
        let value = |group: &GroupId| {
            let at = asked.binary_search(group).ok()?;
            answers.get_mut(at)?.next().flatten()
        };
        Ok(groups.iter().map(value).collect())
    }

    /// Changes an entry. Once this returns, the change survives the failure of any one node.
    pub async fn change(
        &self,
        change: Change,
        deadline: Instant,
    ) -> Result<ChangeResult, LiveError> {
        if !self.0.meta.topology().all_know(change.since()) {
            return Err(LiveError::OlderRelease);
        }
        let group = self.0.group_of(change.key());
        let kind = RequestKind::Decide(change.into());
        match self.0.ask(group, kind, deadline).await? {
            Response::ChangeResult(changed) => Ok(changed),
            _ => Err(LiveError::Unknown),
        }
    }

    /// The data group of a map, for maps that lie in one group: all but caches.
    pub fn group_with(&self, map: &LiveMap) -> GroupId {
        self.0.group_with(map.text())
    }

    /// Removes the entries of disconnected clients, in the given groups or in all.
    ///
    /// # Errors
    /// The call is safe to retry after any error.
    pub async fn leave(
        &self,
        gone: DisconnectedClients,
        groups: Option<&BTreeSet<GroupId>>,
        deadline: Instant,
    ) -> Result<(), LiveError> {
        let groups = groups.cloned().unwrap_or_else(|| self.groups().collect());
        for group in groups {
            let left = || RequestKind::Decide(LeaderRequest::Leave(gone));
            while let Response::ChangeResult(ChangeResult::Removed(true)) =
                self.0.ask(group, left(), deadline).await?
            {}
        }
        Ok(())
    }

    /// Prepares a leadership transfer, so that the next leader repeats no notice. Changes of the group wait until the
    /// result is dropped. `None` if the group has no client state, or cannot be paused.
    pub(crate) async fn pause(&self, group: GroupId) -> Option<oneshot::Sender<()>> {
        let local = self.0.locals.read().get(&group).cloned()?;
        let has_clients = {
            let copy = local.copy.read();
            let notices = copy.last().map(notice::of).unwrap_or_default();
            copy.contents.owned_len() > 0 || !notices.is_empty()
        };
        // If this node has stopped publishing notices, the next leader has to repeat them.
        let publishes = !self.0.notices.read().as_ref()?.is_closed();
        if !has_clients || !publishes || local.opened().is_none() {
            return None;
        }
        let (done, paused) = oneshot::channel();
        let (guard, resume) = oneshot::channel();
        let request = Work {
            wish: None,
            done,
            resume: Some(resume),
        };
        local.work.try_send(request).ok()?;
        let _ = tokio::time::timeout(PAUSE_MAX, paused).await;
        Some(guard)
    }

    /// A map's entries, in the order of their names, as many as fit into an answer and `max` at most.
    /// For maps that lie together: all but caches.
    pub async fn list(
        &self,
        map: &LiveMap,
        max: usize,
        deadline: Instant,
    ) -> Result<Vec<Listed>, LiveError> {
        let mut all: Vec<Listed> = Vec::new();
        let mut bytes = 0;
        while all.len() < max && bytes < RESPONSE_BYTES {
            let kind = RequestKind::List {
                map: map.text().to_owned(),
                after: all.last().map(|listed| listed.name.clone()),
            };
            let group = self.0.group_with(map.text());
            match self.0.ask(group, kind, deadline).await? {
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

    /// Hands the names of a map's entries to `each`, some at a time: those of one group in order, then
    /// those of the next. It says whether it wants more of the group.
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
                let Response::Names(names) = self.0.ask(group, kind, deadline).await? else {
                    return Err(LiveError::Unavailable);
                };
                let Some(last) = names.last().cloned() else {
                    break;
                };
                after = Some(last);
                if !each(names) {
                    break;
                }
            }
        }
        Ok(())
    }
}

impl Inner {
    /// An entry's group follows from its key, so that a busy namespace uses all leaders.
    fn group_of(&self, key: &LiveKey) -> GroupId {
        self.group_with(key.place())
    }

    fn group_with(&self, place: &str) -> GroupId {
        let groups = self.meta.topology().hashed_groups().max(1);
        let at = xxh3_64(place.as_bytes()) % u64::from(groups);
        GroupId(1 + u32::try_from(at).unwrap_or(0))
    }

    /// The leader of a group as far as this node knows it, else another node with a replica.
    fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        if let Some(running) = self.groups.get(group).filter(|g| !g.is_stopped()) {
            return running.leader();
        }
        self.data.others_with(group).first().copied()
    }

    /// Whether this node has been without a quorum of the group for longer than an election takes.
    async fn is_cut_off(&self, group: GroupId) -> bool {
        if let Some(replica) = self.groups.get(group) {
            return replica.rejects_calls().await;
        }
        // Without a replica, the metadata group shows for how long this node has been cut off.
        match self
            .groups
            .get(GroupId::META)
            .filter(|meta| meta.is_cut_off())
        {
            Some(meta) => self.data.others_with(group).len() < 2 && meta.rejects_calls().await,
            None => false,
        }
    }

    /// Asks the leader of a group, wherever it is. A change is sent again only when it was
    /// certainly not made.
    async fn ask(
        &self,
        group: GroupId,
        kind: RequestKind,
        deadline: Instant,
    ) -> Result<Response, LiveError> {
        if !self.all_know() {
            return Err(LiveError::OlderRelease);
        }
        let changes = matches!(kind, RequestKind::Decide(_));
        let mut hint = None;
        loop {
            if self.is_cut_off(group).await {
                return Err(LiveError::Unavailable);
            }
            let leader = match hint.take() {
                Some(node) => Some(node),
                None => self.leader_of(group),
            };
            let response = match leader {
                None => Response::NotLeader(None),
                Some(node) if node == self.node => {
                    self.answer(group, self.node, kind.clone(), deadline).await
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
        let (Some(mesh), Ok(body)) = (&self.mesh, wire::encode(request)) else {
            return Response::NotLeader(None);
        };
        let call = mesh.call(node, Lane::Calls, Service::Live, body, deadline);
        match call.await {
            Ok(answer) => wire::decode(&answer).unwrap_or(Response::Unknown),
            Err(error) if error.maybe_handled() && changes => Response::Unknown,
            Err(_) => Response::NotLeader(None),
        }
    }

    /// Answers a request, as the holder of a copy or as the group's leader.
    async fn answer(
        &self,
        group: GroupId,
        from: NodeId,
        kind: RequestKind,
        deadline: Instant,
    ) -> Response {
        if let RequestKind::ToCopy { by, order } = kind {
            return self.local(group).obey(by, order);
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
            // Nobody owns anything in a group without live state, and none is made for this.
            RequestKind::Decide(LeaderRequest::Leave(_))
                if self.data.known_register(group, RECORD_KEY).is_none() =>
            {
                Response::ChangeResult(ChangeResult::Removed(false))
            }
            RequestKind::Decide(wish) => self.decide(&local, wish, deadline).await,
            RequestKind::Get(keys) => {
                let read = |contents: &Contents| {
                    let now = Timestamp::now();
                    let value = |key| contents.get(key, now).map(|e| e.value.clone());
                    let values: Vec<Option<LiveValue>> = keys.iter().map(value).collect();
                    let bytes = values.iter().flatten().map(LiveValue::len).sum::<usize>();
                    match bytes > RESPONSE_BYTES {
                        true => Response::TooLong,
                        false => Response::Values(values),
                    }
                };
                read_here(&local, || running.lease(), deadline, read).await
            }
            RequestKind::Names { map, after } => {
                let Some(map) = LiveMap::from_text(&map) else {
                    return Response::Names(Vec::new());
                };
                let read = |contents: &Contents| {
                    let now = Timestamp::now();
                    Response::Names(contents.names(&map, after.as_deref(), NAMES_BYTES, now))
                };
                read_here(&local, || running.lease(), deadline, read).await
            }
            RequestKind::List { map, after } => {
                let Some(map) = LiveMap::from_text(&map) else {
                    return Response::Listed(Vec::new());
                };
                let read = |contents: &Contents| {
                    let now = Timestamp::now();
                    Response::Listed(contents.listed(&map, after.as_deref(), LISTED_BYTES, now))
                };
                read_here(&local, || running.lease(), deadline, read).await
            }
            RequestKind::Settled => {
                let none = self.data.known_register(group, RECORD_KEY).is_none();
                Response::Settled(none || (local.opened().is_some() && local.holds(from)))
            }
            // Answered above.
            RequestKind::ToCopy { .. } => Response::NotLeader(None),
        }
    }

    async fn decide(&self, local: &Local, wish: LeaderRequest, deadline: Instant) -> Response {
        let kib = u32::try_from(wish.size().div_ceil(1024)).unwrap_or(u32::MAX);
        let room = self.waiting.acquire_many(kib);
        let Ok(Ok(_room)) = tokio::time::timeout_at(deadline.into(), room).await else {
            return Response::Busy;
        };
        decide(local, Some(wish), deadline).await
    }

    /// See [`LiveState::is_settled`].
    pub(super) async fn settled(&self, group: GroupId, deadline: Instant) -> bool {
        // Nothing is shared with nodes of earlier releases.
        if !self.all_know() {
            return true;
        }
        let response = self.ask(group, RequestKind::Settled, deadline).await;
        matches!(response, Ok(Response::Settled(true)))
    }
}

/// Queues a request for the leader's task on this node and waits for the outcome.
pub(super) async fn decide(
    local: &Local,
    wish: Option<LeaderRequest>,
    deadline: Instant,
) -> Response {
    let (done, fate) = oneshot::channel();
    let sent = local.work.send(Work {
        wish,
        done,
        resume: None,
    });
    if !matches!(
        tokio::time::timeout_at(deadline.into(), sent).await,
        Ok(Ok(()))
    ) {
        return Response::Busy;
    }
    local.wanted.notify_one();
    match tokio::time::timeout_at(deadline.into(), fate).await {
        Ok(Ok(Ok(changed))) => Response::ChangeResult(changed),
        Ok(Ok(Err(Failure::NotLeader))) => Response::NotLeader(None),
        _ => Response::Unknown,
    }
}

/// Reads this node's copy. The result is valid only if this node still leads afterwards, because
/// then no other node can have changed anything.
pub(super) async fn read_here(
    local: &Local,
    lease: impl Fn() -> Option<u64>,
    deadline: Instant,
    read: impl Fn(&Contents) -> Response,
) -> Response {
    let look = || {
        let by = local.opened()?;
        let copy = local.copy.read();
        copy.is_led_by(by).then(|| (by, read(&copy.contents)))
    };
    if let Some((by, response)) = look()
        && lease() == Some(by.term)
    {
        return response;
    }
    // It has just begun to lead, or is giving its place away: its copies are asked.
    match decide(local, None, deadline).await {
        Response::ChangeResult(_) => {
            look().map_or(Response::NotLeader(None), |(_, response)| response)
        }
        Response::Unknown => Response::NotLeader(None),
        response => response,
    }
}

/// Answers requests of other nodes.
struct Server(Weak<Inner>);

pub(super) fn serve(inner: &Arc<Inner>) {
    if let Some(mesh) = &inner.mesh {
        mesh.serve(Service::Live, Arc::new(Server(Arc::downgrade(inner))));
    }
}

impl Handler for Server {
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let inner = self.0.upgrade();
        Box::pin(async move {
            let inner = inner.ok_or_else(|| Declined("the node is stopping".into()))?;
            let topology = inner.meta.topology();
            if !topology.knows(incoming.from) {
                return Err(Declined(
                    "the caller is not a member of this cluster".into(),
                ));
            }
            let request: Request = wire::decode(&incoming.body).map_err(Declined)?;
            if request.group == GroupId::META || request.group.0 > topology.data_groups {
                return Err(Declined("there is no such group".into()));
            }
            let (from, deadline) = (incoming.from, incoming.deadline);
            let response = inner
                .answer(request.group, from, request.kind, deadline)
                .await;
            wire::encode(&response).map_err(Declined)
        })
    }
}
