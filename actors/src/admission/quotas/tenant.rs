//! The state of one limited namespace: its token buckets, and its running invocations on every node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::quotas::{Limit, NamespaceLimits, Quota};
use orama_proto::{ApiError, ErrorCode, Namespace, NodeId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::bucket::Bucket;
use super::gossip::Usage;

/// Management requests that each node admits beyond the `requests` limit, so that a flood cannot keep the tenant from
/// deploying a fix.
const MANAGEMENT_RESERVE: Quota = Quota {
    amount: 300,
    period_secs: 60,
};
/// A peer's invocations stop counting when it has not reported them for this long.
const PEER_TTL: Duration = Duration::from_secs(2);
/// How long an invocation waits for slots that peers hold, in case a report that frees them is in flight.
const PEER_SLOT_WAIT: Duration = Duration::from_millis(100);
const PEER_SLOT_POLL: Duration = Duration::from_millis(10);
/// A node reports at once when its running invocations have changed by more than this fraction of the limit.
const REPORTED_FRACTION: u64 = 16;
/// When to retry after a rejection by the concurrency limit.
const SLOT_RETRY_AFTER: Duration = Duration::from_secs(1);

/// The exceeded limit, and how long to wait before retrying.
type Exceeded = (Limit, Duration);

pub(super) struct Tenant {
    pub(super) name: Namespace,
    pub(super) created_at: Timestamp,
    /// Wakes the task that reports to the peers.
    report: Arc<Notify>,
    state: Mutex<State>,
}

struct State {
    limits: NamespaceLimits,
    suspended: bool,
    /// In the order of [`Limit::RATES`].
    buckets: [Option<Bucket>; Limit::RATES.len()],
    reserve: Bucket,
    /// The running invocations that entered through this node, and the count that was last reported to peers.
    running: u64,
    reported_running: u64,
    peers: Vec<PeerRunning>,
    rejected: [u64; Limit::ALL.len()],
}

struct PeerRunning {
    node: NodeId,
    sequence: u64,
    running: u64,
    expires: Instant,
}

/// A limit that is set, for the API and the metrics.
pub(crate) struct LimitUse {
    pub(crate) limit: Limit,
    pub(crate) quota: Quota,
    /// The cluster's use, in the unit and period of the quota. `None` for sizes.
    pub(crate) used: Option<f64>,
    /// Rejections by this node.
    pub(super) rejected: u64,
}

/// Counts as a running invocation until it is dropped.
pub(crate) struct Running(Arc<Tenant>);

impl Drop for Running {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.running -= 1;
        self.0.running_changed(&state);
    }
}

impl State {
    fn bucket(&mut self, limit: Limit) -> Option<&mut Bucket> {
        self.buckets.get_mut(limit as usize)?.as_mut()
    }

    fn check(&mut self, limit: Limit, cost: u64, now: Instant) -> Result<(), Exceeded> {
        let wait = self.bucket(limit).and_then(|bucket| bucket.wait(cost, now));
        wait.map_or(Ok(()), |wait| Err((limit, wait)))
    }

    fn check_time(&mut self, now: Instant) -> Result<(), Exceeded> {
        self.check(Limit::Cpu, 1, now)?;
        self.check(Limit::Sql, 1, now)
    }

    fn slots(&self) -> u64 {
        let quota = self.limits.quota(Limit::Concurrency);
        quota.map_or(u64::MAX, |quota| quota.amount)
    }

    fn running_on_peers(&mut self, now: Instant) -> u64 {
        self.peers.retain(|peer| peer.expires > now);
        let counts = self.peers.iter().map(|peer| peer.running);
        counts.fold(0, u64::saturating_add)
    }

    /// Whether an invocation may start, apart from the slots that peers hold.
    fn check_invocation(&mut self, now: Instant) -> Result<(), Exceeded> {
        self.check_time(now)?;
        if self.running < self.slots() {
            Ok(())
        } else {
            Err((Limit::Concurrency, SLOT_RETRY_AFTER))
        }
    }
}

impl Tenant {
    pub(super) fn new(name: Namespace, created_at: Timestamp, report: Arc<Notify>) -> Self {
        let state = State {
            limits: NamespaceLimits::default(),
            suspended: false,
            buckets: Default::default(),
            reserve: Bucket::new(MANAGEMENT_RESERVE, Instant::now()),
            running: 0,
            reported_running: 0,
            peers: Vec::new(),
            rejected: Default::default(),
        };
        Self {
            name,
            created_at,
            report,
            state: Mutex::new(state),
        }
    }

    /// A rate that changes starts with a full bucket and no debt.
    pub(super) fn configure(&self, limits: NamespaceLimits, suspended: bool) {
        let mut state = self.state.lock();
        for (limit, bucket) in Limit::RATES.into_iter().zip(&mut state.buckets) {
            let quota = limits.quota(limit);
            if bucket.as_ref().map(|bucket| bucket.quota) != quota {
                *bucket = quota.map(|quota| Bucket::new(quota, Instant::now()));
            }
        }
        state.limits = limits;
        state.suspended = suspended;
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.state.lock().suspended
    }

    /// Takes `cost` tokens from the limit's bucket, if it has enough.
    pub(super) fn take(&self, limit: Limit, cost: u64) -> Result<(), Exceeded> {
        let now = Instant::now();
        let mut state = self.state.lock();
        state.check(limit, cost, now)?;
        let bucket = state.bucket(limit);
        if bucket.is_some_and(|bucket| bucket.spend(cost.cast_signed(), now)) {
            self.report.notify_one();
        }
        Ok(())
    }

    pub(super) fn take_reserve(&self) -> bool {
        let now = Instant::now();
        let mut state = self.state.lock();
        let has_room = state.reserve.wait(1, now).is_none();
        state.reserve.spend(has_room.into(), now);
        has_room
    }

    /// Spends without a check, which may leave a debt. A negative cost is a refund.
    pub(super) fn charge(&self, limit: Limit, cost: i64) {
        if let Some(bucket) = self.state.lock().bucket(limit) {
            bucket.spend(cost, Instant::now());
        }
    }

    pub(super) fn check_sql(&self) -> Result<(), Exceeded> {
        self.state.lock().check(Limit::Sql, 1, Instant::now())
    }

    pub(super) fn check_time(&self) -> Result<(), Exceeded> {
        self.state.lock().check_time(Instant::now())
    }

    pub(super) fn check_invocation(&self) -> Result<(), Exceeded> {
        self.state.lock().check_invocation(Instant::now())
    }

    pub(super) fn slots(&self) -> u64 {
        self.state.lock().slots()
    }

    pub(super) async fn start(self: &Arc<Self>) -> Result<Running, Exceeded> {
        let deadline = Instant::now() + PEER_SLOT_WAIT;
        loop {
            let now = Instant::now();
            match self.try_start(now)? {
                Some(running) => return Ok(running),
                None if now < deadline => tokio::time::sleep(PEER_SLOT_POLL).await,
                None => return Err((Limit::Concurrency, SLOT_RETRY_AFTER)),
            }
        }
    }

    /// `None` when peers hold the remaining slots.
    pub(super) fn try_start(self: &Arc<Self>, now: Instant) -> Result<Option<Running>, Exceeded> {
        let mut state = self.state.lock();
        state.check_invocation(now)?;
        if state.running_on_peers(now) >= state.slots() - state.running {
            return Ok(None);
        }
        state.running += 1;
        self.running_changed(&state);
        Ok(Some(Running(Arc::clone(self))))
    }

    fn running_changed(&self, state: &State) {
        if state.running.abs_diff(state.reported_running) > state.slots() / REPORTED_FRACTION {
            self.report.notify_one();
        }
    }

    /// How many more invocations may start. `started` counts invocations launched here, which may not hold a slot yet.
    pub(super) fn free_slots(&self, started: u64) -> u64 {
        let now = Instant::now();
        let mut state = self.state.lock();
        if state.check_invocation(now).is_err() {
            return 0;
        }
        let free = state.slots().saturating_sub(state.running.max(started));
        free.saturating_sub(state.running_on_peers(now))
    }

    /// Counts a rejection, and returns its error.
    pub(super) fn reject(&self, (limit, wait): Exceeded) -> ApiError {
        let quota = {
            let mut state = self.state.lock();
            state.rejected[limit as usize] += 1;
            state.limits.quota(limit)
        };
        let value = quota.map(|quota| limit.show(quota)).unwrap_or_default();
        let message = format!(
            "namespace {} is over its {limit} limit of {value}",
            self.name
        );
        let millis = wait.as_millis() + 1;
        ApiError::new(ErrorCode::RateLimited, message).after(millis as f64 / 1e3)
    }

    /// The usage to report to peers, if any. The running count is sent even if unchanged, because peers expire it.
    pub(super) fn take_usage(&self) -> Option<Usage> {
        let mut state = self.state.lock();
        let buckets = state.buckets.each_mut();
        let spent = buckets.map(|bucket| bucket.as_mut().map_or(0, Bucket::take_unreported));
        let running = state
            .limits
            .quota(Limit::Concurrency)
            .map_or(0, |_| state.running);
        let last_reported = std::mem::replace(&mut state.reported_running, running);
        (spent != [0; 4] || running > 0 || last_reported > 0).then(|| Usage {
            namespace: self.name.clone(),
            spent,
            running,
        })
    }

    pub(super) fn used_by_peer(&self, node: NodeId, sequence: u64, usage: &Usage, now: Instant) {
        let mut state = self.state.lock();
        for (bucket, spent) in state.buckets.iter_mut().zip(usage.spent) {
            if let Some(bucket) = bucket {
                bucket.spent_by_peer(spent, now);
            }
        }
        // Reports can arrive out of order, so keep the highest sequence number.
        let is_newer = |peer: &PeerRunning| peer.sequence > sequence;
        let peers = &mut state.peers;
        peers.retain(|peer| peer.expires > now && (peer.node != node || is_newer(peer)));
        if peers.iter().all(|peer| peer.node != node) {
            peers.push(PeerRunning {
                node,
                sequence,
                running: usage.running,
                expires: now + PEER_TTL,
            });
        }
    }

    pub(super) fn uses(&self) -> Vec<LimitUse> {
        let now = Instant::now();
        let mut state = self.state.lock();
        let uses = Limit::ALL.into_iter().filter_map(|limit| {
            let quota = state.limits.quota(limit)?;
            let used = match limit {
                Limit::Concurrency => {
                    Some(state.running_on_peers(now) as f64 + state.running as f64)
                }
                _ => state.bucket(limit).map(|bucket| bucket.recent_use(now)),
            };
            Some(LimitUse {
                limit,
                quota,
                used,
                rejected: state.rejected[limit as usize],
            })
        });
        uses.collect()
    }
}
