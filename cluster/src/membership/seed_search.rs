//! Searches for members at the configured seed addresses.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::StreamExt;
use orama_proto::backoff::Backoff;
use orama_proto::{ClusterId, NodeId};
use tokio::sync::watch;

use super::seeds::Seed;
use super::tasks::Tasks;
use orama_mesh::{DialError, Mesh, Peer};

/// How long connecting to one address may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Addresses that are tried at the same time.
const CONNECT_CONCURRENCY: usize = 8;
/// The pause between two rounds doubles from this one, while no seed responds.
const ROUND_DELAY_MIN: Duration = Duration::from_millis(200);
const ROUND_DELAY_MAX: Duration = Duration::from_secs(10);

/// Result of the last attempt to reach the seed addresses.
#[derive(Debug, Default, Clone)]
pub(super) struct SearchResult {
    /// Whether every seed was tried.
    is_complete: bool,
    /// The nodes that responded.
    pub(super) peers: Vec<Peer>,
    /// Failures by address, as texts for the operator.
    pub(super) failures: Vec<String>,
    /// How many seeds failed to resolve or were not identified as this node.
    other_seeds: usize,
    /// The name and cluster of every node that has ever responded. They are kept because links between clusters are
    /// closed at once, so the next round may find no peer.
    clusters: BTreeMap<NodeId, (String, ClusterId)>,
    /// An address whose link was closed for belonging to another cluster, before the node's name was known.
    foreign: Option<String>,
}

/// Handle of the search for seeds. Cheap to clone.
#[derive(Clone)]
pub(super) struct SeedSearch {
    seen: watch::Receiver<SearchResult>,
    is_paused: watch::Sender<bool>,
    pub(super) seeds: usize,
}

impl SeedSearch {
    pub(super) fn start(tasks: &Tasks, mesh: Mesh, seeds: Vec<Seed>) -> Self {
        let (results, seen) = watch::channel(SearchResult::default());
        let (is_paused, pauses) = watch::channel(seeds.is_empty());
        let count = seeds.len();
        tasks.spawn(search(mesh, seeds, pauses, results));
        Self {
            seen,
            is_paused,
            seeds: count,
        }
    }

    pub(super) fn set_paused(&self, is_paused: bool) {
        self.is_paused.send_replace(is_paused);
    }

    /// Result of the last attempt to reach the seed addresses.
    pub(super) fn seen(&self) -> SearchResult {
        self.seen.borrow().clone()
    }

    /// Waits until every seed was tried once, or for this long.
    pub(super) async fn first_round(&mut self, within: Duration) {
        let round = self.seen.wait_for(|seen| seen.is_complete);
        // After a timeout, the caller simply sees no results.
        let _ = tokio::time::timeout(within, round).await;
    }

    /// Whether every seed was tried and turned out to be this node.
    pub(super) fn all_seeds_are_self(&self) -> bool {
        let seen = self.seen.borrow();
        seen.is_complete && seen.other_seeds == 0
    }

    /// Another cluster that responds at the seed addresses, if no member of this node's own cluster does.
    pub(super) fn foreign(&self, own: ClusterId) -> Option<(String, String)> {
        let result = self.seen.borrow();
        if result.clusters.values().any(|(_, cluster)| *cluster == own) {
            return None;
        }
        let named = result
            .clusters
            .values()
            .next()
            .map(|(name, cluster)| (name.clone(), format!("cluster {cluster}")));
        let unnamed = || Some((result.foreign.clone()?, "another one".to_owned()));
        named.or_else(unnamed)
    }
}

async fn search(
    mesh: Mesh,
    seeds: Vec<Seed>,
    mut is_paused: watch::Receiver<bool>,
    results: watch::Sender<SearchResult>,
) {
    let mut backoff = Backoff::new(ROUND_DELAY_MIN, ROUND_DELAY_MAX);
    loop {
        if is_paused.wait_for(|is_paused| !*is_paused).await.is_err() {
            return;
        }
        let mut result = round(&mesh, &seeds).await;
        for failure in &result.failures {
            tracing::debug!(failure, "a seed did not respond");
        }
        let found_peers = !result.peers.is_empty();
        for peer in &result.peers {
            // The members are not known yet, so stay linked to every node found.
            mesh.keep_connected(peer.id, &peer.addresses);
        }
        result.clusters.clone_from(&results.borrow().clusters);
        let known = result
            .peers
            .iter()
            .filter_map(|p| Some((p.id, (p.name.clone(), p.cluster?))));
        result.clusters.extend(known);
        result.is_complete = true;
        results.send_replace(result);
        tokio::time::sleep(backoff.next_delay()).await;
        if found_peers {
            backoff = Backoff::new(Duration::from_secs(1), ROUND_DELAY_MAX);
        }
    }
}

async fn round(mesh: &Mesh, seeds: &[Seed]) -> SearchResult {
    let mut result = SearchResult::default();
    let mut addresses = Vec::new();
    for seed in seeds {
        match seed.resolve().await {
            Ok(found) => addresses.extend(found),
            Err(why) => {
                result.other_seeds += 1;
                result.failures.push(why);
            }
        }
    }
    addresses.sort();
    addresses.dedup();
    let mut tries = futures::stream::iter(addresses.into_iter().map(|address| async move {
        let found = mesh.dial(address, Instant::now() + CONNECT_TIMEOUT).await;
        (address, found)
    }))
    .buffer_unordered(CONNECT_CONCURRENCY);
    while let Some((address, found)) = tries.next().await {
        match found {
            Ok(mut peer) => {
                let family = if address.is_ipv4() { "ip4" } else { "ip6" };
                let address = format!("/{family}/{}/tcp/{}", address.ip(), address.port());
                if !peer.addresses.contains(&address) {
                    peer.addresses.push(address);
                }
                result.other_seeds += 1;
                result.peers.push(peer);
            }
            Err(why) => {
                result.other_seeds += usize::from(why != DialError::OwnAddress);
                if why == DialError::OtherCluster {
                    result.foreign = Some(address.to_string());
                }
                result.failures.push(format!("{address}: {why}"));
            }
        }
    }
    result
}
