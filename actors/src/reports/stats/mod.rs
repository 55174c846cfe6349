//! The traffic and load of the last hour. Each node keeps its own samples in memory, and a request merges those of all
//! members and workers.

mod handover;
mod process;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::{Callers, Cluster, Declined, Incoming, Lane, Service, rpc};
use orama_proto::api::stats::{
    CanaryTraffic, ClusterStats, FunctionTraffic, NamespaceTraffic, NodeStats, Stats, TrafficPoint,
};
use orama_proto::{FunctionName, Namespace, NodeId, Timestamp};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::AbortHandle;

use crate::instrumentation::metering::Metering;
use crate::instrumentation::metering::canaries::VersionCounts;
pub use crate::instrumentation::metering::canaries::{CanaryId, RequestOutcome, Waiting};
use crate::instrumentation::metering::history::{
    Counts, Excerpt, HISTORY_MINUTES, Selection, minute_of, start_of,
};
use crate::invoke::Invoker;
use process::{Reading, Readings, SAMPLE_INTERVAL};

/// How long a request waits for a node.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Selects the statistics to return.
pub struct StatsQuery {
    /// `None` selects all namespaces.
    pub namespace: Option<Namespace>,
    /// Only this function of the namespace.
    pub function: Option<FunctionName>,
    /// The length of the period, which ends with the current minute. The nodes keep [`HISTORY_MINUTES`].
    pub minutes: u64,
}

/// A node's response to a [`Selection`]. Both are JSON on the wire, so that they can gain fields.
#[derive(Serialize, Deserialize)]
struct Report {
    traffic: Excerpt,
    node: NodeStats,
}

pub struct Statistics {
    cluster: Cluster,
    metering: Metering,
    invoker: Arc<Invoker>,
    cores: f64,
    readings: Mutex<Readings>,
}

impl Statistics {
    pub(crate) fn new(
        cluster: &Cluster,
        metering: &Metering,
        invoker: &Arc<Invoker>,
        cores: f64,
    ) -> Arc<Self> {
        let statistics = Arc::new(Self {
            cluster: cluster.clone(),
            metering: metering.clone(),
            invoker: Arc::clone(invoker),
            cores,
            readings: Mutex::default(),
        });
        if let Some(mesh) = cluster.mesh() {
            let callers = Callers::Members(|this: &Self| this.cluster.topology());
            mesh.serve(Service::Stats, rpc::handler(&statistics, callers, respond));
        }
        statistics
    }

    /// Starts the task that samples the process.
    pub(crate) fn start(self: &Arc<Self>) -> AbortHandle {
        let this = Arc::clone(self);
        let task = tokio::spawn(async move {
            loop {
                let reading = this.reading();
                this.readings.lock().push(reading);
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        });
        task.abort_handle()
    }

    fn reading(&self) -> Reading {
        let (running, _) = self.invoker.admission.load();
        Reading::now(running)
    }

    fn report(&self, selection: &Selection) -> Report {
        let now = self.reading();
        let points = self.readings.lock().points(now, selection.first_minute);
        Report {
            traffic: self.metering.history(selection),
            node: NodeStats {
                name: self.cluster.name().to_owned(),
                cores: self.cores,
                points,
            },
        }
    }

    /// Sends a request to a peer, or calls `local` if the node is this one.
    async fn report_of<T: DeserializeOwned>(
        &self,
        node: NodeId,
        request: &impl Serialize,
        local: impl FnOnce() -> T,
    ) -> Option<T> {
        let is_peer = node != self.cluster.node_id();
        let Some(mesh) = self.cluster.mesh().filter(|_| is_peer) else {
            return Some(local());
        };
        let body = serde_json::to_vec(request).ok()?.into();
        let deadline = Instant::now() + REPORT_TIMEOUT;
        let call = mesh.call(node, Lane::Calls, Service::Stats, body, deadline);
        serde_json::from_slice(&call.await.ok()?).ok()
    }

    /// Counts a request to either version during a canary. `client` is a hash that is the same on every node.
    pub fn count_canary_request(
        &self,
        id: CanaryId,
        is_canary: bool,
        client: u64,
        outcome: RequestOutcome,
        duration: Duration,
    ) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(0);
        self.metering.canaries().update(id, |versions| {
            versions[usize::from(is_canary)].observe(client, outcome, micros);
        });
    }

    /// Counts a request as waiting for either version's response.
    pub fn await_canary_response(&self, id: CanaryId, is_canary: bool, client: u64) -> Waiting {
        self.metering.canaries().wait(id, is_canary, client)
    }

    /// Sums the counts of all nodes for a canary.
    pub async fn canary_traffic(&self, id: &CanaryId) -> CanaryTraffic {
        let report = |node| self.report_of(node, id, move || self.metering.canaries().get(id));
        let (reports, silent) = rpc::gather(&self.cluster.topology(), report).await;
        let [mut stable, mut canary] = <[VersionCounts; 2]>::default();
        for [node_stable, node_canary] in reports {
            stable.merge(node_stable);
            canary.merge(node_canary);
        }
        CanaryTraffic {
            stable: stable.into(),
            canary: canary.into(),
            silent,
        }
    }

    /// The traffic of all nodes, the load of each, and the names of those that did not respond.
    async fn merge_reports(&self, selection: &Selection) -> (Excerpt, Vec<NodeStats>, Vec<String>) {
        let report = |node| self.report_of(node, selection, move || self.report(selection));
        let (reports, silent) = rpc::gather(&self.cluster.topology(), report).await;
        let mut merged = Excerpt::default();
        let mut nodes = Vec::new();
        for report in reports {
            merged.merge(report.traffic);
            nodes.push(report.node);
        }
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        (merged, nodes, silent)
    }

    /// The functions that ran in the cluster in the last hour, by CPU time.
    pub(crate) async fn busiest_functions(&self) -> Vec<(Namespace, FunctionName)> {
        let selection = Selection {
            namespace: None,
            function: None,
            first_minute: minute_of(Timestamp::now()).saturating_sub(HISTORY_MINUTES),
        };
        let (traffic, ..) = self.merge_reports(&selection).await;
        traffic.functions.into_iter().map(|(key, _)| key).collect()
    }

    /// Merges the samples of all nodes.
    pub async fn gather(&self, query: StatsQuery) -> ClusterStats {
        let meta = self.cluster.meta();
        let now = minute_of(Timestamp::now());
        let first = (now + 1).saturating_sub(query.minutes);
        // Skip samples from before the namespace was created: they belong to a deleted namespace with the same name.
        let namespace = query.namespace.as_ref();
        let created = namespace.and_then(|it| crate::metadata::record_start::of(meta, it));
        let created = created.map_or(0, minute_of);
        let selection = &Selection {
            namespace: query.namespace,
            function: query.function,
            first_minute: first.max(created),
        };
        let (mut merged, nodes, silent) = self.merge_reports(selection).await;

        let mut total = Counts::default();
        merged.minutes.values().for_each(|counts| total += *counts);
        let points = (first..=now).map(|minute| TrafficPoint {
            at: start_of(minute),
            traffic: merged.minutes.remove(&minute).unwrap_or_default().into(),
        });
        let functions = merged
            .functions
            .into_iter()
            .filter(|((namespace, name), _)| meta.function(namespace, name, None).is_some())
            .map(|((namespace, name), counts)| FunctionTraffic {
                namespace: namespace.into(),
                function: name.into(),
                traffic: counts.into(),
            });
        let namespaces =
            merged
                .namespaces
                .into_iter()
                .map(|(namespace, counts)| NamespaceTraffic {
                    namespace: namespace.into(),
                    traffic: counts.into(),
                });
        ClusterStats {
            stats: Stats {
                step_seconds: 60,
                total: total.into(),
                points: points.collect(),
                functions: functions.collect(),
                silent,
            },
            namespaces: namespaces.collect(),
            nodes,
        }
    }
}

async fn respond(statistics: Arc<Statistics>, call: Incoming) -> Result<Bytes, Declined> {
    let declined = |error: serde_json::Error| Declined(error.to_string());
    if let Ok(id) = serde_json::from_slice::<CanaryId>(&call.body) {
        let counts = statistics.metering.canaries().get(&id);
        return Ok(serde_json::to_vec(&counts).map_err(declined)?.into());
    }
    if let Ok(part) = serde_json::from_slice(&call.body) {
        statistics.take_over(part);
        return Ok(Bytes::new());
    }
    let report = statistics.report(&serde_json::from_slice(&call.body).map_err(declined)?);
    Ok(serde_json::to_vec(&report).map_err(declined)?.into())
}
