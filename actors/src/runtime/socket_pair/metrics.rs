//! Counts the memory of all socket pairs. The counts are global, so that a pair needs no handle to them.

use std::sync::OnceLock;

use prometheus::{IntCounter, IntGauge, Registry};

static METRICS: OnceLock<Metrics> = OnceLock::new();

orama_proto::metrics! {
    struct Metrics {
        /// Memory of the messages that Workers and Durable Objects have sent to WebSockets, until they are written.
        buffered: IntGauge("orama_websocket_buffered_bytes"),
        /// WebSockets of Workers and Durable Objects that were closed because their peer read too slowly.
        slow_readers: IntCounter("orama_websocket_slow_readers_total"),
    }
}

pub(crate) fn register(registry: &Registry) -> Result<(), prometheus::Error> {
    let metrics = Metrics::register(registry)?;
    // Keep the first runtime's metrics. Only tests create a second runtime.
    METRICS.get_or_init(|| metrics);
    Ok(())
}

pub(super) fn count_slow_reader() {
    if let Some(metrics) = METRICS.get() {
        metrics.slow_readers.inc();
    }
}

pub(super) fn buffered_bytes() -> usize {
    let bytes = METRICS.get().map_or(0, |metrics| metrics.buffered.get());
    usize::try_from(bytes).unwrap_or(0)
}

/// Returns the amount to pass to [`remove_buffered`].
pub(super) fn add_buffered(bytes: usize) -> i64 {
    let Some(metrics) = METRICS.get() else {
        return 0;
    };
    let bytes = i64::try_from(bytes).unwrap_or(0);
    metrics.buffered.add(bytes);
    bytes
}

pub(super) fn remove_buffered(bytes: i64) {
    if let Some(metrics) = METRICS.get() {
        metrics.buffered.sub(bytes);
    }
}
