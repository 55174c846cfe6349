//! Metrics of the mesh. The series that calls update are looked up once, at startup.

use std::sync::Arc;
use std::time::Duration;

use orama_proto::metrics::Counters;
use prometheus::{Histogram, HistogramVec, IntCounter, IntGauge, IntGaugeVec, Registry};

use super::admission::AdmissionError;
use super::link::CloseReason;
use super::{CallError, Lane, Service};

/// From a round trip on loopback to a call that waits for a client's deadline.
const ROUND_TRIPS: [f64; 14] = [
    0.0001, 0.0002, 0.0004, 0.0008, 0.0016, 0.0032, 0.0064, 0.0128, 0.05, 0.2, 0.8, 3.2, 12.8, 51.2,
];

/// How calls end, as label values.
const OUTCOMES: [&str; 7] = [
    "ok",
    "not_sent",
    "busy",
    "declined",
    "lost",
    "deadline",
    "too_large",
];

const DIRECTION: (&str, &[&str]) = ("direction", &["out", "in"]);

#[derive(Clone)]
pub(super) struct Metrics(Arc<Handles>);

orama_proto::metrics! {
    struct Handles {
        /// Connected peers.
        links: IntGauge("orama_mesh_links"),
        /// Reconnections to peers after a broken link.
        reconnects: IntCounter("orama_mesh_reconnects_total"),
        /// Outbound connection attempts, by result.
        dials: Counters("orama_mesh_dials_total", &[("result", &["connected", "failed"])]),
        /// Cluster secret handshakes, inbound and outbound, by result.
        admissions: Counters(
            "orama_mesh_admissions_total",
            &[("result", &[&["admitted"], &AdmissionError::LABELS[..]].concat())],
        ),
        /// Inbound connections that failed at any stage.
        rejected: IntCounter("orama_mesh_refused_connections_total"),
        /// Closed peer connections, by reason.
        closed_links: Counters("orama_mesh_links_ended_total", &[("reason", &CloseReason::REASONS)]),
        /// Bytes of mesh frames, by lane and direction.
        _bytes: Counters("orama_mesh_bytes_total", &[("lane", &Lane::ALL.map(Lane::as_str)), DIRECTION]),
        /// Mesh frames, by lane and direction.
        _frames: Counters("orama_mesh_frames_total", &[("lane", &Lane::ALL.map(Lane::as_str)), DIRECTION]),
        /// Frames queued for sending.
        _queued: IntGaugeVec("orama_mesh_queued_frames", &["lane"]),
        /// Inbound RPCs in flight.
        _handling: IntGaugeVec("orama_mesh_handling", &["lane"]),
        /// Latency of RPCs to peers, including the time in the peer's handler.
        _round_trips: HistogramVec("orama_mesh_round_trip_seconds", &ROUND_TRIPS, &["lane"]),
        /// RPCs sent to peers, by service and outcome.
        _calls: Counters(
            "orama_mesh_calls_total",
            &[("service", &Service::ALL.map(Service::as_str)), ("outcome", &OUTCOMES)],
        ),
        /// Inbound RPCs accepted, by service.
        _served: Counters("orama_mesh_served_total", &[("service", &Service::ALL.map(Service::as_str))]),
        lanes: [LaneMetrics; 4] = Lane::ALL.map(Lane::as_str).map(|lane| LaneMetrics {
            bytes_out: _bytes.with_label_values(&[lane, "out"]),
            bytes_in: _bytes.with_label_values(&[lane, "in"]),
            frames_out: _frames.with_label_values(&[lane, "out"]),
            frames_in: _frames.with_label_values(&[lane, "in"]),
            queued: _queued.with_label_values(&[lane]),
            handling: _handling.with_label_values(&[lane]),
            round_trip: _round_trips.with_label_values(&[lane]),
        }),
        /// Counters of calls by service and outcome.
        calls: [[IntCounter; OUTCOMES.len()]; Service::ALL.len()] =
            Service::ALL.map(|service| OUTCOMES.map(|outcome| _calls.with_label_values(&[service.as_str(), outcome]))),
        served: [IntCounter; Service::ALL.len()] =
            Service::ALL.map(|service| _served.with_label_values(&[service.as_str()])),
    }
}

/// Metrics of one lane, summed over all peers.
#[derive(Clone)]
pub(super) struct LaneMetrics {
    pub(super) bytes_out: IntCounter,
    pub(super) bytes_in: IntCounter,
    pub(super) frames_out: IntCounter,
    pub(super) frames_in: IntCounter,
    pub(super) queued: IntGauge,
    pub(super) handling: IntGauge,
    round_trip: Histogram,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        Ok(Self(Arc::new(Handles::register(registry)?)))
    }

    pub(super) fn lane(&self, lane: Lane) -> &LaneMetrics {
        &self.0.lanes[lane as usize]
    }
    pub(super) fn links(&self, count: usize) {
        self.0.links.set(i64::try_from(count).unwrap_or(i64::MAX));
    }
    pub(super) fn reconnect(&self) {
        self.0.reconnects.inc();
    }
    pub(super) fn dial(&self, result: &str) {
        self.0.dials.with_label_values(&[result]).inc();
    }
    pub(super) fn rejected(&self) {
        self.0.rejected.inc();
    }

    pub(super) fn admission(&self, result: &str) {
        self.0.admissions.with_label_values(&[result]).inc();
    }
    pub(super) fn ended(&self, reason: &str) {
        self.0.closed_links.with_label_values(&[reason]).inc();
    }
    pub(super) fn served(&self, service: Service) {
        self.0.served[service as usize - 1].inc();
    }
    pub(super) fn call<T>(
        &self,
        lane: Lane,
        service: Service,
        result: &Result<T, CallError>,
        took: Duration,
    ) {
        let outcome = match result {
            Ok(_) => 0,
            Err(CallError::NotSent(_)) => 1,
            Err(CallError::Busy(_)) => 2,
            Err(CallError::Declined { .. }) => 3,
            Err(CallError::Lost(_) | CallError::Undecodable(_)) => 4,
            Err(CallError::Deadline(_)) => 5,
            Err(CallError::TooLarge { .. }) => 6,
        };
        self.0.calls[service as usize - 1][outcome].inc();
        if result.is_ok() {
            self.lane(lane).round_trip.observe(took.as_secs_f64());
        }
    }
    /// For tests.
    #[cfg(test)]
    pub(super) fn admissions(&self, result: &str) -> u64 {
        self.0.admissions.with_label_values(&[result]).get()
    }
    #[cfg(test)]
    pub(super) fn closed_links(&self, reason: &str) -> u64 {
        self.0.closed_links.with_label_values(&[reason]).get()
    }
}
