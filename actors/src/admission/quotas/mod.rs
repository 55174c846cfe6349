//! Enforces the limits that the operator sets for namespaces, and their suspension. See `OVERVIEW.md`.

mod bucket;
mod gossip;
mod metrics;
mod tenant;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, Guard};
use hashlink::DefaultHashBuilder;
use orama_cluster::MetaStore;
use orama_cluster::meta::LimitedNamespace;
use orama_proto::quotas::Limit;
use orama_proto::{ApiError, ErrorCode, Namespace};
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use tenant::Tenant;
pub(crate) use tenant::{LimitUse, Running};

/// The minimum and maximum polling interval while waiting for a limit. Polling detects a raised limit.
const POLL_INTERVAL_RANGE: (Duration, Duration) =
    (Duration::from_millis(10), Duration::from_millis(250));
/// How long a broadcast or a frame of a persistent WebSocket waits for a limit. Frames wait instead of failing, because
/// such a socket has no error frame.
const FRAME_WAIT: Duration = Duration::from_secs(10);
/// The minimum interval between two checks for a suspension.
const SUSPENSION_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The limits of all namespaces on this node. Cheap to clone. The default has no limits.
#[derive(Clone, Default)]
pub struct Quotas(Arc<Inner>);

#[derive(Default)]
struct Inner {
    meta: Option<MetaStore>,
    table: ArcSwap<Table>,
    /// Held while the table is rebuilt.
    rebuilding: Mutex<()>,
    /// Wakes the task that reports to the peers.
    report: Arc<Notify>,
}

/// The namespaces that have a limit or are suspended.
#[derive(Default)]
struct Table {
    /// Signals changes of the metadata since the table was built. Checking it takes no lock, unlike reading the index.
    changes: Option<watch::Receiver<u64>>,
    tenants: HashMap<Namespace, Arc<Tenant>, DefaultHashBuilder>,
    /// Whether any namespace has a limit of CPU time or SQL time.
    limits_time: bool,
}

impl Table {
    fn is_stale(&self) -> bool {
        let changes = self.changes.as_ref();
        changes.is_none_or(|changes| changes.has_changed().unwrap_or(false))
    }
}

impl Inner {
    /// The first reader after a change of the metadata rebuilds the table, so a change applies once it is acknowledged.
    fn table(&self) -> Guard<Arc<Table>> {
        let table = self.table.load();
        match &self.meta {
            Some(meta) if table.is_stale() => {
                let _rebuilding = self.rebuilding.lock();
                if self.table.load().is_stale() {
                    self.rebuild(Some(meta.changes()), meta.limited_namespaces());
                }
                self.table.load()
            }
            _ => table,
        }
    }

    fn rebuild(&self, changes: Option<watch::Receiver<u64>>, namespaces: Vec<LimitedNamespace>) {
        let old_table = self.table.load();
        let mut table = Table {
            changes,
            ..Table::default()
        };
        for namespace in namespaces {
            let name = &namespace.entry.name;
            let created_at = namespace.entry.created_at;
            let tenant = match old_table.tenants.get(name) {
                Some(tenant) if tenant.created_at == created_at => Arc::clone(tenant),
                _ => Arc::new(Tenant::new(
                    name.clone(),
                    created_at,
                    Arc::clone(&self.report),
                )),
            };
            tenant.configure(namespace.limits, namespace.suspended);
            let is_set = |limit| namespace.limits.quota(limit).is_some();
            table.limits_time |= is_set(Limit::Cpu) || is_set(Limit::Sql);
            table.tenants.insert(name.clone(), tenant);
        }
        self.table.store(Arc::new(table));
    }
}

/// The error for all traffic of a suspended namespace.
fn suspended(namespace: &str) -> ApiError {
    let message = format!("namespace {namespace} is suspended: contact the operator");
    ApiError::new(ErrorCode::Forbidden, message)
}

impl Quotas {
    /// No usage is reported to peers until [`Self::run`] is called.
    pub(crate) fn new(meta: MetaStore, registry: &Registry) -> Result<Self, prometheus::Error> {
        let inner = Arc::new(Inner {
            meta: Some(meta),
            ..Inner::default()
        });
        metrics::register(&inner, registry)?;
        Ok(Self(inner))
    }

    /// Whether no namespace has a limit or is suspended.
    pub fn is_empty(&self) -> bool {
        self.0.table().tenants.is_empty()
    }

    fn tenant(&self, namespace: &str) -> Option<Arc<Tenant>> {
        self.0.table().tenants.get(namespace).cloned()
    }

    fn check(
        &self,
        namespace: &str,
        check: impl FnOnce(&Tenant) -> Result<(), (Limit, Duration)>,
    ) -> Result<(), ApiError> {
        match self.0.table().tenants.get(namespace) {
            Some(tenant) => check(tenant).map_err(|exceeded| tenant.reject(exceeded)),
            None => Ok(()),
        }
    }

    pub fn check_suspended(&self, namespace: &str) -> Result<(), ApiError> {
        match self.0.table().tenants.get(namespace) {
            Some(tenant) if tenant.is_suspended() => Err(suspended(namespace)),
            _ => Ok(()),
        }
    }

    /// Waits until the namespace is suspended.
    pub async fn until_suspended(&self, namespace: &str) -> ApiError {
        if let Some(mut changes) = self.0.meta.as_ref().map(MetaStore::changes) {
            loop {
                if let Err(error) = self.check_suspended(namespace) {
                    return error;
                }
                sleep(SUSPENSION_CHECK_INTERVAL).await;
                if changes.changed().await.is_err() {
                    break;
                }
            }
        }
        std::future::pending().await
    }

    /// Counts a request. Over the limit, a management request is admitted from a reserve.
    pub fn admit_request(&self, namespace: &str, is_management: bool) -> Result<(), ApiError> {
        self.check(namespace, |tenant| match tenant.take(Limit::Requests, 1) {
            Err(_) if is_management && tenant.take_reserve() => Ok(()),
            taken => taken,
        })
    }

    /// Refunds a request that a function's rate limit rejected, so that one client cannot exhaust the namespace's
    /// limit.
    pub fn refund_request(&self, namespace: &str) {
        if let Some(tenant) = self.tenant(namespace) {
            tenant.charge(Limit::Requests, -1);
        }
    }

    /// Counts a frame of a WebSocket as a request.
    pub fn admit_frame(&self, namespace: &str) -> Result<(), ApiError> {
        self.check_suspended(namespace)?;
        self.admit_request(namespace, false)
    }

    /// Like [`Self::admit_frame`], but waits for the limit.
    pub async fn await_frame(&self, namespace: &str) -> Result<(), ApiError> {
        self.check_suspended(namespace)?;
        let deadline = Instant::now() + FRAME_WAIT;
        self.take_or_wait(namespace, Limit::Requests, 1, deadline)
            .await
    }

    /// Like [`Self::await_frame`], and also waits while the namespace is over its CPU time or SQL time. It is for a
    /// message to a socket pair, whose handler runs without starting an invocation.
    pub async fn await_pair_message(&self, namespace: &str) -> Result<(), ApiError> {
        let deadline = Instant::now() + FRAME_WAIT;
        self.await_frame(namespace).await?;
        while let Some(tenant) = self.tenant(namespace) {
            match tenant.check_time() {
                Ok(()) => break,
                Err(exceeded) => pause(&tenant, exceeded, deadline).await?,
            }
        }
        Ok(())
    }

    /// Counts messages of a client.
    pub fn admit_messages(&self, namespace: &str, count: usize) -> Result<(), ApiError> {
        self.check(namespace, |tenant| {
            tenant.take(Limit::Messages, count as u64)
        })
    }

    /// Counts a function's messages. Over the limit it waits, because failing would use up a retry of the triggering
    /// event.
    pub(crate) async fn await_messages(
        &self,
        namespace: &str,
        count: usize,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        self.take_or_wait(namespace, Limit::Messages, count as u64, deadline)
            .await
    }

    /// Like [`Self::await_messages`], for a function's broadcast to WebSockets.
    pub(crate) async fn await_broadcast(&self, namespace: &str) -> Result<(), ApiError> {
        self.await_messages(namespace, 1, Instant::now() + FRAME_WAIT)
            .await
    }

    async fn take_or_wait(
        &self,
        namespace: &str,
        limit: Limit,
        cost: u64,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        while let Some(tenant) = self.tenant(namespace) {
            match tenant.take(limit, cost) {
                Ok(()) => break,
                Err(exceeded) => pause(&tenant, exceeded, deadline).await?,
            }
        }
        Ok(())
    }

    /// How long to pause before asking again, if the namespace is over its CPU time or SQL time.
    pub(crate) fn time_pause(&self, namespace: &str) -> Option<Duration> {
        let (_, wait) = self.tenant(namespace)?.check_time().err()?;
        Some(wait.clamp(POLL_INTERVAL_RANGE.0, POLL_INTERVAL_RANGE.1))
    }

    /// Whether the namespace is over its CPU time or SQL time. No rejection is counted.
    pub(crate) fn is_out_of_time(&self, namespace: &str) -> bool {
        self.tenant(namespace)
            .is_some_and(|tenant| tenant.check_time().is_err())
    }

    /// Fails while the namespace is over its SQL time.
    pub fn check_sql(&self, namespace: &str) -> Result<(), ApiError> {
        self.check(namespace, Tenant::check_sql)
    }

    /// Fails if [`Self::start_invocation`] would certainly fail, which saves reading the request's body.
    pub fn check_invocation(&self, namespace: &str) -> Result<(), ApiError> {
        self.check(namespace, Tenant::check_invocation)
    }

    /// Takes one of the namespace's concurrency slots in the cluster, unless it is over its CPU time or SQL time.
    pub(crate) async fn start_invocation(
        &self,
        namespace: &str,
    ) -> Result<Option<Running>, ApiError> {
        let Some(tenant) = self.tenant(namespace) else {
            return Ok(None);
        };
        if let Ok(Some(running)) = tenant.try_start(Instant::now()) {
            return Ok(Some(running));
        }
        // Boxed, so that the future of an invocation that does not wait stays small.
        let started = Box::pin(tenant.start()).await;
        started
            .map(Some)
            .map_err(|exceeded| tenant.reject(exceeded))
    }

    /// Like [`Self::start_invocation`], but `None` at once if it would wait or fail. No rejection is counted.
    pub(crate) fn try_start_invocation(&self, namespace: &str) -> Option<Option<Running>> {
        match self.tenant(namespace) {
            Some(tenant) => tenant.try_start(Instant::now()).ok().flatten().map(Some),
            None => Some(None),
        }
    }

    /// Like [`Self::start_invocation`], for a frame of a persistent WebSocket, which waits for the limits.
    pub(crate) async fn await_invocation(
        &self,
        namespace: &str,
    ) -> Result<Option<Running>, ApiError> {
        let deadline = Instant::now() + FRAME_WAIT;
        while let Some(tenant) = self.tenant(namespace) {
            match tenant.start().await {
                Ok(running) => return Ok(Some(running)),
                Err(exceeded) => pause(&tenant, exceeded, deadline).await?,
            }
        }
        Ok(None)
    }

    /// The namespace's limit on concurrent invocations in the cluster, or `usize::MAX`.
    pub(crate) fn concurrency(&self, namespace: &str) -> usize {
        self.tenant(namespace)
            .and_then(|tenant| tenant.slots().try_into().ok())
            .unwrap_or(usize::MAX)
    }

    /// How many more events may start their functions, when `started` of them run already.
    pub(crate) fn room_for_events(&self, namespace: &str, started: usize) -> usize {
        let free = self
            .tenant(namespace)
            .map(|tenant| tenant.free_slots(started as u64));
        free.and_then(|free| free.try_into().ok())
            .unwrap_or(usize::MAX)
    }

    /// The limits of a namespace that are set, with their use.
    pub(crate) fn uses(&self, namespace: &str) -> Vec<LimitUse> {
        self.tenant(namespace)
            .map_or_else(Vec::new, |tenant| tenant.uses())
    }
}

/// Sleeps before the next try, or rejects if the limit admits nothing before the deadline.
async fn pause(
    tenant: &Tenant,
    exceeded: (Limit, Duration),
    deadline: Instant,
) -> Result<(), ApiError> {
    let (_, wait) = exceeded;
    if Instant::now() + wait >= deadline {
        return Err(tenant.reject(exceeded));
    }
    sleep(wait.clamp(POLL_INTERVAL_RANGE.0, POLL_INTERVAL_RANGE.1)).await;
    Ok(())
}
