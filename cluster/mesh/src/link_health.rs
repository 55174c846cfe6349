//! Tracks each link's health with probes, and chooses the route to each peer. All callers share this view.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::{NodeId, Timestamp, clock, record};
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use super::clock_sample::{ClockSample, Reading};
use super::link::Link;
use super::shared::Shared;
use super::{BoxFuture, Declined, Lane, Service};

const VERSION: u8 = 1;
/// How often routes are chosen.
const TICK: Duration = Duration::from_millis(100);
/// A tick that is this late shows that the process lacks CPU. Slow probes then say nothing about the network.
const LAG_MIN: Duration = Duration::from_millis(60);
/// Just below the least delay of a TCP retransmission on Linux.
const RETRANSMISSION_DELAY: Duration = Duration::from_millis(180);
/// A link whose probe is this late is down.
const STALL_DELAY: Duration = Duration::from_secs(1);
/// The timeout of a probe. An unresponsive link is closed before it expires.
const PROBE_TIMEOUT: Duration = Duration::from_secs(12);
/// A node has this long to connect before its link is reported as down.
const CONNECT_GRACE: Duration = Duration::from_secs(2);
/// Probes on unstable links are padded beyond a jumbo frame, to detect links that drop large packets.
const PADDING_BYTES: usize = 10_000;
/// The baseline round-trip time is the minimum of this many recent probes.
const ROUND_TRIPS_KEPT: usize = 6;

// Flap damping, as in BGP. A slow probe adds 1 to a link's penalty, and 40 good ones (20 s) halve it.
const OUTAGE_PENALTY: f32 = 5.0;
const DEGRADED_FROM: f32 = 7.0;
const STABLE_BELOW: f32 = 2.0;
const PENALTY_MAX: f32 = 14.0;
const DECAY: f32 = 0.983;

/// One end's view of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkState {
    /// Its probes get responses.
    pub is_up: bool,
    /// It flaps or loses packets, or did so recently.
    pub is_degraded: bool,
    /// The peer has sent a report, so it accepts relayed calls.
    pub accepts_relays: bool,
}

/// A node's links, by peer. Links that are still connecting are missing.
pub type LinkStates = BTreeMap<NodeId, LinkState>;

/// The response to a probe.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) links: LinkStates,
    pub(super) clock: Timestamp,
    pub(super) has_lagged: bool,
    pub(super) padding: Vec<u8>,
}

impl Report {
    pub(super) fn encode(&self) -> Result<Vec<u8>, record::RecordError> {
        record::encode(VERSION, self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, record::RecordError> {
        record::decode(VERSION, bytes)
    }
}

/// How calls reach a peer whose link is not healthy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Relayed {
        relay: NodeId,
        is_healthy: bool,
    },
    /// The direct link is degraded, but there is no healthy relay.
    Degraded,
    /// The direct link is missing or its probe is overdue, and there is no relay.
    Stalled,
    /// The link has failed recently. It is not used before a probe has passed.
    Blocked,
}

impl Route {
    pub(super) fn relay(self) -> Option<NodeId> {
        match self {
            Self::Relayed { relay, .. } => Some(relay),
            _ => None,
        }
    }
}

/// What is known about the link to one peer. It outlives connections.
struct PeerHealth {
    penalty: f32,
    is_degraded: bool,
    is_up: bool,
    round_trips: VecDeque<Duration>,
    /// When the link was last up, and when it was last healthy.
    up_at: Instant,
    healthy_at: Instant,
    /// The peer's last reported link states, and when that probe was sent.
    report: Option<(Instant, Arc<LinkStates>)>,
    clock: Option<ClockSample>,
}

impl PeerHealth {
    fn new(now: Instant) -> Self {
        Self {
            penalty: 0.0,
            is_degraded: false,
            is_up: false,
            round_trips: VecDeque::new(),
            up_at: now,
            healthy_at: now,
            report: None,
            clock: None,
        }
    }

    fn usual_round_trip(&self) -> Duration {
        self.round_trips.iter().min().copied().unwrap_or_default()
    }

    fn is_stall(&self, waited: Duration) -> bool {
        waited >= self.usual_round_trip() + STALL_DELAY
    }

    fn set_penalty(&mut self, penalty: f32) {
        self.penalty = penalty.min(PENALTY_MAX);
        self.is_degraded =
            penalty >= DEGRADED_FROM || (self.is_degraded && penalty >= STABLE_BELOW);
    }

    /// Records a probe. `is_delay_expected` means that CPU shortage or a bulk transfer may have delayed it.
    fn record_probe(&mut self, round_trip: Duration, is_delay_expected: bool) {
        let usual = self.usual_round_trip();
        if self.round_trips.is_empty() || round_trip < usual + usual / 4 + RETRANSMISSION_DELAY {
            self.set_penalty(self.penalty * DECAY);
        } else if !is_delay_expected {
            let is_outage = self.is_stall(round_trip);
            self.set_penalty(self.penalty + if is_outage { OUTAGE_PENALTY } else { 1.0 });
        }
        self.round_trips.truncate(ROUND_TRIPS_KEPT - 1);
        self.round_trips.push_front(round_trip);
    }

    fn is_stable(&self) -> bool {
        self.penalty < STABLE_BELOW
    }
}

/// The route to `to`, or `None` if the peer is unknown or its direct link is healthy.
fn choose_route(me: NodeId, to: NodeId, peers: &HashMap<NodeId, PeerHealth>) -> Option<Route> {
    let direct = peers.get(&to)?;
    if direct.is_up && !direct.is_degraded {
        return None;
    }
    let relays = peers.iter().filter_map(|(relay, first_hop)| {
        let (sent_at, links) = first_hop.report.as_ref()?;
        let second_hop = links.get(&to)?;
        // Ignore reports from before the direct link failed, because the target itself may have died since.
        let is_current = *sent_at > direct.healthy_at;
        let is_usable =
            is_current && first_hop.is_up && second_hop.is_up && second_hop.accepts_relays;
        let degraded_hops = u8::from(first_hop.is_degraded) + u8::from(second_hop.is_degraded);
        // Break ties by XOR of the IDs, which spreads node pairs over the relays.
        is_usable.then_some((degraded_hops, relay.0 ^ me.0 ^ to.0, *relay))
    });
    Some(match relays.min() {
        Some((degraded_hops, _, relay)) if degraded_hops == 0 || !direct.is_up => Route::Relayed {
            relay,
            is_healthy: degraded_hops == 0,
        },
        _ if direct.is_up => Route::Degraded,
        _ if direct.is_stable() => Route::Stalled,
        _ => Route::Blocked,
    })
}

pub(super) struct LinkHealth {
    peers: Mutex<HashMap<NodeId, PeerHealth>>,
    /// The routes to peers without a healthy direct link.
    routes: RwLock<HashMap<NodeId, Route>>,
    /// The last tick, and the last tick that was late.
    ticks: Mutex<(Instant, Option<Instant>)>,
}

impl LinkHealth {
    pub(super) fn new() -> Self {
        Self {
            peers: Mutex::default(),
            routes: RwLock::default(),
            ticks: Mutex::new((Instant::now(), None)),
        }
    }

    pub(super) fn route(&self, to: NodeId) -> Option<Route> {
        self.routes.read().get(&to).copied()
    }

    pub(super) fn is_stable(&self, node: NodeId) -> bool {
        let peers = self.peers.lock();
        peers.get(&node).is_none_or(PeerHealth::is_stable)
    }

    pub(super) fn states(&self) -> LinkStates {
        let peers = self.peers.lock();
        let states = peers.iter().filter_map(|(node, peer)| {
            let state = LinkState {
                is_up: peer.is_up,
                is_degraded: peer.is_degraded,
                accepts_relays: peer.report.is_some(),
            };
            let is_known = peer.is_up || peer.is_degraded || peer.up_at.elapsed() >= CONNECT_GRACE;
            is_known.then_some((*node, state))
        });
        states.collect()
    }

    /// The last reports of the peers whose links are up.
    pub(super) fn reports(&self) -> BTreeMap<NodeId, Arc<LinkStates>> {
        let peers = self.peers.lock();
        let up = peers.iter().filter(|(_, peer)| peer.is_up);
        up.filter_map(|(node, peer)| Some((*node, Arc::clone(&peer.report.as_ref()?.1))))
            .collect()
    }

    pub(super) fn clocks_ahead_ms(&self) -> BTreeMap<NodeId, i64> {
        let peers = self.peers.lock();
        let now = Reading::now();
        let trusted = clock::trusted();
        let up = peers.iter().filter(|(_, peer)| peer.is_up);
        let ahead =
            up.filter_map(|(node, peer)| Some((*node, peer.clock?.ahead_ms(now, trusted)?)));
        ahead.collect()
    }

    fn has_lagged_within(&self, time: Duration) -> bool {
        let (last_tick, last_late_tick) = *self.ticks.lock();
        last_tick.elapsed() >= TICK + LAG_MIN
            || last_late_tick.is_some_and(|at| at.elapsed() <= time)
    }

    /// Counts an outage if a link ended while its probe was overdue. A peer's restart closes the link promptly, and is
    /// not counted.
    pub(super) fn record_close(&self, link: &Link) {
        let Some(waited) = link.probe_age() else {
            return;
        };
        // Do not penalize the link if this process was suspended.
        let was_running = !self.has_lagged_within(TICK);
        if let Some(peer) = self.peers.lock().get_mut(&link.node)
            && peer.is_stall(waited)
            && was_running
        {
            peer.set_penalty(peer.penalty + OUTAGE_PENALTY);
        }
    }

    /// Serves a probe. The response is as large as the request.
    pub(super) fn respond(&self, request: &[u8]) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let report = Report {
            links: self.states(),
            clock: Timestamp::of_machine(),
            has_lagged: self.has_lagged_within(STALL_DELAY),
            padding: vec![0; request.len().min(PADDING_BYTES)],
        };
        let encoded = report.encode().map_err(|e| Declined(e.to_string()));
        Box::pin(std::future::ready(encoded.map(Bytes::from)))
    }

    /// Updates each link's state, and the routes to the nodes passed to `keep_connected`. Returns whether a route has
    /// changed.
    fn update(&self, shared: &Shared) -> bool {
        let now = Instant::now();
        let targets: Vec<NodeId> = shared.rediallers.lock().keys().copied().collect();
        let was_suspended = self.has_lagged_within(TICK);
        let mut peers = self.peers.lock();
        let nodes = [shared.links.nodes(), targets.clone()].concat();
        peers.retain(|node, _| nodes.contains(node));
        for node in nodes {
            let peer = peers.entry(node).or_insert_with(|| PeerHealth::new(now));
            let was_healthy = peer.is_up && !peer.is_degraded;
            peer.is_up = shared.links.best(node).is_some_and(|link| {
                let is_late = link.probe_age().is_some_and(|age| peer.is_stall(age));
                let is_stalled = is_late && !(was_suspended && peer.is_up);
                !is_stalled && (link.has_passed_probe() || peer.is_stable())
            });
            if peer.is_up {
                peer.up_at = now;
            }
            if was_healthy {
                peer.healthy_at = now;
            }
        }
        let route = |to: NodeId| Some((to, choose_route(shared.id, to, &peers)?));
        let routes: HashMap<NodeId, Route> = targets.into_iter().filter_map(route).collect();
        let has_changed = *self.routes.read() != routes;
        if has_changed {
            let old_routes = std::mem::replace(&mut *self.routes.write(), routes.clone());
            for (node, route) in routes {
                let was_relayed = matches!(old_routes.get(&node), Some(Route::Relayed { .. }));
                if let (Route::Relayed { relay, .. }, false) = (route, was_relayed) {
                    tracing::info!(%node, %relay, "calls to a node are relayed through another");
                }
            }
        }
        has_changed
    }
}

/// Keeps the routes current until the mesh is shut down.
pub(super) async fn monitor(shared: Arc<Shared>) {
    let mut changes = shared.links.changes();
    loop {
        tokio::select! {
            () = tokio::time::sleep(TICK) => {}
            _ = changes.changed() => {}
            () = shared.closed() => return,
        }
        {
            let mut ticks = shared.health.ticks.lock();
            let now = Instant::now();
            let is_late = now - ticks.0 >= TICK + LAG_MIN;
            *ticks = (now, is_late.then_some(now).or(ticks.1));
        }
        if shared.health.update(&shared) {
            shared.links.changed();
        }
    }
}

/// Sends one probe. An error in response, such as `Busy`, also shows that the link works.
pub(super) async fn probe(link: Arc<Link>, shared: Arc<Shared>) {
    let health = &shared.health;
    let sent = Reading::now();
    let sent_at = sent.at;
    let padding = if health.is_stable(link.node) {
        Bytes::new()
    } else {
        vec![0; PADDING_BYTES].into()
    };
    let was_transferring = link.is_transferring();
    let response = link
        .call(
            Lane::Heartbeat,
            Service::Links,
            padding,
            sent_at + PROBE_TIMEOUT,
        )
        .await;
    if link.has_ended() {
        return;
    }
    let received = Reading::now();
    let round_trip = received.at - sent_at;
    let report = response.ok().and_then(|bytes| Report::decode(&bytes).ok());
    let is_delay_expected = report.as_ref().is_some_and(|report| report.has_lagged)
        || health.has_lagged_within(round_trip)
        || was_transferring
        || link.is_transferring();
    if let Some(peer) = health.peers.lock().get_mut(&link.node) {
        peer.record_probe(round_trip, is_delay_expected);
        if let Some(report) = report {
            peer.report = Some((sent_at, Arc::new(report.links)));
            if !peer.is_stall(round_trip) {
                peer.clock = ClockSample::new(sent, report.clock, received);
            }
        }
    }
    link.end_probe();
}

#[cfg(test)]
#[path = "link_health_tests.rs"]
mod tests;
