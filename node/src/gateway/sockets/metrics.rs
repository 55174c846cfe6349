//! Metrics of the limits on WebSockets.

use orama_actors::tenant_limit::{Full, Permit};
use orama_proto::metrics::Counters;
use prometheus::IntGauge;

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Open WebSocket connections.
        pub(super) open: IntGauge("orama_websockets_open"),
        /// WebSockets rejected by the connection limit of their namespace or of the node.
        pub(super) rejected: Counters("orama_websockets_refused_total", &[("limit", &Full::LABELS)]),
        /// Function instances that are dedicated to one WebSocket.
        pub(super) instances: IntGauge("orama_websocket_instances"),
        /// WebSockets rejected by the limit on dedicated function instances.
        pub(super) instances_rejected: Counters("orama_websocket_instances_refused_total", &[("limit", &Full::LABELS)]),
    }
}

/// Permission for an instance that is dedicated to one client, until dropped.
pub(crate) struct InstancePermit {
    pub(super) _permit: Permit,
    pub(super) gauge: IntGauge,
}

impl Drop for InstancePermit {
    fn drop(&mut self) {
        self.gauge.dec();
    }
}
