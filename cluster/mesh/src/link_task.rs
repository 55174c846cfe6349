//! The task of a link: starts its lanes, exchanges hellos, monitors the peer's liveness and cleans up.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::AsyncReadExt;
use libp2p::Stream;
use orama_proto::topology::Release;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::frame::FrameError;
use super::hello::{ControlMessage, Hello};
use super::lane::Failure;
use super::link::{CloseReason, Link};
use super::shared::Shared;
use super::transport::{Command, Direction, Opened};
use super::{
    BoxFuture, Declined, Incoming, Lane, Peer, Service, duplicate_process, link_health, relay,
};

/// The interval between probes, and the length of a tick.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// A peer is considered dead after this many ticks without a byte. Counting ticks instead of time keeps a suspended
/// node from blaming its peers.
const SILENT_TICKS: u32 = 6;
/// A peer that still sends is considered dead after this many ticks without a response. Either requests do not reach
/// it, or its send queue is overloaded.
const NO_RESPONSE_TICKS: u32 = 20;
/// The timeout of a request to retire a link. An unresponsive link is closed before it expires.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(12);
/// The timeout of the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A duplicate link is retired after this many ticks.
const SURPLUS_TICKS: u32 = 2;
/// How long a rejected link stays open, so that the peer receives the reason.
const REJECTION_CLOSE_DELAY: Duration = Duration::from_millis(250);
/// How many peers with an outdated release are remembered.
const OUTDATED_MAX: usize = 128;

/// Runs a link until it closes, and then cleans up.
pub(super) async fn run(link: Arc<Link>, mut streams: mpsc::Receiver<Opened>, shared: Arc<Shared>) {
    let mut tasks = JoinSet::new();
    let end = tokio::select! {
        end = link.ended() => end,
        () = drive(&link, &mut streams, &shared, &mut tasks) => link.ended().await,
    };
    tasks.abort_all();
    shared.metrics.ended(end.reason);
    if !end.intentional {
        shared.health.record_close(&link);
    }
    let was_last_link = shared.links.remove(&link);
    let name = link.peer().map(|peer| peer.name).unwrap_or_default();
    let node = link.node;
    let address = &link.address;
    let why = &end.text;
    if was_last_link && !end.intentional {
        tracing::warn!(%node, name, %address, why, "the link to a node broke");
    } else if was_last_link {
        tracing::info!(%node, name, %address, why, "the link to a node was closed");
    } else {
        tracing::debug!(%node, name, %address, why, "a connection ended");
    }
    let _ = shared.commands.send(Command::Close(link.connection)).await;
}

/// Handles the link's streams and ticks. Returns after closing the link.
async fn drive(
    link: &Arc<Link>,
    streams: &mut mpsc::Receiver<Opened>,
    shared: &Arc<Shared>,
    tasks: &mut JoinSet<()>,
) {
    let mut tick = interval(PROBE_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let handshake_deadline = Instant::now() + HANDSHAKE_TIMEOUT;
    let mut liveness = Liveness::default();
    let mut is_established = false;
    loop {
        tokio::select! {
            opened = streams.recv() => match opened {
                Some(Opened::Stream(lane, Direction::Outbound, stream)) => {
                    spawn_client(link, lane, stream, shared, tasks);
                    link.advance(shared, |handshake| handshake.opened[lane as usize] = true);
                }
                Some(Opened::Stream(lane, Direction::Inbound, stream)) => {
                    spawn_server(link, lane, stream, shared, tasks);
                }
                Some(Opened::Rejected(lane)) => {
                    let text = format!("the peer did not accept the lane {}", lane.as_str());
                    return link.end(CloseReason::failure("lane_refused", text));
                }
                None => return link.end(CloseReason::closed()),
            },
            () = shared.closed() => return link.end(CloseReason::shutdown()),
            _ = link.established(), if !is_established => {
                is_established = true;
                tick.reset_immediately();
            }
            _ = tick.tick() => {
                if !link.is_established() {
                    if Instant::now() >= handshake_deadline {
                        return link.end(CloseReason::failure("not_introduced", "the peer did not complete the handshake in time"));
                    }
                    continue;
                }
                if liveness.is_dead(link) {
                    return link.end(CloseReason::silent());
                }
                if link.begin_probe() {
                    tasks.spawn(link_health::probe(Arc::clone(link), Arc::clone(shared)));
                }
                if liveness.is_surplus(link, shared) {
                    link.retire();
                    tasks.spawn(retire(Arc::clone(link)));
                }
            }
            Some(_) = tasks.join_next() => {}
        }
    }
}

/// Liveness counters, updated on every tick.
#[derive(Default)]
struct Liveness {
    read_count: u64,
    response_count: u64,
    silent_ticks: u32,
    ticks_without_response: u32,
    surplus_ticks: u32,
}

fn count_streak(ticks: &mut u32, continues: bool) {
    *ticks = if continues { *ticks + 1 } else { 0 };
}

impl Liveness {
    fn is_dead(&mut self, link: &Link) -> bool {
        let read_count = link.read_count();
        let response_count = link.response_count();
        count_streak(&mut self.silent_ticks, read_count == self.read_count);
        let has_no_response = response_count == self.response_count;
        count_streak(&mut self.ticks_without_response, has_no_response);
        self.read_count = read_count;
        self.response_count = response_count;
        self.silent_ticks >= SILENT_TICKS || self.ticks_without_response >= NO_RESPONSE_TICKS
    }

    /// Whether to retire this duplicate link. Only the node with the smaller id decides, so that the two nodes do not
    /// close one link each.
    fn is_surplus(&mut self, link: &Link, shared: &Shared) -> bool {
        let newer = shared.links.best(link.node);
        let surplus = shared.id < link.node
            && !link.is_retired()
            && newer.is_some_and(|best| best.connection != link.connection);
        count_streak(&mut self.surplus_ticks, surplus);
        self.surplus_ticks >= SURPLUS_TICKS
    }
}

fn spawn_client(
    link: &Arc<Link>,
    lane: Lane,
    stream: Stream,
    shared: &Arc<Shared>,
    tasks: &mut JoinSet<()>,
) {
    let (reader, writer) = stream.split();
    let writer_link = Arc::clone(link);
    tasks.spawn(async move {
        if let Err(error) = writer_link.client(lane).write(writer).await {
            writer_link.end(CloseReason::unwritable(&error));
        }
    });
    let reader_link = Arc::clone(link);
    let mesh = Arc::clone(shared);
    tasks.spawn(async move {
        if let Err(error) = reader_link
            .client(lane)
            .read(reader, || reader_link.record_read())
            .await
        {
            close_on_read_error(&reader_link, lane, &error, &mesh);
        }
    });
    if lane == Lane::Heartbeat {
        tasks.spawn(send_hellos(Arc::clone(link), Arc::clone(shared)));
    }
}

fn spawn_server(
    link: &Arc<Link>,
    lane: Lane,
    stream: Stream,
    shared: &Arc<Shared>,
    tasks: &mut JoinSet<()>,
) {
    let (reader, writer) = stream.split();
    let writer_link = Arc::clone(link);
    tasks.spawn(async move {
        if let Err(error) = writer_link.server(lane).write(writer).await {
            writer_link.end(CloseReason::unwritable(&error));
        }
    });
    let reader_link = Arc::clone(link);
    let mesh = Arc::clone(shared);
    tasks.spawn(async move {
        let dispatch = |service, incoming| match service {
            Service::Hello => (lane == Lane::Heartbeat)
                .then(|| handle_control_message(&reader_link, &mesh, &incoming)),
            _ if !reader_link.has_peer_hello() => None,
            Service::Links => Some(mesh.health.respond(&incoming.body)),
            Service::Relay => relay::serve(&mesh, lane, incoming),
            _ => mesh.dispatch(service, incoming),
        };
        let on_read = || reader_link.record_read();
        let read = reader_link
            .server(lane)
            .read(reader_link.node, reader, dispatch, on_read);
        if let Err(error) = read.await {
            close_on_read_error(&reader_link, lane, &error, &mesh);
        }
    });
}

/// Closes the link after a read error on one of its lanes.
fn close_on_read_error(link: &Link, lane: Lane, error: &FrameError, shared: &Shared) {
    if error.is_violation() {
        log_violation(link, lane, &error.to_string(), error.label(), shared);
    }
    link.end(CloseReason::failure(error.label(), error.to_string()));
}

fn log_violation(link: &Link, lane: Lane, why: &str, label: &'static str, shared: &Shared) {
    if let Some(suppressed) = shared.log_limiter.due_for((link.node, label)) {
        tracing::warn!(
            node = %link.node, address = %link.address, lane = lane.as_str(), why, suppressed,
            "a peer violated the mesh protocol; closing its link"
        );
    }
}

/// Sends this node's hello, and sends it again whenever it changes.
async fn send_hellos(link: Arc<Link>, shared: Arc<Shared>) {
    let mut hello = shared.hello();
    loop {
        let ours = Arc::clone(&hello.borrow_and_update());
        reject_other_cluster(&link, ours.cluster, link.cluster(), &shared);
        let bytes = match ControlMessage::Hello((*ours).clone()).encode() {
            Ok(bytes) => bytes,
            Err(error) => return link.end(CloseReason::failure("hello", error.to_string())),
        };
        let client = link.client(Lane::Heartbeat);
        let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
        match client.call(Service::Hello, bytes.into(), deadline).await {
            Ok(process_id) => {
                link.process_id.get_or_init(|| process_id);
                link.advance(&shared, |handshake| handshake.hello_acknowledged = true);
            }
            Err(Failure::Declined(why)) => {
                return close_soon(&link, CloseReason::failure("refused", why));
            }
            Err(Failure::Busy | Failure::Deadline) if link.is_established() => {
                sleep(PROBE_INTERVAL).await;
                continue;
            }
            Err(_) => return,
        }
        if hello.changed().await.is_err() {
            return;
        }
    }
}

/// Handles a control message from the peer.
fn handle_control_message(
    link: &Arc<Link>,
    shared: &Arc<Shared>,
    incoming: &Incoming,
) -> BoxFuture<'static, Result<Bytes, Declined>> {
    let response = match ControlMessage::decode(&incoming.body) {
        Ok(ControlMessage::Ping) => Ok(shared.process_id.clone()),
        Ok(ControlMessage::AlreadyRunning) => {
            *shared.rejected_at.lock() = Some(Instant::now());
            Ok(Bytes::new())
        }
        Ok(ControlMessage::ExpectedMember) => {
            *shared.sought_at.lock() = Some(Instant::now());
            Ok(Bytes::new())
        }
        Ok(ControlMessage::Retire) => {
            // Retire the link only if calls can use another link.
            let best = shared.links.best(link.node);
            let has_other_link = best.is_some_and(|best| best.connection != link.connection);
            if has_other_link {
                link.retire();
            }
            Ok(Bytes::from(vec![u8::from(
                has_other_link && link.is_idle(),
            )]))
        }
        Ok(ControlMessage::Hello(hello)) => {
            return Box::pin(handle_hello(Arc::clone(link), Arc::clone(shared), hello));
        }
        Err(error) => {
            let label = "greeting_malformed";
            log_violation(link, Lane::Heartbeat, &error.to_string(), label, shared);
            link.end(CloseReason::failure(label, error.to_string()));
            Err(Declined(error.to_string()))
        }
    };
    Box::pin(std::future::ready(response))
}

async fn handle_hello(
    link: Arc<Link>,
    shared: Arc<Shared>,
    hello: Hello,
) -> Result<Bytes, Declined> {
    let theirs = hello.cluster;
    if reject_other_cluster(&link, shared.cluster(), theirs, &shared) {
        return Err(Declined("this node belongs to another cluster".to_owned()));
    }
    check_release(&link, &shared, &hello)?;
    check_process(&link, &shared).await?;
    // Record the addresses before the link is used, because it may close at any moment.
    if let Some(redialler) = shared.rediallers.lock().get(&link.node) {
        redialler.learn(&hello.addresses);
    }
    let mut has_changed = false;
    link.advance(&shared, |handshake| {
        let hello = Some(Arc::new(hello));
        has_changed = handshake.hello.is_some() && handshake.hello != hello;
        handshake.hello = hello;
    });
    if has_changed {
        shared.links.changed();
    }
    Ok(shared.process_id.clone())
}

/// Closes a new link if another process with the peer's key still responds.
async fn check_process(link: &Arc<Link>, shared: &Shared) -> Result<(), Declined> {
    let others = duplicate_process::other_links(link, shared);
    if link.has_peer_hello() || others.is_empty() {
        return Ok(());
    }
    let Err(reason) = duplicate_process::check(link, others).await else {
        return Ok(());
    };
    if reason == CloseReason::duplicate_process()
        && let Some(suppressed) = shared.log_limiter.due_for((link.node, "duplicate"))
    {
        tracing::warn!(
            node = %link.node, address = %link.address, suppressed,
            "a second process has the identity of a running node, so it runs on a copy of its data directory; its link \
             is closed"
        );
    }
    let why = Declined(reason.text.clone());
    close_soon(link, reason);
    Err(why)
}

/// Closes the link if the peer's release is too old. The peer logs the error, which is all that its operator sees there.
fn check_release(link: &Arc<Link>, shared: &Shared, hello: &Hello) -> Result<(), Declined> {
    let mut outdated = shared.outdated.lock();
    outdated.retain(|peer| peer.id != link.node);
    if !Release::is_too_old(&hello.version) {
        return Ok(());
    }
    if outdated.len() == OUTDATED_MAX {
        outdated.pop_front();
    }
    outdated.push_back(Peer {
        id: link.node,
        name: hello.name.clone(),
        version: hello.version.clone(),
        addresses: hello.addresses.clone(),
        cluster: hello.cluster,
    });
    drop(outdated);
    let why = format!(
        "{name} runs release {theirs}, but release {ours} on {own_name} forms a cluster only with {oldest} and later: \
         upgrade {name}",
        name = hello.name,
        theirs = hello.version,
        ours = shared.version,
        own_name = shared.name,
        oldest = Release::OLDEST,
    );
    if let Some(suppressed) = shared.log_limiter.due_for((link.node, "outdated")) {
        tracing::warn!(
            node = %link.node, address = %link.address, why, suppressed,
            "a node's release is too old; its link is closed"
        );
    }
    close_soon(link, CloseReason::failure("refused", why.clone()));
    Err(Declined(why))
}

/// Closes the link if the nodes belong to different clusters, and returns whether they do.
fn reject_other_cluster(
    link: &Arc<Link>,
    ours: Option<orama_proto::ClusterId>,
    theirs: Option<orama_proto::ClusterId>,
    shared: &Arc<Shared>,
) -> bool {
    let (Some(ours), Some(theirs)) = (ours, theirs) else {
        return false;
    };
    if ours == theirs {
        return false;
    }
    if let Some(suppressed) = shared.log_limiter.due_for((link.node, "foreign")) {
        tracing::warn!(
            node = %link.node, address = %link.address, %ours, %theirs, suppressed,
            "a node of another cluster has the same secret; its link is closed"
        );
    }
    if link.is_unexpected.load(Ordering::Relaxed)
        && let Ok(notice) = ControlMessage::ExpectedMember.encode()
    {
        let link = Arc::clone(link);
        tokio::spawn(async move {
            let deadline = Instant::now() + REJECTION_CLOSE_DELAY;
            // A lost notice is repeated with the next dial.
            let _ = link
                .client(Lane::Heartbeat)
                .call(Service::Hello, notice.into(), deadline)
                .await;
        });
    }
    close_soon(link, CloseReason::other_cluster());
    true
}

/// Closes a link after a short delay, so that the peer receives the reason first.
fn close_soon(link: &Arc<Link>, why: CloseReason) {
    link.set_close_reason(why.clone());
    let link = Arc::clone(link);
    tokio::spawn(async move {
        sleep(REJECTION_CLOSE_DELAY).await;
        link.end(why);
    });
}

/// Closes a duplicate link once neither side has a call on it.
async fn retire(link: Arc<Link>) {
    let Ok(bytes) = ControlMessage::Retire.encode() else {
        return;
    };
    let bytes = Bytes::from(bytes);
    loop {
        let deadline = Instant::now() + RETIRE_TIMEOUT;
        let client = link.client(Lane::Heartbeat);
        let response = client.call(Service::Hello, bytes.clone(), deadline).await;
        if response.is_ok_and(|idle| idle[..] == [1]) && link.is_idle() {
            return link.end(CloseReason::surplus());
        }
        sleep(PROBE_INTERVAL).await;
    }
}
