//! A limit on something that the namespaces of a node share: so many for the node, and so many for each.
//!
//! A namespace that is alone gets its whole limit. Beside others, it gets at most three times what stays free. The last
//! sixteenth is a reserve for namespaces that hold little.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;

use orama_proto::{ApiError, ErrorCode, Namespace};
use parking_lot::Mutex;
use prometheus::{IntCounter, IntGauge, Opts, Registry};
use tokio::sync::Notify;

use crate::keyed_semaphore::KeyedSemaphore;

const FREE_MULTIPLE_MAX: usize = 3;
const RESERVE_DIVISOR: usize = 16;
/// Within the reserve, a namespace holds at most this fraction of what is free.
const RESERVE_SHARE_DIVISOR: usize = 4;
const RETRY_AFTER_SECS: f64 = 5.0;

/// Whose limit is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Full {
    #[error("the namespace")]
    Namespace,
    #[error("this node")]
    Node,
}

impl Full {
    /// The values of a metric's label, in the order of the variants.
    pub const LABELS: [&str; 2] = ["namespace", "node"];

    /// 429 for the namespace, and 503 for the node.
    pub fn error(self, message: String) -> ApiError {
        let code = match self {
            Self::Namespace => ErrorCode::RateLimited,
            Self::Node => ErrorCode::ServiceUnavailable,
        };
        ApiError::new(code, message).after(RETRY_AFTER_SECS)
    }
}

#[derive(Default)]
struct State {
    used: usize,
    /// Has no entry of 0.
    namespaces: HashMap<Namespace, usize>,
    /// Whether somebody has begun to wait since the last release.
    has_waiters: bool,
    gauges: Vec<IntGauge>,
    rejections: Vec<[IntCounter; 2]>,
}

impl State {
    fn held_by(&self, namespace: &Namespace) -> usize {
        self.namespaces.get(namespace).copied().unwrap_or(0)
    }

    fn set_used(&mut self, used: usize) {
        self.used = used;
        for gauge in &self.gauges {
            gauge.set(used as i64);
        }
    }
}

pub struct TenantLimit {
    node_max: usize,
    namespace_max: usize,
    state: Mutex<State>,
    freed: Notify,
    /// Only the first waiter of each namespace competes for a free permit.
    queues: KeyedSemaphore<Namespace>,
}

/// Counts toward a limit until it is dropped.
pub struct Permit {
    limit: Arc<TenantLimit>,
    namespace: Namespace,
}

impl TenantLimit {
    pub(crate) fn new(node_max: usize, namespace_max: usize) -> Arc<Self> {
        Arc::new(Self {
            node_max,
            namespace_max,
            state: Mutex::default(),
            freed: Notify::new(),
            queues: KeyedSemaphore::new(1),
        })
    }

    /// A limit with its metrics, whose label is `name`.
    pub fn register(
        name: &str,
        node_max: usize,
        namespace_max: usize,
        registry: &Registry,
    ) -> prometheus::Result<Arc<Self>> {
        let limit = Self::new(node_max, namespace_max);
        limit.register_metrics(name, registry)?;
        Ok(limit)
    }

    pub(crate) fn register_metrics(
        &self,
        name: &str,
        registry: &Registry,
    ) -> prometheus::Result<()> {
        let options = |metric: &str, help: &str| Opts::new(metric, help).const_label("limit", name);
        let used = IntGauge::with_opts(options(
            "orama_shared_limit_used",
            "Permits in use of a limit that namespaces share.",
        ))?;
        let max = IntGauge::with_opts(options(
            "orama_shared_limit_max",
            "Upper limit of orama_shared_limit_used.",
        ))?;
        let reached = options(
            "orama_shared_limit_reached_total",
            "Times that work was rejected or had to wait at a shared limit.",
        );
        let [of_namespace, of_node] = Full::LABELS
            .map(|scope| IntCounter::with_opts(reached.clone().const_label("scope", scope)));
        let reached = [of_namespace?, of_node?];
        max.set(self.node_max as i64);
        self.report_use(used.clone());
        self.report_rejections(reached.clone());
        registry.register(Box::new(used))?;
        registry.register(Box::new(max))?;
        reached
            .into_iter()
            .try_for_each(|counter| registry.register(Box::new(counter)))
    }

    /// Adds a gauge of the permits in use.
    pub fn report_use(&self, gauge: IntGauge) {
        self.state.lock().gauges.push(gauge);
    }

    /// Adds a counter for each kind of [`Full`].
    pub fn report_rejections(&self, counters: [IntCounter; 2]) {
        self.state.lock().rejections.push(counters);
    }

    pub fn used(&self) -> usize {
        self.state.lock().used
    }

    /// Reaches 1 when the namespace with the most permits would get no more. Quotas do not count.
    pub fn saturation(&self) -> f64 {
        let state = self.state.lock();
        let own = state.namespaces.values().copied().max().unwrap_or(0);
        let used = state.used;
        drop(state);
        // A binary search for the number of permits that it can still get.
        let mut room = 0..self.node_max.saturating_sub(used);
        while !room.is_empty() {
            let more = room.start.midpoint(room.end);
            if self.check(own + more, used + more, usize::MAX).is_ok() {
                room.start = more + 1;
            } else {
                room.end = more;
            }
        }
        (own as f64 / (own + room.start) as f64).max(used as f64 / self.node_max as f64)
    }

    fn check(&self, own: usize, used: usize, quota: usize) -> Result<(), Full> {
        let free = self.node_max.saturating_sub(used);
        let share = match free {
            0 => return Err(Full::Node),
            _ if own == used => usize::MAX,
            _ if free <= self.node_max / RESERVE_DIVISOR => free.div_ceil(RESERVE_SHARE_DIVISOR),
            _ => (free - 1) * FREE_MULTIPLE_MAX + 1,
        };
        if own < share.min(self.namespace_max).min(quota) {
            Ok(())
        } else {
            Err(Full::Namespace)
        }
    }

    /// Whether the namespace would get no permit now.
    pub(crate) fn is_reached(&self, namespace: &Namespace) -> bool {
        let state = self.state.lock();
        self.check(state.held_by(namespace), state.used, usize::MAX)
            .is_err()
    }

    fn take(
        self: &Arc<Self>,
        state: &mut State,
        namespace: &Namespace,
        quota: usize,
    ) -> Result<Permit, Full> {
        let own = state.held_by(namespace);
        self.check(own, state.used, quota)?;
        state.namespaces.insert(namespace.clone(), own + 1);
        state.set_used(state.used + 1);
        Ok(Permit {
            limit: Arc::clone(self),
            namespace: namespace.clone(),
        })
    }

    pub fn try_acquire(self: &Arc<Self>, namespace: &Namespace) -> Result<Permit, Full> {
        self.try_acquire_within(namespace, usize::MAX)
    }

    /// Like [`Self::try_acquire`], with a lower limit for this namespace.
    pub(crate) fn try_acquire_within(
        self: &Arc<Self>,
        namespace: &Namespace,
        quota: usize,
    ) -> Result<Permit, Full> {
        let mut state = self.state.lock();
        self.take(&mut state, namespace, quota).inspect_err(|full| {
            for counters in &state.rejections {
                counters[*full as usize].inc();
            }
        })
    }

    /// Waits for a permit. The callers of one namespace are served in order.
    pub(crate) async fn acquire(self: &Arc<Self>, namespace: &Namespace) -> Permit {
        let queue = self.queues.for_key(namespace);
        let _first = queue.acquire().await;
        if let Ok(permit) = self.try_acquire(namespace) {
            return permit;
        }
        loop {
            let mut freed = pin!(self.freed.notified());
            freed.as_mut().enable();
            {
                let mut state = self.state.lock();
                match self.take(&mut state, namespace, usize::MAX) {
                    Ok(permit) => return permit,
                    Err(_) => state.has_waiters = true,
                }
            }
            freed.await;
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.limit.state.lock();
        match state.namespaces.get_mut(&self.namespace) {
            Some(own @ 2..) => *own -= 1,
            _ => drop(state.namespaces.remove(&self.namespace)),
        }
        let used = state.used - 1;
        state.set_used(used);
        if std::mem::take(&mut state.has_waiters) {
            self.limit.freed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use proptest::prelude::*;

    use super::*;

    fn tenant(number: usize) -> Namespace {
        Namespace::parse(&format!("tenant-{number}")).unwrap()
    }

    fn take_all(limit: &Arc<TenantLimit>, number: usize) -> Vec<Permit> {
        std::iter::from_fn(|| limit.try_acquire(&tenant(number)).ok()).collect()
    }

    proptest! {
        #[test]
        fn greedy_namespaces_leave_room_for_the_next(node in 256..1000_usize, quarters in 1..4_usize) {
            let limit = TenantLimit::new(node, node * quarters / 4);
            let held = Vec::from_iter((0..10).map(|number| take_all(&limit, number)));
            prop_assert_eq!(held[0].len(), node * quarters / 4);
            prop_assert!(held.iter().all(|permits| !permits.is_empty()));
            prop_assert!(limit.used() <= node);
            drop(held);
            prop_assert_eq!(limit.used(), 0);
            prop_assert!(limit.state.lock().namespaces.is_empty());
        }
    }

    #[tokio::test]
    async fn waiters_of_a_namespace_are_served_in_order_and_delay_no_other() {
        let limit = TenantLimit::new(4, 1);
        let held = take_all(&limit, 0);
        let busy = tenant(0);
        let mut first = pin!(limit.acquire(&busy));
        let mut second = pin!(limit.acquire(&busy));
        assert!(first.as_mut().now_or_never().is_none());
        assert!(limit.acquire(&tenant(1)).now_or_never().is_some());
        drop(held);
        assert!(second.as_mut().now_or_never().is_none());
        drop(first.await);
        second.await;
    }

    #[test]
    fn saturation_rises_to_one_exactly_at_the_first_rejection() {
        let name = |text| Namespace::parse(text).unwrap();
        for (namespace_max, others) in [(32, 0), (64, 0), (64, 1), (64, 20), (32, 30)] {
            let limit = TenantLimit::new(64, namespace_max);
            let mut permits =
                Vec::from_iter((0..others).map(|_| limit.try_acquire(&name("other")).unwrap()));
            let is_reached = || limit.is_reached(&name("shop")) || limit.is_reached(&name("other"));
            while !is_reached() {
                let before = limit.saturation();
                permits.push(limit.try_acquire(&name("shop")).unwrap());
                assert!(before < 1.0 && before <= limit.saturation());
            }
            assert_eq!(limit.saturation(), 1.0);
        }
    }
}
