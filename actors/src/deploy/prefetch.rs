//! Prefetches every module that the metadata refers to, and loads the current version of each function. This avoids
//! cold starts on any node, and restores the modules of a node that was offline or lost its disk. Missing snapshots,
//! for example after an engine upgrade, are built once all modules are present.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::FutureExt;
use orama_cluster::MetaStore;
use orama_proto::backoff::Backoff;
use orama_proto::function::FunctionVersion;
use orama_proto::{ContentId, FunctionName, Namespace};
use tokio::task::JoinSet;

use super::Deployer;
use crate::errors::LoadError;
use crate::runtime::{Compile, wants_snapshot};

/// Modules that are loaded in advance, which may mean compiling them. The rest are only stored, and load with their
/// first invocation.
const WARM_MAX: usize = 256;
/// Modules that are fetched and compiled at once.
const CONCURRENCY: usize = 2;
/// How often a load that has timed out is awaited again. In all, that is as long as a compilation may take.
const LATE_LOADS_MAX: u32 = 12;
/// Debounces the search for new modules after a change of the metadata.
const CHANGES_DELAY: Duration = Duration::from_millis(20);
/// At most 1/20 of the time is spent on searching the metadata.
const SCAN_PAUSE_FACTOR: u32 = 20;
/// The minimum and maximum backoff of a failed module.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(500);
const LONGEST_RETRY_DELAY: Duration = Duration::from_secs(60);
/// A warning is logged after this many failures of a module.
const WARN_AFTER_FAILURES: u32 = 5;

/// A module to fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Job {
    cid: ContentId,
    /// The functions to warm up. If empty, the module is stored but not loaded.
    warm: Vec<Arc<FunctionVersion>>,
}

/// Runs until the platform is dropped.
pub(super) async fn run(deployer: Weak<Deployer>) {
    let Some(strong) = deployer.upgrade() else {
        return;
    };
    let is_single_node = strong.cluster.mesh().is_none();
    let mut changes = strong.meta.changes();
    let warm = strong.warm.clone();
    drop(strong);
    let started_at = Instant::now();
    let mut plan = Plan::default();
    let mut running = JoinSet::new();
    let mut snapshots = JoinSet::new();
    let mut should_scan = true;
    let mut is_warming_up = true;
    loop {
        if should_scan {
            changes.borrow_and_update();
            let Some(deployer) = deployer.upgrade() else {
                return;
            };
            let scan_started_at = Instant::now();
            plan.set_jobs(
                needed_modules(&deployer.meta, is_single_node),
                scan_started_at,
            );
            drop(deployer);
            should_scan = false;
            tokio::time::sleep(CHANGES_DELAY.max(scan_started_at.elapsed() * SCAN_PAUSE_FACTOR))
                .await;
        }
        // Warming stops at half of the module limits, because later loads would evict the newest modules. The other
        // half is for loads in progress and missing snapshots.
        if let Some(deployer) = deployer.upgrade()
            && let Some(count) = deployer.runtime.modules_filling_half(plan.warm_ids())
        {
            plan.warm_only_first(count, Instant::now());
        }
        while running.len() < CONCURRENCY
            && let Some(job) = plan.next(Instant::now())
        {
            running.spawn(run_job(deployer.clone(), job));
        }
        warm.send_replace(running.is_empty());
        if is_warming_up && running.is_empty() {
            is_warming_up = false;
            let millis = u64::try_from(started_at.elapsed().as_millis()).unwrap_or(u64::MAX);
            tracing::info!(loaded = plan.warm(), millis, "modules warmed up");
        }
        if running.is_empty()
            && snapshots.is_empty()
            && let Some(function) = plan.snapshots.pop_front()
        {
            snapshots.spawn(snapshot(deployer.clone(), function));
        }
        let retry_at = plan.next_retry();
        tokio::select! {
            changed = changes.changed() => match changed {
                Ok(()) => should_scan = true,
                Err(_) => return,
            },
            Some(ended) = running.join_next() => match ended {
                Ok((job, None)) => plan.done(job),
                Ok((job, Some(error))) => plan.failed(job, &error, is_single_node, Instant::now()),
                Err(error) => tracing::error!(%error, "prefetching a module was interrupted"),
            },
            Some(_) = snapshots.join_next() => {}
            () = sleep_until(retry_at), if running.len() < CONCURRENCY => {}
        }
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

/// Builds the snapshot of a function whose module is loaded, unless it was already requested.
async fn snapshot(deployer: Weak<Deployer>, function: Arc<FunctionVersion>) {
    if let Some(deployer) = deployer.upgrade()
        && let Some(module) = deployer.runtime.loaded(&function.wasm_cid)
        && let program = module.program(&function)
        && module.starts.get(&program).is_none()
    {
        deployer.take_snapshot(module, program).await;
    }
}

/// Returns why the job failed, if it did.
async fn run_job(deployer: Weak<Deployer>, job: Job) -> (Job, Option<String>) {
    let Some(deployer) = deployer.upgrade() else {
        return (job, None);
    };
    // Catch panics, or the job would stay in `Plan::running` forever.
    let outcome = std::panic::AssertUnwindSafe(async {
        let stored = deployer.blobs.ensure(job.cid).await;
        stored.map_err(|error| error.to_string())?;
        if !job.warm.is_empty() {
            let load = || deployer.modules.prefetch(job.cid, Compile::IfNeeded);
            let mut loaded = load().await;
            // A long compilation is no failure, after which the node would count as warm.
            for _ in 0..LATE_LOADS_MAX {
                if !matches!(loaded, Err(LoadError::Late(_))) {
                    break;
                }
                loaded = load().await;
            }
            let module = loaded.map_err(|error| error.to_string())?;
            for function in &job.warm {
                // Load a snapshot from before the restart, so that the first invocation can use it.
                let program = module.program(function);
                if wants_snapshot(&function.spec) && deployer.runtime.has_snapshot(&program) {
                    deployer.take_snapshot(module.clone(), program).await;
                }
            }
        }
        Ok::<_, String>(())
    })
    .catch_unwind()
    .await;
    let error = outcome
        .unwrap_or_else(|_| Err("it panicked".to_owned()))
        .err();
    let label = match (&error, !job.warm.is_empty()) {
        (None, true) => "loaded",
        (None, false) => "stored",
        (Some(_), _) => "failed",
    };
    let counter = deployer.metrics.prefetched.with_label_values(&[label]);
    counter.inc();
    (job, error)
}

/// The modules that this node should have, the most important first. A single node has no peer to fetch from, so it
/// lists only the modules to load.
fn needed_modules(meta: &MetaStore, is_single_node: bool) -> Vec<Job> {
    let mut jobs = modules_to_warm(meta.active_functions(), WARM_MAX);
    if !is_single_node {
        let warm_cids: HashSet<_> = jobs.iter().map(|job| job.cid).collect();
        let blobs = meta.referenced_blobs().into_iter();
        for cid in blobs.filter(|cid| !warm_cids.contains(cid)) {
            let warm = Vec::new();
            jobs.push(Job { cid, warm });
        }
    }
    jobs
}

/// Each function's latest version and canary.
pub(super) fn current(versions: Vec<Arc<FunctionVersion>>) -> Vec<Arc<FunctionVersion>> {
    let mut latest: HashMap<(Namespace, FunctionName, bool), Arc<FunctionVersion>> = HashMap::new();
    for function in versions {
        let is_canary = function.is_canary();
        let key = (function.namespace.clone(), function.name.clone(), is_canary);
        let is_newer = latest
            .get(&key)
            .is_none_or(|current| current.version < function.version);
        if is_newer {
            latest.insert(key, function);
        }
    }
    latest.into_values().collect()
}

/// The distinct modules of the current versions, newest first. Those with Durable Object classes precede all others,
/// because an object cannot be forwarded to a node that has its module.
fn modules_to_warm(versions: Vec<Arc<FunctionVersion>>, limit: usize) -> Vec<Job> {
    let mut latest = current(versions);
    latest.sort_by_key(|f| {
        let runs_objects = !f.is_canary() && !f.spec.options.durable_objects.is_empty();
        (std::cmp::Reverse((runs_objects, f.created_at)), f.wasm_cid)
    });
    let mut jobs: Vec<Job> = Vec::new();
    let mut positions = HashMap::new();
    for function in latest {
        let cid = function.wasm_cid;
        let position = *positions.entry(cid).or_insert(jobs.len());
        if let Some(job) = jobs.get_mut(position) {
            job.warm.push(function);
        } else if position < limit {
            let warm = vec![function];
            jobs.push(Job { cid, warm });
        }
    }
    jobs
}

/// How often a module failed, and when it is tried again.
struct Failures {
    times: u32,
    backoff: Backoff,
    retry_at: Instant,
}

/// The work to do. It holds only modules that the metadata refers to.
#[derive(Default)]
struct Plan {
    wanted: Vec<Job>,
    queue: VecDeque<Job>,
    /// Finished modules, and whether they are loaded too.
    done: HashMap<ContentId, bool>,
    running: HashSet<ContentId>,
    failed: HashMap<ContentId, Failures>,
    /// The functions of the loaded modules, whose snapshots may be missing.
    snapshots: VecDeque<Arc<FunctionVersion>>,
}

impl Plan {
    fn set_jobs(&mut self, wanted: Vec<Job>, now: Instant) {
        let cids: HashSet<_> = wanted.iter().map(|job| job.cid).collect();
        self.done.retain(|cid, _| cids.contains(cid));
        self.failed.retain(|cid, _| cids.contains(cid));
        self.snapshots
            .retain(|function| cids.contains(&function.wasm_cid));
        self.wanted = wanted;
        self.refill_queue(now);
    }

    /// The modules to load, the most important first.
    fn warm_ids(&self) -> impl Iterator<Item = ContentId> {
        let warm = self.wanted.iter().take_while(|job| !job.warm.is_empty());
        warm.map(|job| job.cid)
    }

    /// Leaves the modules after the first `count` stored, but not loaded.
    fn warm_only_first(&mut self, count: usize, now: Instant) {
        if self.warm_ids().count() <= count {
            return;
        }
        for job in &mut self.wanted[count..] {
            job.warm.clear();
            if self.done.contains_key(&job.cid) {
                self.failed.remove(&job.cid);
            }
        }
        self.refill_queue(now);
    }

    fn refill_queue(&mut self, now: Instant) {
        let is_due = |job: &&Job| {
            let done = self
                .done
                .get(&job.cid)
                .is_some_and(|loaded| *loaded || job.warm.is_empty());
            let is_backing_off = self
                .failed
                .get(&job.cid)
                .is_some_and(|it| it.retry_at > now);
            !done && !is_backing_off && !self.running.contains(&job.cid)
        };
        self.queue = self.wanted.iter().filter(is_due).cloned().collect();
    }

    fn next(&mut self, now: Instant) -> Option<Job> {
        if self.queue.is_empty() && self.next_retry().is_some_and(|at| at <= now) {
            self.refill_queue(now);
        }
        let job = self.queue.pop_front()?;
        self.running.insert(job.cid);
        Some(job)
    }

    /// When the next failed module is tried again.
    fn next_retry(&self) -> Option<Instant> {
        let waiting = self
            .failed
            .iter()
            .filter(|(cid, _)| !self.running.contains(cid));
        waiting.map(|(_, failures)| failures.retry_at).min()
    }

    fn done(&mut self, job: Job) {
        self.running.remove(&job.cid);
        self.failed.remove(&job.cid);
        self.done.insert(job.cid, !job.warm.is_empty());
        let wanted = job
            .warm
            .into_iter()
            .filter(|function| wants_snapshot(&function.spec));
        self.snapshots.extend(wanted);
    }

    fn failed(&mut self, job: Job, error: &str, is_single_node: bool, now: Instant) {
        let Job { cid, .. } = job;
        self.running.remove(&cid);
        if is_single_node {
            // An invocation will log this as an error with the function's name.
            tracing::warn!(%cid, error, "a module was not warmed up");
            self.done.insert(cid, true);
            return;
        }
        let failures = self.failed.entry(cid).or_insert_with(|| Failures {
            times: 0,
            backoff: Backoff::new(FIRST_RETRY_DELAY, LONGEST_RETRY_DELAY),
            retry_at: now,
        });
        failures.times += 1;
        failures.retry_at = now + failures.backoff.next_delay();
        match failures.times {
            WARN_AFTER_FAILURES => {
                tracing::warn!(%cid, error, "a module cannot be fetched; retrying until it succeeds");
            }
            times => tracing::debug!(%cid, error, times, "a module cannot be fetched yet"),
        }
    }

    fn warm(&self) -> usize {
        self.done.values().filter(|loaded| **loaded).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_proto::Timestamp;
    use orama_proto::function::{FunctionSpec, FunctionStatus};

    fn function(name: &str, version: u64, created: u64, wasm: &[u8]) -> Arc<FunctionVersion> {
        Arc::new(FunctionVersion {
            function_id: name.into(),
            namespace: Namespace::parse("default").unwrap(),
            name: FunctionName::parse(name).unwrap(),
            version,
            wasm_cid: ContentId::of(wasm),
            wasm_bytes: 1,
            spec: FunctionSpec::default(),
            status: FunctionStatus::Active,
            created_at: Timestamp(created),
            updated_at: Timestamp(created),
            created_by: String::new(),
            rolled_back_from: None,
        })
    }

    #[test]
    fn modules_are_warmed_newest_first_without_duplicates() {
        let versions = vec![
            function("a", 1, 10, b"a1"),
            function("a", 2, 20, b"a2"),
            function("b", 7, 30, b"b"),
            function("c", 1, 5, b"b"),
        ];
        let job = |functions: &[usize]| Job {
            cid: versions[functions[0]].wasm_cid,
            warm: functions.iter().map(|at| versions[*at].clone()).collect(),
        };
        assert_eq!(
            modules_to_warm(versions.clone(), 9),
            [job(&[2, 3]), job(&[1])]
        );
        assert_eq!(modules_to_warm(versions.clone(), 1), [job(&[2, 3])]);
    }

    fn job(name: &str, warm: bool) -> Job {
        let function = function(name, 1, 1, name.as_bytes());
        Job {
            cid: function.wasm_cid,
            warm: warm.then_some(function).into_iter().collect(),
        }
    }

    #[test]
    fn plan_runs_each_job_once_and_follows_changes() {
        let now = Instant::now();
        let mut plan = Plan::default();
        plan.set_jobs(vec![job("a", true), job("b", false)], now);
        assert_eq!(plan.next(now), Some(job("a", true)));
        // A running job is not started again.
        plan.set_jobs(vec![job("c", true), job("a", true), job("b", false)], now);
        assert_eq!(plan.next(now), Some(job("c", true)));
        assert_eq!(plan.next(now), Some(job("b", false)));
        assert_eq!(plan.next(now), None);
        for done in [job("a", true), job("c", true), job("b", false)] {
            plan.done(done);
        }
        assert_eq!(plan.warm(), 2);
        // A stored module still needs loading, but a loaded module is already stored.
        plan.set_jobs(vec![job("b", true), job("a", false)], now);
        assert_eq!(plan.next(now), Some(job("b", true)));
        assert_eq!(plan.next(now), None);
        // Modules that are no longer needed are dropped from the plan.
        plan.done(job("b", true));
        plan.set_jobs(Vec::new(), now);
        assert!(plan.done.is_empty() && plan.next_retry().is_none());
    }

    #[test]
    fn full_node_stores_older_modules_and_still_loads_a_new_deploy() {
        let now = Instant::now();
        let mut plan = Plan::default();
        plan.set_jobs(vec![job("b", true), job("a", true)], now);
        plan.warm_only_first(1, now);
        for expected in [job("b", true), job("a", false)] {
            assert_eq!(plan.next(now), Some(expected.clone()));
            plan.done(expected);
        }
        plan.set_jobs(vec![job("c", true), job("b", true), job("a", true)], now);
        plan.warm_only_first(2, now);
        assert_eq!(plan.next(now), Some(job("c", true)));
        assert_eq!(plan.next(now), None);
    }

    #[test]
    fn failed_job_is_retried_with_exponential_backoff() {
        let mut now = Instant::now();
        let mut plan = Plan::default();
        plan.set_jobs(vec![job("a", true)], now);
        let mut pauses = Vec::new();
        for _ in 0..10 {
            let started = plan.next(now).unwrap();
            plan.failed(started, "nobody has it", false, now);
            assert_eq!(plan.next(now), None);
            let at = plan.next_retry().unwrap();
            pauses.push((at - now).as_millis());
            now = at;
        }
        assert_eq!(pauses[..4], [500, 1_000, 2_000, 4_000]);
        assert_eq!(pauses[9], 60_000);
        let started = plan.next(now).unwrap();
        plan.done(started);
        assert_eq!(plan.next_retry(), None);
        // A node without peers does not retry.
        plan.set_jobs(vec![job("b", true)], now);
        let started = plan.next(now).unwrap();
        plan.failed(started, "it is not here", true, now);
        assert_eq!((plan.next(now), plan.next_retry()), (None, None));
    }
}
