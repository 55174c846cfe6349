//! Connects the live-state leader to the network, the clock and the group's register.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::{GroupId, Namespace, NodeId, Timestamp};

use super::Inner;
use super::copy::{Copy, Leadership};
use super::leader::{self, Failure, LeaderEnv, Lost, Members};
use super::notice::Notice;
use super::record::{RECORD_KEY, Record};
use super::wire::{self, ReplicaCommand, Request, RequestKind, Response};
use crate::data::{DataError, Expect};
use orama_mesh::{Lane, Service};
use orama_raft::Group;

/// How long a copy may take to answer the leader; then it is removed from the holders.
const ORDER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long reading or writing the record of holders may take.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// How often writing the record is tried when its outcome is unknown.
const TRIES: usize = 3;
/// How often it is checked whether this node leads, when no change is announced.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

struct ClusterEnv {
    inner: Arc<Inner>,
    id: GroupId,
    group: Group,
}

/// Leads a group's live state whenever this node leads the group. Ends with the group.
pub(super) async fn follow(inner: Arc<Inner>, id: GroupId, group: Group) -> GroupId {
    let local = inner.local(id);
    let Some(mut work) = local.received.lock().take() else {
        return id;
    };
    let mut views = group.views();
    let node = inner.node;
    let metrics = inner.metrics.clone();
    let env = ClusterEnv { inner, id, group };
    while !env.group.is_stopped() {
        let leads = env.group.leader() == Some(node);
        let known = || env.inner.data.known_register(id, RECORD_KEY).is_some();
        if leads && env.inner.all_know() && (known() || !work.is_empty()) {
            let term = env.group.term();
            let by = Leadership { term, node };
            leader::lead(&env, &local, &metrics, by, &mut work).await;
            local.set_holders(&[].into(), 0);
        } else if !leads {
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
    // The group's replica here is gone, and so is what belonged to it.
    *local.copy.write() = Copy::default();
    *local.received.lock() = Some(work);
    id
}

impl ClusterEnv {
    async fn replace_record(&self, before: Option<&Record>, record: &Record) -> Result<bool, Lost> {
        let text = record.to_string();
        for _ in 0..TRIES {
            let expect = before.map_or(Expect::Absent, |before| Expect::Value(before.to_string()));
            let deadline = Instant::now() + RECORD_TIMEOUT;
            let data = &self.inner.data;
            let set = data.set_register(self.id, RECORD_KEY, &text, expect, deadline);
            match set.await {
                Ok(()) => return Ok(true),
                // It may have been written by a try whose answer was lost.
                Err(DataError::Differs(found)) => return Ok(found.as_deref() == Some(&text)),
                Err(error) => {
                    tracing::debug!(group = %self.id, %error, "cannot write the list of live state replicas; retrying");
                }
            }
            if !self.leads(record.by) {
                break;
            }
        }
        Err(Lost)
    }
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

    fn tell(&self, notices: Vec<Notice>) {
        let tell = self.inner.notices.read();
        let Some(tell) = &*tell else {
            return;
        };
        let untold = notices
            .into_iter()
            .map(|notice| tell.try_send(notice).is_err())
            .filter(|is_untold| *is_untold)
            .count();
        self.inner.metrics.untold.inc_by(untold as u64);
    }

    fn now(&self) -> Timestamp {
        Timestamp::now()
    }

    fn members(&self) -> Members {
        let view = self.group.view();
        let reached = |node: &NodeId| self.reaches(*node);
        Members {
            voters: view.voters.len(),
            reached: view
                .voters
                .union(&view.learners)
                .copied()
                .filter(reached)
                .collect(),
        }
    }

    fn leads(&self, by: Leadership) -> bool {
        self.group.leader() == Some(by.node)
            && self.group.term() == by.term
            && !self.group.is_stopped()
    }

    async fn record(&self) -> Result<Option<Record>, Lost> {
        let deadline = Instant::now() + RECORD_TIMEOUT;
        let read = self.inner.data.register(self.id, RECORD_KEY, deadline);
        match read.await {
            Ok(None) => Ok(None),
            Ok(Some(text)) => Record::parse(&text).map(Some).ok_or_else(|| {
                tracing::error!(group = %self.id, "the replica list of this group's cache was written by a newer release; this node \
                    cannot lead it");
                Lost
            }),
            Err(_) => Err(Lost),
        }
    }

    async fn replace(&self, before: Option<&Record>, record: &Record) -> Result<bool, Lost> {
        self.replace_record(before, record).await
    }

    async fn order(
        &self,
        node: NodeId,
        by: Leadership,
        order: &ReplicaCommand,
    ) -> Option<Response> {
        let mesh = self.inner.mesh.as_ref()?;
        let request = Request {
            group: self.id,
            kind: RequestKind::ToCopy {
                by,
                order: order.clone(),
            },
        };
        let body = wire::encode(&request).ok()?;
        let deadline = Instant::now() + ORDER_TIMEOUT;
        // A copy that does not answer in time is given up, so orders do not wait behind what clients ask.
        // Only large frames do, and the answer to `Last`, which has one.
        let is_small = body.len() < Lane::Consensus.frame_max() / 2;
        let lane = match is_small && !matches!(order, ReplicaCommand::Last) {
            true => Lane::Consensus,
            false => Lane::Calls,
        };
        let call = mesh.call(node, lane, Service::Live, body, deadline);
        match call.await {
            Ok(answer) => wire::decode(&answer).ok(),
            Err(error) => {
                tracing::debug!(group = %self.id, %node, %error, "a replica of live state does not respond");
                None
            }
        }
    }

    async fn gone(&self, spaces: Vec<String>) -> Vec<String> {
        let meta = &self.inner.meta;
        let is_gone = |space: &String| {
            let (name, born) = space.trim_end_matches('\0').rsplit_once('@')?;
            let present = meta.namespace(&Namespace::parse(name).ok()?);
            Some(present.is_none_or(|entry| entry.created_at.0.to_string() != born))
        };
        let orphans = |spaces: Vec<String>| -> Vec<String> {
            let gone = spaces.into_iter();
            gone.filter(|space| is_gone(space) == Some(true)).collect()
        };
        let suspects = orphans(spaces);
        if suspects.is_empty() {
            return suspects;
        }
        // This node may not know of a new namespace yet.
        match meta.confirm(Instant::now() + RECORD_TIMEOUT).await {
            Ok(()) => orphans(suspects),
            Err(_) => Vec::new(),
        }
    }
}
