//! Counts the requests that this node's gateway has sent to each version during a canary.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use hashlink::LinkedHashMap;
use orama_proto::api::stats::{CLIENTS_MAX, Traffic, VersionTraffic};
use orama_proto::{FunctionName, Namespace, Timestamp};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::history::Counts;

/// Beyond this number, the canary that has gone longest without a request loses its counts.
const CANARIES_MAX: usize = 256;
/// A request without a response for this long counts as given up while it waits. The gateway cannot see its client
/// disconnect if the function does not read the body.
const OVERDUE_AFTER: Duration = Duration::from_secs(5);
/// A slow version gets this multiple of its 95th percentile instead.
const OVERDUE_FACTOR: f64 = 4.0;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CanaryId {
    pub namespace: Namespace,
    pub function: FunctionName,
    pub started_at: Timestamp,
}

/// How a request ended for its client.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RequestOutcome {
    /// Whether it got a 5xx status or an aborted body, or its client left before the response.
    pub has_failed: bool,
    /// Whether the client disconnected while the function kept it waiting.
    pub is_abandoned: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct VersionCounts {
    counts: Counts,
    /// Whether each client got an error. The lowest hashes are kept, so that all nodes sample the same clients.
    clients: BTreeMap<u64, bool>,
    abandoned: u64,
    /// The `clients` that abandoned a request.
    abandoning_clients: BTreeSet<u64>,
}

impl VersionCounts {
    pub(crate) fn observe(&mut self, client: u64, outcome: RequestOutcome, micros: u64) {
        self.counts.observe(outcome.has_failed, micros);
        self.abandoned += u64::from(outcome.is_abandoned);
        self.add_client(client, outcome);
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.counts += other.counts;
        self.abandoned += other.abandoned;
        for (client, has_failed) in other.clients {
            let outcome = RequestOutcome {
                has_failed,
                is_abandoned: other.abandoning_clients.contains(&client),
            };
            self.add_client(client, outcome);
        }
    }

    fn add_client(&mut self, client: u64, outcome: RequestOutcome) {
        *self.clients.entry(client).or_default() |= outcome.has_failed;
        if outcome.is_abandoned {
            self.abandoning_clients.insert(client);
        }
        if self.clients.len() > CLIENTS_MAX
            && let Some((dropped, _)) = self.clients.pop_last()
        {
            self.abandoning_clients.remove(&dropped);
        }
    }
}

impl From<VersionCounts> for VersionTraffic {
    fn from(version: VersionCounts) -> Self {
        let traffic = Traffic::from(version.counts);
        Self {
            requests: traffic.invocations,
            errors: traffic.errors,
            clients: version.clients.len() as u64,
            failed_clients: version.clients.into_values().map(u64::from).sum(),
            abandoned: version.abandoned,
            abandoning_clients: version.abandoning_clients.len() as u64,
            p95_ms: traffic.p95_ms,
        }
    }
}

struct WaitingRequest {
    id: CanaryId,
    is_canary: bool,
    client: u64,
    since: Instant,
}

/// It has at most one entry for each connection.
type WaitingRequests = Arc<Mutex<HashMap<u64, WaitingRequest>>>;

/// A request counts as waiting for its response until this is dropped.
pub struct Waiting {
    requests: WaitingRequests,
    number: u64,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.requests.lock().remove(&self.number);
    }
}

#[derive(Default)]
pub(crate) struct Canaries {
    /// For each canary, the counts of the stable version and then its own.
    ended: Mutex<LinkedHashMap<CanaryId, [VersionCounts; 2]>>,
    waiting: WaitingRequests,
    last_number: AtomicU64,
}

impl Canaries {
    pub(crate) fn update(&self, id: CanaryId, change: impl FnOnce(&mut [VersionCounts; 2])) {
        let mut canaries = self.ended.lock();
        // This also moves an existing entry to the back.
        change(canaries.entry(id).or_insert_with(Default::default));
        if canaries.len() > CANARIES_MAX {
            canaries.pop_front();
        }
    }

    pub(crate) fn wait(&self, id: CanaryId, is_canary: bool, client: u64) -> Waiting {
        let number = self.last_number.fetch_add(1, Ordering::Relaxed);
        let since = Instant::now();
        let request = WaitingRequest {
            id,
            is_canary,
            client,
            since,
        };
        self.waiting.lock().insert(number, request);
        let requests = Arc::clone(&self.waiting);
        Waiting { requests, number }
    }

    /// The counts of the requests that have ended. Overdue ones count only as abandoned.
    pub(crate) fn get(&self, id: &CanaryId) -> [VersionCounts; 2] {
        let mut versions = self.ended.lock().get(id).cloned().unwrap_or_default();
        let outcome = RequestOutcome {
            has_failed: false,
            is_abandoned: true,
        };
        let patience = versions.each_ref().map(|version| {
            let usual_ms = Traffic::from(version.counts).p95_ms.unwrap_or_default();
            OVERDUE_AFTER.max(Duration::from_millis((OVERDUE_FACTOR * usual_ms) as u64))
        });
        for request in self.waiting.lock().values() {
            let at = usize::from(request.is_canary);
            if request.id == *id && request.since.elapsed() >= patience[at] {
                versions[at].abandoned += 1;
                versions[at].add_client(request.client, outcome);
            }
        }
        versions
    }

    pub(crate) fn take(&self) -> LinkedHashMap<CanaryId, [VersionCounts; 2]> {
        std::mem::take(&mut self.ended.lock())
    }

    pub(super) fn len(&self) -> usize {
        self.ended.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;

    use super::*;

    #[test]
    fn idle_canaries_are_evicted_first() {
        let id = |number| CanaryId {
            namespace: Namespace::parse("shop").unwrap(),
            function: FunctionName::parse("f").unwrap(),
            started_at: Timestamp(number),
        };
        let canaries = Canaries::default();
        for number in (1..=1_000).flat_map(|number| [0, number]) {
            canaries.update(id(number), |[_, canary]| {
                canary.observe(7, RequestOutcome::default(), 1);
            });
        }
        let requests = |number| {
            canaries
                .get(&id(number))
                .map(|it| VersionTraffic::from(it).requests)
        };
        assert_eq!(canaries.len(), CANARIES_MAX);
        assert_eq!([0, 1, 1_000].map(requests), [[0, 1_000], [0, 0], [0, 1]]);
    }

    #[test]
    fn an_overdue_request_counts_as_abandoned_unless_its_version_is_slow() {
        let id = CanaryId {
            namespace: Namespace::parse("shop").unwrap(),
            function: FunctionName::parse("f").unwrap(),
            started_at: Timestamp(1),
        };
        let canaries = Canaries::default();
        let counts = || {
            let [_, canary] = canaries.get(&id).map(VersionTraffic::from);
            (canary.requests, canary.abandoned)
        };
        let wait = || {
            let waiting = canaries.wait(id.clone(), true, 7);
            for request in canaries.waiting.lock().values_mut() {
                request.since -= OVERDUE_AFTER;
            }
            waiting
        };
        let waiting = wait();
        assert_eq!(counts(), (0, 1));
        drop(waiting);
        assert_eq!(counts(), (0, 0));
        canaries.update(id.clone(), |[_, canary]| {
            canary.observe(7, RequestOutcome::default(), 60_000_000);
        });
        let _waiting = wait();
        assert_eq!(counts(), (1, 0));
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(8))]
        #[test]
        fn merged_counts_do_not_depend_on_which_node_got_a_request(
            requests in vec((0..2_usize, 0..10_000_u64, proptest::bool::ANY), 0..20_000),
        ) {
            let mut nodes = <[VersionCounts; 2]>::default();
            let mut errors = 0;
            let mut clients = BTreeMap::<u64, bool>::new();
            for &(node, client, has_failed) in &requests {
                let outcome = RequestOutcome { has_failed, is_abandoned: has_failed };
                nodes[node].observe(client, outcome, 1);
                errors += u64::from(has_failed);
                *clients.entry(client).or_default() |= has_failed;
            }
            let [mut merged, other] = nodes;
            merged.merge(other);
            let traffic = VersionTraffic::from(merged);
            assert_eq!((traffic.requests, traffic.errors), (requests.len() as u64, errors));
            assert_eq!(traffic.clients, clients.len().min(CLIENTS_MAX) as u64);
            let failed: u64 = clients.into_values().take(CLIENTS_MAX).map(u64::from).sum();
            assert_eq!(traffic.failed_clients, failed);
            assert_eq!((traffic.abandoned, traffic.abandoning_clients), (errors, failed));
        }
    }
}
