//! Finds and starts the due alarms of one namespace, on this node's replica.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use orama_proto::Timestamp;
use orama_proto::durable_objects::{ObjectKey, Shard};
use orama_proto::sql::{DatabaseId, SqlError};
use tokio::task::{self, JoinError, JoinSet};

use super::backoff::Pauses;
use super::{Inner, Wakeup};
use crate::durable_objects::instances::AlarmOutcome;

/// How often a database that has changed is checked for alarms that other nodes committed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node that cannot run alarms looks for shards that still name it.
const RELEASE_INTERVAL: Duration = Duration::from_secs(3);
/// How soon alarms that are still due after a scan are looked at again.
const RESCAN_DELAY_MS: i64 = 1000;
/// A shard without an owner is left to its preferred node until an alarm is this late.
const FALLBACK_DELAY_MS: i64 = 2000;
/// Alarms that become due within this time share a scan.
const SCAN_GAP_MIN: Duration = Duration::from_millis(2);
/// After paging through alarms that cannot run, the scanner rests this many times as long.
const REST_RATIO: u32 = 10;
const REST_MAX: Duration = Duration::from_secs(5);
const PAGE_ALARMS: usize = 256;
/// How often running alarms are checked for whether they wait, while others are due.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// The most alarms of a namespace that run at once on a node. Neither limit counts those that wait for I/O or a timer.
const NAMESPACE_RUNNING_MAX: usize = 32;
/// With this many running alarms on a node, only namespaces that have none may start one.
const NODE_RUNNING_MAX: usize = 256;

fn now_ms() -> i64 {
    (Timestamp::now().0 / 1000).cast_signed()
}

/// The time from `from` to `to`, or zero if that is earlier.
fn between(from: i64, to: i64) -> Duration {
    Duration::from_millis(u64::try_from(to.saturating_sub(from)).unwrap_or(0))
}

fn has_free_slot(namespace_running: usize, node_running: usize) -> bool {
    namespace_running == 0
        || (namespace_running < NAMESPACE_RUNNING_MAX && node_running < NODE_RUNNING_MAX)
}

/// An alarm that is running.
struct Run {
    alarms: Arc<Inner>,
    task: task::Id,
    delay: Duration,
    /// A scan has skipped the object meanwhile, perhaps for a new alarm.
    was_skipped: bool,
    started: Instant,
    /// Whether it counts toward the limits.
    is_active: bool,
}

impl Run {
    fn set_active(&mut self, is_active: bool) {
        if std::mem::replace(&mut self.is_active, is_active) == is_active {
            return;
        }
        if is_active {
            self.alarms.active.fetch_add(1, Ordering::Relaxed);
        } else {
            self.alarms.active.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.set_active(false);
        self.alarms.metrics.running.dec();
    }
}

pub(super) struct Scanner {
    alarms: Arc<Inner>,
    database: DatabaseId,
    tasks: JoinSet<(ObjectKey, AlarmOutcome)>,
    runs: HashMap<ObjectKey, Run>,
    backoff: Pauses,
    /// When the next scan is needed, by the wall clock.
    scan_at_ms: i64,
    /// No scan starts before this time.
    rest_until: Instant,
    /// The state of the database that [`Self::scan_at_ms`] accounts for.
    probed_index: Option<u64>,
    /// When stale shards are released, unless this node can run alarms before.
    release_at: Instant,
    sampled_at: Instant,
}

impl Scanner {
    pub(super) fn new(alarms: Arc<Inner>, database: DatabaseId) -> Self {
        Self {
            alarms,
            database,
            tasks: JoinSet::new(),
            runs: HashMap::new(),
            backoff: Pauses::default(),
            scan_at_ms: i64::MAX,
            rest_until: Instant::now(),
            probed_index: None,
            sampled_at: Instant::now(),
            release_at: Instant::now() + RELEASE_INTERVAL,
        }
    }

    pub(super) async fn run(mut self, wakeup: Arc<Wakeup>) {
        let mut poll_at = Instant::now();
        let mut last_reading = now_ms();
        loop {
            let now = now_ms();
            if now < std::mem::replace(&mut last_reading, now) {
                // The clock was set back, so the planned scan may be too late.
                self.scan_by(now);
            }
            self.scan_by(wakeup.due_ms.swap(i64::MAX, Ordering::AcqRel));
            let mut result = Ok(());
            if now >= self.scan_at_ms && Instant::now() >= self.rest_until {
                result = self.scan(now).await;
            } else if Instant::now() >= poll_at {
                poll_at = Instant::now() + POLL_INTERVAL;
                result = self.poll(now).await;
            }
            if let Err(error) = result {
                tracing::debug!(database = %self.database, %error, "cannot look for due alarms");
                self.scan_by(now + RESCAN_DELAY_MS);
            }
            let until_scan = between(now_ms(), self.scan_at_ms).min(POLL_INTERVAL);
            let wake_at = (Instant::now() + until_scan)
                .max(self.rest_until)
                .min(poll_at);
            tokio::select! {
                () = tokio::time::sleep_until(wake_at.into()) => {}
                () = wakeup.notify.notified() => {}
                Some(ended) = self.tasks.join_next() => self.finish(ended),
            }
        }
    }

    fn scan_by(&mut self, time_ms: i64) {
        self.scan_at_ms = self.scan_at_ms.min(time_ms);
    }

    /// Plans a scan for the earliest alarm. A database that has not changed is not queried.
    async fn poll(&mut self, now: i64) -> Result<(), SqlError> {
        self.backoff.forget_old(Instant::now());
        self.sample_runs();
        self.release_if_unable().await;
        if self.alarms.cluster.data().applied_to(&self.database) != self.probed_index {
            let earliest = self.probe(now).await?;
            self.scan_by(earliest);
        }
        Ok(())
    }

    fn can_run(&self) -> bool {
        let cluster = &self.alarms.cluster;
        cluster.data().has_usable_replica(&self.database)
            && !cluster.wrong_clocks().contains(&cluster.node_id())
    }

    /// Leaves this node's shards to other replicas while it cannot run their alarms.
    async fn release_if_unable(&mut self) {
        if !self.can_run() {
            if Instant::now() < self.release_at {
                return;
            }
            let ownership = &self.alarms.ownership;
            ownership.release_stale_rows(&self.database).await;
        }
        self.release_at = Instant::now() + RELEASE_INTERVAL;
    }

    /// The earliest due time in all shards, because any of them may lose its owner. It is `now` if an alarm is overdue.
    async fn probe(&mut self, now: i64) -> Result<i64, SqlError> {
        let index = self.alarms.cluster.data().applied_to(&self.database);
        let shards: Vec<Shard> = Shard::all().collect();
        let store = &self.alarms.store;
        let found = store
            .due_alarms(&self.database, now, &shards, 1, None)
            .await?;
        self.probed_index = index;
        if found.objects.is_empty() {
            Ok(found.next_due.unwrap_or(i64::MAX))
        } else {
            Ok(now)
        }
    }

    /// Starts this node's alarms that are due at `now`, and plans the next scan.
    async fn scan(&mut self, now: i64) -> Result<(), SqlError> {
        let wanted = if self.can_run() {
            self.alarms.ownership.wanted(&self.database).await
        } else {
            None
        };
        let Some(wanted) = wanted else {
            self.scan_at_ms = now + RESCAN_DELAY_MS;
            return Ok(());
        };
        self.scan_at_ms = i64::MAX;
        self.rest_until = Instant::now() + SCAN_GAP_MIN;
        let next_own = self.start_due(&wanted.first_choice, now).await?;
        self.scan_by(next_own.unwrap_or(i64::MAX));
        self.start_due(&wanted.fallback, now - FALLBACK_DELAY_MS)
            .await?;
        let earliest = self.probe(now).await?;
        self.scan_by(earliest.max(now + RESCAN_DELAY_MS));
        Ok(())
    }

    /// Starts the alarms of these shards that were due at `time_ms`, earliest first. Returns the next due time.
    async fn start_due(&mut self, shards: &[Shard], time_ms: i64) -> Result<Option<i64>, SqlError> {
        let mut cursor = None;
        let mut wasted = Duration::ZERO;
        loop {
            let began = Instant::now();
            let store = &self.alarms.store;
            let page = store
                .due_alarms(&self.database, time_ms, shards, PAGE_ALARMS, cursor)
                .await?;
            let mut has_started = false;
            for alarm in page.objects {
                has_started |= self.start(alarm.key, alarm.due).await;
            }
            cursor = page.more;
            if cursor.is_none() {
                let rest = (wasted * REST_RATIO).min(REST_MAX);
                self.rest_until = self.rest_until.max(Instant::now() + rest);
                return Ok(page.next_due);
            }
            if !has_started {
                wasted += began.elapsed();
            }
        }
    }

    /// Finds the alarms that wait. A short wait does not count, because every alarm waits for its commit.
    fn sample_runs(&mut self) {
        if self.sampled_at.elapsed() < SAMPLE_INTERVAL {
            return;
        }
        self.sampled_at = Instant::now();
        for (key, run) in &mut self.runs {
            let is_new = run.started.elapsed() < 2 * SAMPLE_INTERVAL;
            run.set_active(is_new || !self.alarms.instances.is_waiting(&self.database, *key));
        }
    }

    fn may_start_another(&mut self) -> bool {
        self.sample_runs();
        let running = self.runs.len();
        let active = self.runs.values().filter(|run| run.is_active).count();
        has_free_slot(active, self.alarms.active.load(Ordering::Relaxed))
            && (running < NAMESPACE_RUNNING_MAX
                || self
                    .alarms
                    .instances
                    .has_room_for_alarm(&self.database, running))
    }

    /// Waits for a concurrency slot and starts an alarm, unless it is running or paused. Returns whether it started.
    async fn start(&mut self, key: ObjectKey, due_ms: i64) -> bool {
        loop {
            if let Some(run) = self.runs.get_mut(&key) {
                run.was_skipped = true;
                return false;
            }
            if self.backoff.is_paused(key, Instant::now()) {
                return false;
            }
            if self.may_start_another() {
                break;
            }
            // The timeout notices alarms that wait, and the slots that other namespaces free.
            let ended = tokio::time::timeout(SAMPLE_INTERVAL, self.tasks.join_next()).await;
            if let Ok(Some(ended)) = ended {
                self.finish(ended);
            }
        }
        let instances = self.alarms.instances.clone();
        let database = self.database.clone();
        let running = async move { (key, instances.run_alarm(&database, key).await) };
        self.alarms.active.fetch_add(1, Ordering::Relaxed);
        self.alarms.metrics.running.inc();
        let run = Run {
            alarms: Arc::clone(&self.alarms),
            task: self.tasks.spawn(running).id(),
            delay: between(due_ms, now_ms()),
            was_skipped: false,
            started: Instant::now(),
            is_active: true,
        };
        self.runs.insert(key, run);
        true
    }

    fn finish(&mut self, ended: Result<(ObjectKey, AlarmOutcome), JoinError>) {
        let (key, outcome) = match ended {
            Ok(ended) => ended,
            Err(error) => {
                self.runs.retain(|_, run| run.task != error.id());
                return;
            }
        };
        let Some(run) = self.runs.remove(&key) else {
            return;
        };
        match outcome {
            AlarmOutcome::Done => {
                self.alarms.metrics.delay.observe(run.delay.as_secs_f64());
                self.backoff.record_done(key);
                if run.was_skipped {
                    self.scan_by(now_ms());
                }
            }
            AlarmOutcome::Postponed => {
                self.alarms.metrics.postponed.inc();
                self.backoff.record_postponed(key, Instant::now());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_namespaces_cannot_take_the_last_slot_of_a_namespace() {
        assert!(has_free_slot(0, NODE_RUNNING_MAX));
        assert!(!has_free_slot(1, NODE_RUNNING_MAX));
        assert!(has_free_slot(
            NAMESPACE_RUNNING_MAX - 1,
            NODE_RUNNING_MAX - 1
        ));
        assert!(!has_free_slot(NAMESPACE_RUNNING_MAX, NAMESPACE_RUNNING_MAX));
    }
}
