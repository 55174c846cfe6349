//! The router's actor: it regularly sends this node's load to all linked members.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::fut::wrap_future;
use actix::{Actor, AsyncContext, Context};
use bytes::Bytes;
use orama_cluster::{Lane, Service};
use orama_proto::load::LoadMessage;
use tokio::time::MissedTickBehavior;

use super::Shared;
use super::peer_load::PeerLoad;
use super::peers::Peers;

/// How often load reports are sent.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// The timeout of a load report. The member gets no other report meanwhile.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before an actor that panicked is replaced.
const RESTART_DELAY: Duration = Duration::from_millis(250);

struct RouterActor(Arc<Shared>);

impl Actor for RouterActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.spawn(wrap_future(rounds(Arc::clone(&self.0))));
    }
}

/// Runs the actor on the current thread, and replaces one that panics. The actor library's own supervisor would
/// be torn down by the panic together with its actor. Ends with the thread.
pub(super) async fn supervise(shared: Arc<Shared>) {
    loop {
        let actor = RouterActor(Arc::clone(&shared));
        match actix::spawn(Context::new().into_future(actor)).await {
            Err(error) if error.is_panic() => {
                tracing::error!(%error, "the router panicked; restarting it");
                shared.restarts.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(RESTART_DELAY).await;
            }
            _ => return,
        }
    }
}

async fn rounds(shared: Arc<Shared>) {
    let Some(peers) = shared.peers.clone() else {
        return;
    };
    let mut ticks = tokio::time::interval(REPORT_INTERVAL);
    // Do not catch up on ticks that were missed while the process was paused.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let draining = async {
        match shared.invoker() {
            Some(invoker) => {
                // Holds only the admission, so that the platform can be dropped.
                let admission = Arc::clone(&invoker.admission);
                drop(invoker);
                admission.closing().await;
            }
            None => std::future::pending().await,
        }
    };
    tokio::pin!(draining);
    let mut is_open = true;
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            // Report a drain immediately, so that peers stop forwarding to this node.
            () = &mut draining, if is_open => is_open = false,
        }
        round(&shared, &peers);
    }
}

/// Looks up the linked members and sends each of them this node's load.
pub(super) fn round(shared: &Arc<Shared>, peers: &Arc<dyn Peers>) {
    shared.active.store(peers.active(), Ordering::Relaxed);
    let members = shared.peer_loads.set_linked(peers.linked());
    let now = Instant::now();
    let ages = members.iter().filter_map(|peer| peer.age(now));
    let oldest = ages.max().unwrap_or_default();
    shared.metrics.oldest.set(oldest.as_secs_f64());
    let eligible = members
        .iter()
        .filter(|peer| peer.eligible(None, now).is_some());
    let eligible = i64::try_from(eligible.count()).unwrap_or(i64::MAX);
    shared.metrics.eligible.set(eligible);
    shared.rounds.fetch_add(1, Ordering::Relaxed);
    let Some(report) = shared.report() else {
        return;
    };
    let waiting_calls = shared.peer_loads.waiting_calls(now);
    shared.metrics.waiting_calls.set(waiting_calls.into());
    shared.yielding.round(waiting_calls);
    let cpu = shared.advertised_load();
    let others = shared.peer_loads.cpu_loads(None).into_iter();
    let lowest_peer_percent = others.map(|load| load.utilization_percent).min();
    shared.rebalancer.round(
        cpu.utilization_percent,
        lowest_peer_percent,
        shared.take_displaced(),
    );
    for peer in members.iter() {
        let message = LoadMessage {
            report,
            cpu: Some(cpu),
            waiting_calls: peers.calls_waiting_for(peer.id),
        };
        match message.encode() {
            Ok(body) => send_report(shared, peers, peer, body.into()),
            Err(error) => tracing::error!(%error, "failed to encode a load report"),
        }
    }
}

fn send_report(shared: &Shared, peers: &Arc<dyn Peers>, peer: &Arc<PeerLoad>, body: Bytes) {
    // A slow peer skips this report, and gets a newer one later.
    let Some(report_in_flight) = peer.begin_report() else {
        shared.metrics.skipped.inc();
        return;
    };
    let peers = Arc::clone(peers);
    let peer = Arc::clone(peer);
    tokio::spawn(async move {
        let sent_at = Instant::now();
        let deadline = sent_at + RESPONSE_TIMEOUT;
        let call = peers.call(peer.id, Lane::Heartbeat, Service::Load, body, deadline);
        match call.await {
            Ok(_) => peer.report_took(sent_at.elapsed()),
            // Not a warning: the link state and the report age already reveal an unreachable peer.
            Err(error) => tracing::trace!(%error, "a peer did not accept a load report"),
        }
        drop(report_in_flight);
    });
}
