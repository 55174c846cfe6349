//! Reconnects to a peer after every disconnect, with backoff.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use libp2p::Multiaddr;
use orama_proto::NodeId;
use orama_proto::backoff::Backoff;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::{sleep, sleep_until};

use super::shared::Shared;
use super::transport::{Command, Dialled};
use super::{DialError, addresses};

/// The initial and maximum backoff.
const REDIAL_DELAY_MIN: Duration = Duration::from_millis(100);
const REDIAL_DELAY_MAX: Duration = Duration::from_secs(3);
/// A link must last this long to reset the backoff.
const STABLE_LINK_AGE: Duration = Duration::from_secs(5);
/// When two nodes lose their link, the one with the greater id waits this much longer, so that they
/// do not dial each other at the same moment.
const TIE_BREAK_DELAY: Duration = Duration::from_millis(150);
/// The next address of a node is tried too when the previous one is silent for this long.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(300);
/// Addresses tried at most, in one round.
const ADDRESSES_MAX: usize = 32;
/// The interval between log lines about an unreachable node.
const UNREACHABLE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Keeps one node connected. Dropping it stops redialling, but does not close the link.
pub(super) struct Redialler {
    addresses: watch::Sender<Vec<Multiaddr>>,
    learned: AdvertisedAddresses,
    task: AbortHandle,
}

/// The addresses from the node's last hello.
type AdvertisedAddresses = Arc<Mutex<Vec<Multiaddr>>>;

impl Redialler {
    pub(super) fn start(shared: Arc<Shared>, node: NodeId, addresses: Vec<Multiaddr>) -> Self {
        let (sender, addresses) = watch::channel(addresses);
        let learned = AdvertisedAddresses::default();
        let advertised = Arc::clone(&learned);
        let task = tokio::spawn(async move {
            let task = Task {
                shared: &shared,
                node,
                addresses,
                learned: advertised,
                delay: Duration::ZERO,
                backoff: Backoff::new(REDIAL_DELAY_MIN, REDIAL_DELAY_MAX),
                logged_at: None,
            };
            tokio::select! {
                () = shared.closed() => {}
                () = task.run() => {}
            }
        });
        Self {
            addresses: sender,
            learned,
            task: task.abort_handle(),
        }
    }

    /// Remembers the addresses that the node reported, which are tried too.
    pub(super) fn learn(&self, addresses: &[String]) {
        let parsed = addresses
            .iter()
            .filter_map(|text| addresses::parse(text).ok());
        *self.learned.lock() = parsed.collect();
    }

    pub(super) fn update(&self, addresses: Vec<Multiaddr>) {
        self.addresses.send_if_modified(|configured| {
            let has_changed = *configured != addresses;
            *configured = addresses;
            has_changed
        });
    }
}

impl Drop for Redialler {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The task of a [`Redialler`].
struct Task<'a> {
    shared: &'a Shared,
    node: NodeId,
    addresses: watch::Receiver<Vec<Multiaddr>>,
    learned: AdvertisedAddresses,
    /// The wait before the next dial. It is zero until a dial has failed.
    delay: Duration,
    backoff: Backoff,
    logged_at: Option<Instant>,
}

impl Task<'_> {
    async fn run(mut self) {
        let mut was_connected = false;
        loop {
            if self.shared.links.is_linked(self.node) {
                if std::mem::replace(&mut was_connected, true) {
                    self.shared.metrics.reconnect();
                }
                self.logged_at = None;
                let connected_at = Instant::now();
                self.until_unlinked().await;
                if connected_at.elapsed() >= STABLE_LINK_AGE {
                    self.reset_delay();
                }
            }
            if !self.pause().await {
                continue;
            }
            let targets = self.targets().await;
            let shared = self.shared;
            let node = self.node;
            let result = tokio::select! {
                result = try_all(shared, node, targets) => result,
                () = until_linked(shared, node) => Ok(()),
            };
            if let Err(why) = result {
                self.delay = self.backoff.next_delay();
                self.log_failure(&why);
            }
        }
    }

    fn reset_delay(&mut self) {
        self.delay = Duration::ZERO;
        self.backoff = Backoff::new(REDIAL_DELAY_MIN, REDIAL_DELAY_MAX);
    }

    async fn until_unlinked(&self) {
        let mut changes = self.shared.links.changes();
        while self.shared.links.is_linked(self.node) {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits for the backoff. Returns false if the node connects meanwhile.
    async fn pause(&mut self) -> bool {
        let mut wait = self.delay;
        if self.shared.id > self.node {
            wait += TIE_BREAK_DELAY;
        }
        let wait = wait.mul_f64(jitter());
        let shared = self.shared;
        tokio::select! {
            () = sleep(wait) => true,
            () = until_linked(shared, self.node) => false,
            changed = self.addresses.changed() => {
                self.reset_delay();
                // An error means that the redialler was dropped and this task is being aborted.
                changed.is_ok()
            }
        }
    }

    /// The addresses to try.
    async fn targets(&mut self) -> Vec<Multiaddr> {
        let configured = self.addresses.borrow_and_update().clone();
        let learned = self.learned.lock().clone();
        let mut seen = HashSet::new();
        let mut targets = Vec::new();
        for address in configured.iter().chain(&learned) {
            match addresses::resolve(address).await {
                Ok(found) => targets.extend(found.into_iter().filter(|a| seen.insert(a.clone()))),
                Err(why) => tracing::debug!(node = %self.node, why, "cannot resolve an address"),
            }
        }
        targets.truncate(ADDRESSES_MAX);
        targets
    }

    fn log_failure(&mut self, why: &str) {
        let node = self.node;
        let is_due = |at: Instant| at.elapsed() >= UNREACHABLE_LOG_INTERVAL;
        if self.logged_at.is_none_or(is_due) {
            self.logged_at = Some(Instant::now());
            tracing::info!(%node, why, "a node cannot be reached; retrying");
        } else {
            tracing::debug!(%node, why, delay = ?self.delay, "a node cannot be reached");
        }
    }
}

async fn until_linked(shared: &Shared, node: NodeId) {
    let mut changes = shared.links.changes();
    while !shared.links.is_linked(node) {
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// A random factor between 0.75 and 1.25, or 1 if the random source fails.
fn jitter() -> f64 {
    let random = getrandom::u32().unwrap_or(u32::MAX / 2);
    0.75 + 0.5 * f64::from(random) / f64::from(u32::MAX)
}

/// Dials the addresses with staggered starts, until one connects.
async fn try_all(shared: &Shared, node: NodeId, targets: Vec<Multiaddr>) -> Result<(), String> {
    let mut rest = targets.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut last_error = "no address is known".to_owned();
    loop {
        match rest.next() {
            Some(address) => attempts.push(try_one(shared, node, address)),
            None if attempts.is_empty() => return Err(last_error),
            None => {}
        }
        let stagger = tokio::time::Instant::now() + NEXT_ADDRESS_DELAY;
        tokio::select! {
            Some(result) = attempts.next() => match result {
                Ok(()) => return Ok(()),
                Err(why) => last_error = why,
            },
            () = sleep_until(stagger), if rest.len() > 0 => {}
        }
    }
}

async fn try_one(shared: &Shared, node: NodeId, address: Multiaddr) -> Result<(), String> {
    let at = address.to_string();
    let problem = |why: String| format!("{at}: {why}");
    match dial(shared, address, Some(node)).await.map_err(problem)? {
        Dialled::Link(link) if link.node == node => {
            link.established().await.map_err(|end| problem(end.text))
        }
        Dialled::Link(link) => Err(problem(format!(
            "the address belongs to node {}",
            link.node
        ))),
        Dialled::Linked(other) if other == node => Ok(()),
        Dialled::Linked(other) => Err(problem(format!("the address belongs to node {other}"))),
        Dialled::Itself => Err(problem("the address belongs to this node".into())),
    }
}

/// Connects to an address. Bounded by the transport's own timeout.
pub(super) async fn dial(
    shared: &Shared,
    address: Multiaddr,
    expected: Option<NodeId>,
) -> Result<Dialled, String> {
    let (response, dialled) = oneshot::channel();
    let command = Command::Dial {
        address,
        expected,
        response,
    };
    let shut_down = || "the mesh is shut down".to_owned();
    let sent = shared.commands.send(command).await;
    sent.map_err(|_| shut_down())?;
    dialled.await.map_err(|_| shut_down())?
}

/// Connects to an address, and returns the peer's id after the handshake.
pub(super) async fn find(shared: &Shared, address: Multiaddr) -> Result<NodeId, DialError> {
    let dialled = dial(shared, address, None).await;
    match dialled.map_err(DialError::Failed)? {
        Dialled::Link(link) => {
            link.established().await?;
            Ok(link.node)
        }
        Dialled::Linked(node) => Ok(node),
        Dialled::Itself => Err(DialError::OwnAddress),
    }
}
