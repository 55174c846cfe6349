//! Searches for members at the configured seed addresses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use orama_proto::backoff::Backoff;
use orama_proto::{ClusterId, NodeId};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::seeds::Seed;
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
    seen: Arc<Mutex<SearchResult>>,
    rounds: watch::Receiver<u64>,
    pub(super) seeds: usize,
}

impl SeedSearch {
    /// Searches until `stop` is set, and pauses while `idle` is.
    pub(super) fn start(
        mesh: Mesh,
        seeds: Vec<Seed>,
        idle: watch::Receiver<bool>,
        mut stop: watch::Receiver<bool>,
    ) -> Self {
        let seen = Arc::<Mutex<SearchResult>>::default();
        let (round_counter, rounds) = watch::channel(0);
        let count = seeds.len();
        let state = Arc::clone(&seen);
        tokio::spawn(async move {
            tokio::select! {
                () = search(mesh, seeds, idle, state, round_counter) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
        Self {
            seen,
            rounds,
            seeds: count,
        }
    }

    /// Result of the last attempt to reach the seed addresses.
    pub(super) fn seen(&self) -> SearchResult {
        self.seen.lock().clone()
    }

    /// Waits until every seed was tried once, or for this long.
    pub(super) async fn first_round(&mut self, within: Duration) {
        let round = self.rounds.wait_for(|n| *n > 0);
        // After a timeout, the caller simply sees no results.
        let _ = tokio::time::timeout(within, round).await;
    }

    /// Whether every seed was tried and turned out to be this node.
    pub(super) fn all_seeds_are_self(&self) -> bool {
        *self.rounds.borrow() > 0 && self.seen.lock().other_seeds == 0
    }

    /// Another cluster that responds at the seed addresses, if no member of this node's own cluster does.
    pub(super) fn foreign(&self, own: ClusterId) -> Option<(String, String)> {
        let result = self.seen.lock();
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
    mut idle: watch::Receiver<bool>,
    state: Arc<Mutex<SearchResult>>,
    round_counter: watch::Sender<u64>,
) {
    let mut backoff = Backoff::new(ROUND_DELAY_MIN, ROUND_DELAY_MAX);
    loop {
        if idle.wait_for(|idle| !*idle).await.is_err() {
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
        result.clusters = std::mem::take(&mut state.lock().clusters);
        let known = result
            .peers
            .iter()
            .filter_map(|p| Some((p.id, (p.name.clone(), p.cluster?))));
        result.clusters.extend(known);
        *state.lock() = result;
        round_counter.send_modify(|n| *n += 1);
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
