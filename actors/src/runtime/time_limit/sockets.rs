//! The limits of a guest that keeps running for a WebSocket that it has accepted.

use std::sync::Arc;
use std::time::Duration;

use orama_proto::function::FunctionVersion;
use prometheus::{IntCounter, IntGauge};

use super::LongRequests;
use crate::budget::Reservation;
use crate::runtime::{Call, CloseFrame, Connections, HttpExchange};

/// Sockets close this long before the node's limit, so that the guest can still handle the Close and succeed.
const CLOSE_MARGIN: Duration = Duration::from_secs(2);

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Invocations that keep their instance for a WebSocket that they have accepted.
        open: IntGauge("orama_invocations_with_websocket"),
        /// WebSockets closed with 1013 because their namespace or the node had too many waiting instances.
        rejected: IntCounter("orama_invocations_with_websocket_rejected_total"),
    }
}

/// Closes the accepted sockets of an upgrade when its guest may not keep them. The guest then has its timeout to end.
pub(super) struct SocketWatch {
    rules: Arc<LongRequests>,
    function: Arc<FunctionVersion>,
    http: Arc<HttpExchange>,
    /// It differs from the guest's version if the client has asked for an older one.
    current_at_start: Option<u64>,
    connections: Arc<Connections>,
    memory: Option<Arc<Reservation>>,
    is_admitted: bool,
}

impl SocketWatch {
    /// `None` unless the request is an upgrade.
    pub(super) fn of(rules: &Arc<LongRequests>, call: &Call) -> Option<Box<Self>> {
        let http = call
            .http_request
            .as_ref()
            .filter(|http| http.is_upgrade())?;
        let function = &call.function;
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
            connections: call.connections.clone()?,
            memory: call.memory.clone(),
            is_admitted: false,
        }))
    }

    /// Counts the guest as soon as it serves a socket.
    pub(super) fn admit(&mut self) {
        if self.is_admitted || !self.http.serves_socket() {
            return;
        }
        match self
            .connections
            .admit(&self.function.namespace, self.memory.as_deref())
        {
            Ok(permit) => {
                self.is_admitted = true;
                self.http.begin_connection(permit);
                self.rules.sockets.open.inc();
            }
            Err(limit) => {
                self.rules.sockets.rejected.inc();
                self.http
                    .close_accepted(&CloseFrame::new(CloseFrame::TRY_LATER, limit.to_string()));
            }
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
        if self.is_admitted {
            self.rules.sockets.open.dec();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use futures::FutureExt;
    use orama_proto::Namespace;
    use orama_proto::function::FunctionSpec;
    use prometheus::Registry;

    use super::*;
    use crate::runtime::tests::version;
    use crate::runtime::{SocketMessage, socket_pair};

    const HOUR: Duration = Duration::from_secs(3600);

    /// Rules under which the current version is in `current`, where 0 stands for none.
    fn rules(current: &Arc<AtomicU64>) -> Arc<LongRequests> {
        let current = Arc::clone(current);
        let current_version =
            move |_: &FunctionVersion| Some(current.load(Relaxed)).filter(|version| *version > 0);
        LongRequests::new(HOUR, current_version, &Registry::new()).unwrap()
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
        let mut call = crate::runtime::snapshot::anonymous_call(&function.name).unwrap();
        call.function = Arc::new(function);
        call.http_request = Some(Arc::clone(http));
        call.client = Some(Arc::clone(http));
        call.connections = Connections::register(1, &Registry::new()).ok();
        let mut watch = SocketWatch::of(rules, &call).unwrap();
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
