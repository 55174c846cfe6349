//! The limits of a guest that keeps running for a WebSocket that it has accepted.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use orama_proto::Namespace;
use orama_proto::function::FunctionVersion;
use parking_lot::Mutex;
use prometheus::{IntCounter, IntGauge, Registry};

use super::LongRequests;
use crate::runtime::{CloseFrame, HttpExchange};

/// Sockets close this long before the node's limit, so that the guest can still handle the Close and succeed.
const CLOSE_MARGIN: Duration = Duration::from_secs(2);

orama_proto::metrics! {
    struct Metrics {
        /// Invocations that hold a concurrency slot for a WebSocket that they have accepted.
        open: IntGauge("orama_invocations_with_websocket"),
        /// WebSockets closed with 1013 because such invocations held half of the slots of their namespace or the node.
        rejected: IntCounter("orama_invocations_with_websocket_rejected_total"),
    }
}

/// How many concurrency slots may be held for sockets.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SocketLimits {
    pub(crate) node: usize,
    pub(crate) namespace: usize,
}

/// Counts the concurrency slots that are held for sockets.
pub(super) struct SocketSlots {
    limits: SocketLimits,
    counts: Mutex<HashMap<Namespace, usize>>,
    metrics: Metrics,
}

impl SocketSlots {
    pub(super) fn register(limits: SocketLimits, registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            limits,
            counts: Mutex::default(),
            metrics: Metrics::register(registry)?,
        })
    }

    fn take(&self, namespace: &Namespace) -> bool {
        let mut counts = self.counts.lock();
        let own = counts.get(namespace).copied().unwrap_or(0);
        if own >= self.limits.namespace || counts.values().sum::<usize>() >= self.limits.node {
            self.metrics.rejected.inc();
            return false;
        }
        counts.insert(namespace.clone(), own + 1);
        self.metrics.open.inc();
        true
    }

    fn release(&self, namespace: &Namespace) {
        let mut counts = self.counts.lock();
        if let Some(count) = counts.get_mut(namespace) {
            *count -= 1;
            if *count == 0 {
                counts.remove(namespace);
            }
        }
        self.metrics.open.dec();
    }
}

/// Closes the accepted sockets of an upgrade when its guest may not keep them. The guest then has its timeout to end.
pub(super) struct SocketWatch {
    rules: Arc<LongRequests>,
    function: Arc<FunctionVersion>,
    http: Arc<HttpExchange>,
    /// It differs from the guest's version if the client has asked for an older one.
    current_at_start: Option<u64>,
    has_slot: bool,
}

impl SocketWatch {
    /// `None` unless the request is an upgrade.
    pub(super) fn of(
        rules: &Arc<LongRequests>,
        function: &Arc<FunctionVersion>,
        http: Option<&Arc<HttpExchange>>,
    ) -> Option<Box<Self>> {
        let http = http.filter(|http| http.is_upgrade())?;
        let current_at_start = if http.follows_deploys() {
            Some(function.version)
        } else {
            (rules.current_version)(function)
        };
        Some(Box::new(Self {
            rules: Arc::clone(rules),
            function: Arc::clone(function),
            http: Arc::clone(http),
            current_at_start,
            has_slot: false,
        }))
    }

    /// Counts the guest as soon as it serves a socket.
    pub(super) fn admit(&mut self) {
        if self.has_slot || !self.http.serves_socket() {
            return;
        }
        self.has_slot = self.rules.socket_slots.take(&self.function.namespace);
        if !self.has_slot {
            let reason = "too many invocations hold a WebSocket; try again";
            let frame = CloseFrame::new(CloseFrame::TRY_LATER, reason);
            self.http.close_accepted(&frame);
        }
    }

    /// `remaining` is the time until the node's limit.
    pub(super) fn check(&self, remaining: Duration) {
        if !self.http.serves_socket() {
            return;
        }
        let current = (self.rules.current_version)(&self.function);
        let (code, reason) = if current.is_none() {
            (CloseFrame::POLICY, "the function is no longer available")
        } else if current != self.current_at_start && current != Some(self.function.version) {
            (CloseFrame::RESTART, "the function has a new version")
        } else if self.rules.is_draining() {
            (CloseFrame::RESTART, "the node is shutting down")
        } else if remaining <= CLOSE_MARGIN {
            (
                CloseFrame::RESTART,
                "the request has reached its time limit",
            )
        } else {
            return;
        };
        self.http.close_accepted(&CloseFrame::new(code, reason));
    }

    /// Whether the guest has received a message since the last call.
    pub(super) fn take_new_message(&self) -> bool {
        self.http.take_new_message()
    }
}

impl Drop for SocketWatch {
    fn drop(&mut self) {
        if self.has_slot {
            self.rules.socket_slots.release(&self.function.namespace);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use futures::FutureExt;
    use orama_proto::function::FunctionSpec;

    use super::*;
    use crate::runtime::tests::version;
    use crate::runtime::{SocketMessage, socket_pair};

    const HOUR: Duration = Duration::from_secs(3600);

    /// Rules under which the current version is in `current`, where 0 stands for none.
    fn rules(current: &Arc<AtomicU64>) -> Arc<LongRequests> {
        let current = Arc::clone(current);
        let limits = SocketLimits {
            node: 3,
            namespace: 2,
        };
        let current_version =
            move |_: &FunctionVersion| Some(current.load(Relaxed)).filter(|version| *version > 0);
        LongRequests::new(HOUR, limits, current_version, &Registry::new()).unwrap()
    }

    /// The watch of version 2, which serves a socket, and a function that reads the client's close code.
    fn serve(
        rules: &Arc<LongRequests>,
        namespace: &str,
    ) -> (Box<SocketWatch>, impl FnMut() -> Option<u16> + use<>) {
        serve_exchange(rules, namespace, &HttpExchange::upgrade(None))
    }

    fn serve_exchange(
        rules: &Arc<LongRequests>,
        namespace: &str,
        http: &Arc<HttpExchange>,
    ) -> (Box<SocketWatch>, impl FnMut() -> Option<u16> + use<>) {
        let mut function = version(FunctionSpec::default());
        function.namespace = Namespace::parse(namespace).unwrap();
        function.version = 2;
        let mut watch = SocketWatch::of(rules, &Arc::new(function), Some(http)).unwrap();
        let (client, server) = socket_pair("shop");
        let accepted = http.accept_socket(&server.sender);
        http.switch_protocols(Vec::new(), client);
        watch.admit();
        let mut client = http.take_socket().unwrap();
        let close_code = move || {
            let _kept = &accepted;
            match client.receiver.receive().now_or_never()? {
                SocketMessage::Close(frame) => Some(frame.code),
                _ => None,
            }
        };
        (watch, close_code)
    }

    #[test]
    fn a_deploy_before_the_guest_starts_closes_a_socket() {
        for (current, code) in [(2, None), (3, Some(1012))] {
            let http = HttpExchange::upgrade(None);
            http.follow_deploys();
            let rules = rules(&Arc::new(AtomicU64::new(current)));
            let (watch, mut close_code) = serve_exchange(&rules, "shop", &http);
            watch.check(HOUR);
            assert_eq!(close_code(), code);
        }
    }

    #[test]
    fn a_drain_closes_a_socket() {
        let rules = rules(&Arc::new(AtomicU64::new(2)));
        let (watch, mut close_code) = serve(&rules, "shop");
        rules.begin_drain();
        watch.check(HOUR);
        assert_eq!(close_code(), Some(1012));
    }

    #[test]
    fn sockets_get_only_a_part_of_the_slots() {
        let rules = rules(&Arc::new(AtomicU64::new(2)));
        let mut served = ["shop", "shop", "shop", "blog", "blog"].map(|name| serve(&rules, name));
        let codes = served.each_mut().map(|(_, close_code)| close_code());
        assert_eq!(codes, [None, None, Some(1013), None, Some(1013)]);
        drop(served);
        assert!(rules.socket_slots.counts.lock().is_empty());
        assert_eq!(rules.socket_slots.metrics.open.get(), 0);
    }

    #[test]
    fn a_deploy_a_removal_or_the_time_limit_closes_a_socket() {
        for (at_start, later, remaining, code) in [
            (2, 2, HOUR, None),
            (2, 3, HOUR, Some(1012)),
            // The client has asked for an older version.
            (3, 3, HOUR, None),
            (2, 0, HOUR, Some(1008)),
            (2, 2, CLOSE_MARGIN, Some(1012)),
        ] {
            let current = Arc::new(AtomicU64::new(at_start));
            let (watch, mut close_code) = serve(&rules(&current), "shop");
            current.store(later, Relaxed);
            watch.check(remaining);
            assert_eq!(close_code(), code, "{at_start} {later}");
        }
    }
}
