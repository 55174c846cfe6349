//! Hands over the blobs of a leaving member, and finds the blobs that depend on one member.
//!
//! Every member is to hold every blob, so the new holders are all members that stay.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::stream::{self, FuturesUnordered, StreamExt};
use orama_mesh::BoxFuture;
use orama_proto::blob::{BlobRequest, BlobResponse};
use orama_proto::topology::NodeState;
use orama_proto::{ContentId, NodeId};
use parking_lot::Mutex;

use super::Inner;
use super::fetch::FETCH_CONCURRENCY;
use super::peers::send_request;
use crate::membership::Cluster;
use crate::membership::stored::{Copies, Inspection, NodeStore};

/// For how long one round starts new transfers.
const ROUND_TIME: Duration = Duration::from_secs(3);
/// How long a node may take to respond. A transfer that takes longer continues, and a later round confirms it.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of blobs that are looked for at once.
const LOOKUP_CONCURRENCY: usize = 16;
/// The number of functions that a description names.
const NAMED_MAX: usize = 5;

/// The [`NodeStore`] of modules and static assets.
#[derive(Clone)]
pub(super) struct BlobHandover {
    net: Weak<Inner>,
    cluster: Weak<Cluster>,
    /// The nodes that have verified their copy of each referenced blob.
    confirmed: Arc<Mutex<HashMap<ContentId, BTreeSet<NodeId>>>>,
}

/// Where a blob is, with regard to one member.
enum Whereabouts {
    Elsewhere,
    OnlyThere,
    Nowhere,
}

impl NodeStore for BlobHandover {
    fn hand_over(&self, node: NodeId) -> BoxFuture<'static, Vec<String>> {
        let handover = self.clone();
        Box::pin(async move {
            let waiting = handover.round(node).await;
            waiting.unwrap_or_else(|| vec!["a check of its modules and static assets".to_owned()])
        })
    }

    fn copies(&self, node: NodeId, limits: Inspection) -> BoxFuture<'static, Copies> {
        let handover = self.clone();
        Box::pin(async move {
            let copies = tokio::time::timeout_at(
                limits.deadline.into(),
                handover.locate_all(node, limits.verify_until),
            )
            .await;
            copies.ok().flatten().unwrap_or_else(|| Copies {
                only_there: vec!["modules and static assets that could not be checked".to_owned()],
                lacking: Vec::new(),
            })
        })
    }
}

impl BlobHandover {
    pub(super) fn new(net: &Arc<Inner>, cluster: &Arc<Cluster>) -> Self {
        Self {
            net: Arc::downgrade(net),
            cluster: Arc::downgrade(cluster),
            confirmed: Arc::default(),
        }
    }

    /// Returns what `node` still waits for, or `None` if that is unknown.
    async fn round(&self, node: NodeId) -> Option<Vec<String>> {
        let net = self.net.upgrade()?;
        let cluster = self.cluster.upgrade()?;
        let meta = cluster.meta();
        meta.confirm(Instant::now() + CALL_TIMEOUT).await.ok()?;
        let blobs = meta.referenced_blobs();
        self.confirmed.lock().retain(|cid, _| blobs.contains(cid));

        let mut staying = cluster.topology().nodes.clone();
        staying.retain(|_, member| member.state != NodeState::Leaving);
        let needed = staying.len() / 2 + 1;
        let mut reachable = BTreeSet::from_iter(net.peers.linked());
        reachable.insert(net.peers.me());
        reachable.retain(|holder| staying.contains_key(holder));

        let until = Instant::now() + ROUND_TIME;
        let transfers = stream::iter(blobs).map(|cid| {
            let net = &net;
            let reachable = &reachable;
            async move {
                if self.holders(cid, reachable).len() >= needed
                    || net.has(node, cid).await == Some(false)
                {
                    return None;
                }
                if Instant::now() < until {
                    self.spread(net, cid, node, reachable, needed).await;
                }
                Some(self.holders(cid, reachable)).filter(|holders| holders.len() < needed)
            }
        });
        let results: Vec<_> = transfers
            .buffer_unordered(FETCH_CONCURRENCY)
            .collect()
            .await;
        let short = Vec::from_iter(results.into_iter().flatten());
        if short.is_empty() {
            return Some(Vec::new());
        }
        staying.retain(|id, _| short.iter().any(|holders| !holders.contains(id)));
        let mut names = Vec::from_iter(staying.into_values().map(|member| member.name));
        names.sort();
        let count = short.len();
        Some(vec![format!(
            "{count} module(s) or static asset archive(s) to be copied to {}",
            names.join(", ")
        )])
    }

    fn holders(&self, cid: ContentId, among: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let confirmed = self.confirmed.lock();
        confirmed
            .get(&cid)
            .map(|holders| holders & among)
            .unwrap_or_default()
    }

    /// Has `candidates` verify or fetch a blob, until `needed` of them hold it.
    async fn spread(
        &self,
        net: &Arc<Inner>,
        cid: ContentId,
        from: NodeId,
        candidates: &BTreeSet<NodeId>,
        needed: usize,
    ) {
        let unconfirmed = candidates - &self.holders(cid, candidates);
        let requests = unconfirmed
            .into_iter()
            .map(|holder| async move { net.hold(holder, cid, from).await.then_some(holder) });
        let mut responses = FuturesUnordered::from_iter(requests);
        while self.holders(cid, candidates).len() < needed
            && let Some(holder) = responses.next().await
        {
            self.confirmed.lock().entry(cid).or_default().extend(holder);
        }
    }

    async fn locate_all(&self, node: NodeId, verify_until: Instant) -> Option<Copies> {
        let net = self.net.upgrade()?;
        let cluster = self.cluster.upgrade()?;
        let mut others = net.peers.linked();
        // This node comes first, because it needs no call. A worker's copy does not last.
        if !cluster.is_worker() {
            others.insert(0, net.peers.me());
        }
        others.retain(|other| *other != node);
        let lookups = stream::iter(cluster.meta().referenced_blobs()).map(|cid| {
            let net = &net;
            let others = &others;
            async move { (cid, net.locate(cid, node, others, verify_until).await) }
        });
        let located: Vec<_> = lookups.buffer_unordered(LOOKUP_CONCURRENCY).collect().await;
        let mut only_there = BTreeSet::new();
        let mut lacking = BTreeSet::new();
        for (cid, whereabouts) in located {
            match whereabouts {
                Whereabouts::Elsewhere => {}
                Whereabouts::OnlyThere => only_there.extend([cid]),
                Whereabouts::Nowhere => lacking.extend([cid]),
            }
        }
        Some(Copies {
            only_there: describe(&cluster, &only_there).into_iter().collect(),
            lacking: describe(&cluster, &lacking).into_iter().collect(),
        })
    }
}

/// Names the function versions that need these blobs.
fn describe(cluster: &Cluster, blobs: &BTreeSet<ContentId>) -> Option<String> {
    let versions = cluster.meta().versions_with_blobs(blobs);
    let named = versions.iter().take(NAMED_MAX);
    let names =
        Vec::from_iter(named.map(|it| format!("{}/{}@{}", it.namespace, it.name, it.version)))
            .join(", ");
    match versions.len() {
        0 => None,
        1..=NAMED_MAX => Some(format!("the modules or static assets of {names}")),
        count => Some(format!(
            "the modules or static assets of {count} function versions, such as {names}"
        )),
    }
}

impl Inner {
    /// Has `holder` verify its copy of a blob or fetch one, and returns whether it holds the blob now.
    async fn hold(self: &Arc<Self>, holder: NodeId, cid: ContentId, from: NodeId) -> bool {
        let response = if holder == self.peers.me() {
            self.ensure_stored(cid, 0, from).await.ok()
        } else {
            let request = BlobRequest::Hold { cid, bytes: 0 };
            let deadline = Instant::now() + CALL_TIMEOUT;
            send_request(self.peers.as_ref(), holder, &request, deadline)
                .await
                .ok()
        };
        matches!(response, Some(BlobResponse::Held))
    }

    /// Whether a node has a blob's file. `None` if it does not respond.
    async fn has(&self, node: NodeId, cid: ContentId) -> Option<bool> {
        if node == self.peers.me() {
            return self.store.size(cid).await.ok().map(|size| size.is_some());
        }
        let deadline = Instant::now() + CALL_TIMEOUT;
        let response = send_request(
            self.peers.as_ref(),
            node,
            &BlobRequest::Has { cid },
            deadline,
        )
        .await;
        Some(matches!(response.ok()?, BlobResponse::Present { .. }))
    }

    async fn locate(
        self: &Arc<Self>,
        cid: ContentId,
        node: NodeId,
        others: &[NodeId],
        verify_until: Instant,
    ) -> Whereabouts {
        for other in others {
            if self.has(*other, cid).await != Some(true) {
                continue;
            }
            if Instant::now() >= verify_until || self.hold(*other, cid, node).await {
                return Whereabouts::Elsewhere;
            }
        }
        let is_reachable = node == self.peers.me() || self.peers.linked().contains(&node);
        if is_reachable && self.has(node, cid).await == Some(false) {
            Whereabouts::Nowhere
        } else {
            Whereabouts::OnlyThere
        }
    }
}
