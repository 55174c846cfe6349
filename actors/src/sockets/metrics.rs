//! Metrics of WebSocket clients.

use prometheus::{IntCounter, IntGauge};

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// WebSocket clients on this node that functions can reach, or that have presence on a topic.
        pub(super) clients: IntGauge("orama_socket_clients"),
        /// Topic subscriptions that functions created for WebSocket clients on this node.
        pub(super) bridged: IntGauge("orama_socket_topics"),
        /// WebSocket frames from functions that were rejected because the client read too slowly.
        pub(super) rejected: IntCounter("orama_socket_sends_refused_total"),
    }
}
