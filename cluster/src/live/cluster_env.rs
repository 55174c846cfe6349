//! Connects the live-state leader to the network, the clock and the group's register.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::{GroupId, Namespace, NodeId, Timestamp};

use super::Inner;
use super::leader::{self, Failure, LeaderEnv, LeadershipLost, Members};
use super::notice::Notice;
use super::record::Record;
use super::replica::{Leadership, Replica};
use super::wire::{self, ReplicaCommand, Request, RequestKind, Response};
use crate::data::{DataError, Expect, LIVE_RECORD_KEY};
use orama_mesh::{Lane, Service};
use orama_raft::Group;

/// A replica that does not respond within this time is removed from the holders.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(1);
/// How long reading or writing the record of holders may take.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// How often writing the record is tried when its outcome is unknown.
const TRIES: usize = 3;
/// How often leadership is checked in the absence of notifications.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

struct ClusterEnv {
    inner: Arc<Inner>,
    id: GroupId,
    group: Group,
}

/// Leads a group's live state whenever this node leads the group. Returns when the group stops.
pub(super) async fn lead_when_elected(inner: Arc<Inner>, id: GroupId, group: Group) -> GroupId {
    let local = inner.local(id);
    let Some(mut work) = local.receiver.lock().take() else {
        return id;
    };
    let mut views = group.views();
    let node = inner.node;
    let metrics = inner.metrics.clone();
    let env = ClusterEnv { inner, id, group };
    while !env.group.is_stopped() {
        let is_leader = env.group.leader() == Some(node);
        let has_record = || env.inner.data.known_register(id, LIVE_RECORD_KEY).is_some();
        if is_leader && (has_record() || !work.is_empty()) {
            let term = env.group.term();
            let by = Leadership { term, node };
            leader::lead(&env, &local, &metrics, by, &mut work).await;
            local.set_holders(&[].into(), 0);
        } else if !is_leader {
            while let Ok(work) = work.try_recv() {
                let _ = work.done.send(Err(Failure::NotLeader));
            }
        }
        tokio::select! {
            _ = views.changed() => {}
            () = local.wanted.notified() => {}
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
    }
    // This node no longer has the group, so its live state is discarded.
    *local.replica.write() = Replica::default();
    *local.receiver.lock() = Some(work);
    id
}

impl LeaderEnv for ClusterEnv {
    fn me(&self) -> NodeId {
        self.inner.node
    }

    fn reaches(&self, node: NodeId) -> bool {
        let mesh = self.inner.mesh.as_ref();
        node == self.inner.node || mesh.is_some_and(|mesh| mesh.linked(node))
    }

    fn is_slow(&self, node: NodeId) -> bool {
        let mesh = self.inner.mesh.as_ref();
        node != self.inner.node && mesh.is_some_and(|mesh| !mesh.is_healthy(node))
    }

    fn publish(&self, notices: Vec<Notice>) {
        let sender = self.inner.notices.read();
        let Some(sender) = &*sender else {
            return;
        };
        for notice in notices {
            if sender.try_send(notice).is_err() {
                self.inner.metrics.dropped_notices.inc();
            }
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp::now()
    }

    fn members(&self) -> Members {
        let view = self.group.view();
        let nodes = view.voters.union(&view.learners).copied();
        Members {
            voters: view.voters.len(),
            reachable: nodes.filter(|node| self.reaches(*node)).collect(),
        }
    }

    fn leads(&self, by: Leadership) -> bool {
        self.group.leader() == Some(by.node)
            && self.group.term() == by.term
            && !self.group.is_stopped()
    }

    async fn record(&self) -> Result<Option<Record>, LeadershipLost> {
        let deadline = Instant::now() + RECORD_TIMEOUT;
        let read = self.inner.data.register(self.id, LIVE_RECORD_KEY, deadline);
        match read.await {
            Ok(None) => Ok(None),
            Ok(Some(text)) => Record::parse(&text).map(Some).ok_or_else(|| {
                tracing::error!(group = %self.id, "the replica list of this group's cache was written by a newer release; this node \
                    cannot lead it");
                LeadershipLost
            }),
            Err(_) => Err(LeadershipLost),
        }
    }

    async fn replace(
        &self,
        before: Option<&Record>,
        record: &Record,
    ) -> Result<bool, LeadershipLost> {
        let text = record.to_string();
        for _ in 0..TRIES {
            let expect = before.map_or(Expect::Absent, |before| Expect::Value(before.to_string()));
            let deadline = Instant::now() + RECORD_TIMEOUT;
            let data = &self.inner.data;
            let set = data.set_register(self.id, LIVE_RECORD_KEY, &text, expect, deadline);
            match set.await {
                Ok(()) => return Ok(true),
                // An earlier attempt may have succeeded although its response was lost.
                Err(DataError::Differs(found)) => return Ok(found.as_deref() == Some(&text)),
                Err(error) => {
                    tracing::debug!(group = %self.id, %error, "cannot write the list of live state replicas; retrying");
                }
            }
            if !self.leads(record.by) {
                break;
            }
        }
        Err(LeadershipLost)
    }

    async fn send_command(
        &self,
        node: NodeId,
        by: Leadership,
        command: &ReplicaCommand,
    ) -> Option<Response> {
        let mesh = self.inner.mesh.as_ref()?;
        let request = Request {
            group: self.id,
            kind: RequestKind::ToReplica {
                by,
                command: command.clone(),
            },
        };
        let body = wire::encode(&request).ok()?;
        let deadline = Instant::now() + COMMAND_TIMEOUT;
        // Prefer the consensus lane: a command queued behind client requests could time out, which drops the replica.
        // Large commands use the client lane, as does `Last`, whose response can be large.
        let is_small = body.len() < Lane::Consensus.frame_max() / 2;
        let lane = if is_small && !matches!(command, ReplicaCommand::Last) {
            Lane::Consensus
        } else {
            Lane::Calls
        };
        let call = mesh.call(node, lane, Service::Live, body, deadline);
        match call.await {
            Ok(response) => wire::decode(&response).ok(),
            Err(error) => {
                tracing::debug!(group = %self.id, %node, %error, "a replica of live state does not respond");
                None
            }
        }
    }

    async fn deleted_namespaces(&self, namespaces: Vec<String>) -> Vec<String> {
        let meta = &self.inner.meta;
        let is_deleted = |prefix: &String| {
            let (name, created_at) = prefix.trim_end_matches('\0').rsplit_once('@')?;
            let current = meta.namespace(&Namespace::parse(name).ok()?);
            Some(current.is_none_or(|entry| entry.created_at.0.to_string() != created_at))
        };
        let orphans = |mut prefixes: Vec<String>| {
            prefixes.retain(|prefix| is_deleted(prefix) == Some(true));
            prefixes
        };
        let suspects = orphans(namespaces);
        if suspects.is_empty() {
            return suspects;
        }
        // Check again with confirmed metadata, because a new namespace may not have reached this node yet.
        match meta.confirm(Instant::now() + RECORD_TIMEOUT).await {
            Ok(()) => orphans(suspects),
            Err(_) => Vec::new(),
        }
    }
}
