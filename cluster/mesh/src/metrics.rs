//! Metrics of the mesh. The series that calls update are looked up once, at startup.

use std::sync::Arc;
use std::time::Duration;

use orama_proto::metrics::Counters;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntGauge, IntGaugeVec, Opts, Registry,
};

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

#[derive(Clone)]
pub(super) struct Metrics(Arc<Handles>);

struct Handles {
    links: IntGauge,
    reconnects: IntCounter,
    dials: Counters,
    admissions: Counters,
    rejected: IntCounter,
    closed_links: Counters,
    /// Metrics of each lane.
    lanes: [LaneMetrics; 4],
    /// Counters of calls by service and outcome.
    calls: Vec<Vec<IntCounter>>,
    served: Vec<IntCounter>,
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
        let counter = |name: &str, help: &str, labels: &[(&str, &[&str])]| {
            Counters::register(registry, name, help, labels)
        };
        let gauge = |name: &str, help: &str| {
            let family = IntGaugeVec::new(Opts::new(name, help), &["lane"])?;
            registry.register(Box::new(family.clone()))?;
            Ok::<_, prometheus::Error>(family)
        };
        let links = IntGauge::new("orama_mesh_links", "Connected peers.")?;
        registry.register(Box::new(links.clone()))?;
        let rejected = IntCounter::new(
            "orama_mesh_refused_connections_total",
            "Inbound connections that failed at any stage.",
        )?;
        registry.register(Box::new(rejected.clone()))?;
        let reconnects = IntCounter::new(
            "orama_mesh_reconnects_total",
            "Reconnections to peers after a broken link.",
        )?;
        registry.register(Box::new(reconnects.clone()))?;
        let by_lane = Lane::ALL.map(Lane::as_str);
        let by_lane = [("lane", &by_lane[..]), ("direction", &["out", "in"])];
        let by_service: Vec<&str> = Service::ALL.iter().map(|s| s.as_str()).collect();
        let bytes = counter(
            "orama_mesh_bytes_total",
            "Bytes of mesh frames, by lane and direction.",
            &by_lane,
        )?;
        let frames = counter(
            "orama_mesh_frames_total",
            "Mesh frames, by lane and direction.",
            &by_lane,
        )?;
        let queued = gauge("orama_mesh_queued_frames", "Frames queued for sending.")?;
        let handling = gauge("orama_mesh_handling", "Inbound RPCs in flight.")?;
        let round_trips = HistogramVec::new(
            HistogramOpts::new(
                "orama_mesh_round_trip_seconds",
                "Latency of RPCs to peers, including the time in the peer's handler.",
            )
            .buckets(ROUND_TRIPS.to_vec()),
            &["lane"],
        )?;
        registry.register(Box::new(round_trips.clone()))?;
        let calls = counter(
            "orama_mesh_calls_total",
            "RPCs sent to peers, by service and outcome.",
            &[("service", &by_service), ("outcome", &OUTCOMES)],
        )?;
        let served = counter(
            "orama_mesh_served_total",
            "Inbound RPCs accepted, by service.",
            &[("service", &by_service)],
        )?;
        let lanes = Lane::ALL.map(|lane| {
            let name = lane.as_str();
            LaneMetrics {
                bytes_out: bytes.with_label_values(&[name, "out"]),
                bytes_in: bytes.with_label_values(&[name, "in"]),
                frames_out: frames.with_label_values(&[name, "out"]),
                frames_in: frames.with_label_values(&[name, "in"]),
                queued: queued.with_label_values(&[name]),
                handling: handling.with_label_values(&[name]),
                round_trip: round_trips.with_label_values(&[name]),
            }
        });
        Ok(Self(Arc::new(Handles {
            links,
            reconnects,
            dials: counter(
                "orama_mesh_dials_total",
                "Outbound connection attempts, by result.",
                &[("result", &["connected", "failed"])],
            )?,
            admissions: counter(
                "orama_mesh_admissions_total",
                "Cluster secret handshakes, inbound and outbound, by result.",
                &[(
                    "result",
                    &[&["admitted"], &AdmissionError::LABELS[..]].concat(),
                )],
            )?,
            rejected,
            closed_links: counter(
                "orama_mesh_links_ended_total",
                "Closed peer connections, by reason.",
                &[("reason", &CloseReason::REASONS)],
            )?,
            lanes,
            calls: Service::ALL
                .iter()
                .map(|service| {
                    OUTCOMES
                        .iter()
                        .map(|outcome| calls.with_label_values(&[service.as_str(), outcome]))
                        .collect()
                })
                .collect(),
            served: Service::ALL
                .iter()
                .map(|service| served.with_label_values(&[service.as_str()]))
                .collect(),
        })))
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
            Err(CallError::Lost(_)) => 4,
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
