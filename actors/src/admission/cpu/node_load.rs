//! How much CPU this node really gets, and how much work waits for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use orama_proto::load::CpuLoad;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use rustix::time::ClockId;

use super::cpu_time;

/// Reading the process's CPU clock visits all its threads, so it is read at most this often.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(1);
/// The time constant of the moving averages, in seconds.
const SMOOTHING: f64 = 0.5;
/// Seconds of uncontended running that are added to the measurements, so that an idle node counts as uncontended.
const ASSUMED_RUNNING: f64 = 0.01;
/// The utilization that a node aims for while it can forward work to peers. At 100% of the cgroup quota, the kernel
/// would throttle the whole process, which also stalls forwarding.
const TARGET_UTILIZATION: f64 = 0.9;
/// CPU time above the target that is not yet reported as load, in seconds at full capacity.
const BURST: f64 = 0.03;
/// The delay in seconds that represents unmeasured work (cheap functions, SQL, consensus) on a saturated node. It grows
/// linearly from zero at `BUSY_UTILIZATION` to this value at the target.
const SATURATED_DELAY: f64 = 0.02;
const BUSY_UTILIZATION: f64 = 0.7;
/// A node is saturated when its start queues hold this many seconds of work.
const SATURATED_QUEUE: f64 = 0.1;
/// A member that workers wait for starts its own invocations from the CPU that is left below this utilization.
const SPARE_BELOW: f64 = 0.85;
/// The share of the capacity that those invocations get even if none is left.
const RESERVED_SHARE: f64 = 0.05;
/// The most CPU time that has to be made up for, in seconds at full capacity.
const DEBT_MAX: f64 = 0.1;

/// The load of this node.
pub(crate) struct NodeLoad {
    /// Microseconds of CPU time that runnable invocations still need.
    runnable: Arc<AtomicU64>,
    /// The part of that which is in start queues.
    queued: Arc<AtomicU64>,
    /// Microseconds of CPU time expected for the invocations that were forwarded to peers.
    forwarded: Arc<AtomicU64>,
    /// CPU time and wall time in which guests ran since the last sample, in nanoseconds.
    ran: (AtomicU64, AtomicU64),
    model: Mutex<(Model, Instant, Duration)>,
}

impl NodeLoad {
    pub(super) fn new(cores: f64, threads: usize) -> Self {
        let model = Model::new(cores, threads);
        Self {
            runnable: Arc::default(),
            queued: Arc::default(),
            forwarded: Arc::default(),
            ran: Default::default(),
            model: Mutex::new((model, Instant::now(), cpu_time(ClockId::ProcessCPUTime))),
        }
    }

    /// Counts work that waits for this node's CPU.
    pub(crate) fn runnable(&self, cpu: Duration) -> Work {
        Work::new(&self.runnable, cpu)
    }

    /// Counts runnable work that has not started, because other invocations of its function occupy the thread.
    pub(super) fn queued(&self, cpu: Duration) -> Work {
        Work::new(&self.queued, cpu)
    }

    /// Counts work that a peer does for this node.
    pub(crate) fn forwarded(&self, cpu: Duration) -> Work {
        Work::new(&self.forwarded, cpu)
    }

    /// Records that a guest used `cpu` of CPU time during `wall` of wall time.
    pub(super) fn ran(&self, cpu: Duration, wall: Duration) {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(0);
        self.ran.0.fetch_add(nanos(cpu), Ordering::Relaxed);
        self.ran.1.fetch_add(nanos(wall), Ordering::Relaxed);
    }

    pub(crate) fn now(&self) -> CpuLoad {
        self.sampled().load(seconds(&self.runnable))
    }

    /// How full the CPU is, from 0 to 1.
    pub(crate) fn saturation(&self) -> f64 {
        self.sampled().saturation(seconds(&self.queued))
    }

    /// Whether an invocation that needs this much CPU time can start without delaying the node's other work.
    pub(crate) fn take_spare(&self, cpu: Duration) -> bool {
        self.sampled().take_spare(cpu.as_secs_f64())
    }

    fn sampled(&self) -> MappedMutexGuard<'_, Model> {
        let mut state = self.model.lock();
        let (model, sampled_at, used_before) = &mut *state;
        let elapsed = sampled_at.elapsed();
        if elapsed >= SAMPLE_INTERVAL {
            let take = |nanos: &AtomicU64| nanos.swap(0, Ordering::Relaxed) as f64 / 1e9;
            let used = cpu_time(ClockId::ProcessCPUTime);
            model.advance(&Sample {
                elapsed: elapsed.as_secs_f64(),
                used: used.saturating_sub(*used_before).as_secs_f64(),
                guest_cpu: take(&self.ran.0),
                guest_wall: take(&self.ran.1),
                forwarded: seconds(&self.forwarded),
            });
            *sampled_at += elapsed;
            *used_before = used;
        }
        MutexGuard::map(state, |(model, ..)| model)
    }
}

fn seconds(micros: &AtomicU64) -> f64 {
    micros.load(Ordering::Relaxed) as f64 / 1e6
}

/// CPU time that is part of a total until this is dropped.
pub(crate) struct Work {
    total: Arc<AtomicU64>,
    micros: u64,
}

impl Work {
    pub(super) fn new(total: &Arc<AtomicU64>, cpu: Duration) -> Self {
        let total = Arc::clone(total);
        let mut work = Self { total, micros: 0 };
        work.set(cpu);
        work
    }

    pub(super) fn set(&mut self, cpu: Duration) {
        let micros = u64::try_from(cpu.as_micros()).unwrap_or(0);
        // If the value shrinks, the difference wraps around and `fetch_add` subtracts.
        let change = micros.wrapping_sub(self.micros);
        self.total.fetch_add(change, Ordering::Relaxed);
        self.micros = micros;
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        self.set(Duration::ZERO);
    }
}

/// The measurements of one interval, in seconds.
struct Sample {
    elapsed: f64,
    /// CPU time of the whole process.
    used: f64,
    guest_cpu: f64,
    guest_wall: f64,
    /// Unfinished work that was forwarded to peers, at the end of the interval.
    forwarded: f64,
}

/// The load calculation, which reads no clocks. Times are in seconds, and rates in cores.
#[derive(Default)]
struct Model {
    cores: f64,
    threads: f64,
    usage: f64,
    guest_cpu: f64,
    guest_wall: f64,
    /// CPU time that was used beyond the target utilization: a leaky bucket.
    excess: f64,
    /// CPU time that was left below [`SPARE_BELOW`]: a token bucket, which can be overdrawn.
    spare: f64,
    /// The same for [`RESERVED_SHARE`].
    reserved: f64,
}

impl Model {
    fn new(cores: f64, threads: usize) -> Self {
        Self {
            cores,
            threads: threads as f64,
            ..Self::default()
        }
    }

    fn advance(&mut self, sample: &Sample) {
        let decay = (-sample.elapsed / SMOOTHING).exp();
        self.usage = self.usage * decay + sample.used / sample.elapsed * (1.0 - decay);
        // Treat guest time as spread evenly over the interval, so that it also decays during a long idle interval.
        let sample_weight = (1.0 - decay) * SMOOTHING / sample.elapsed;
        self.guest_cpu = self.guest_cpu * decay + sample.guest_cpu * sample_weight;
        self.guest_wall = self.guest_wall * decay + sample.guest_wall * sample_weight;
        let capacity = self.capacity();
        // Cap the excess in proportion to the forwarded work. A forwarding node can then report as much load as its
        // peers without queueing work itself, while a node that forwards nothing uses its whole quota.
        let max_excess = BURST * capacity + 2.0 * sample.forwarded;
        let allowed = TARGET_UTILIZATION * capacity * sample.elapsed;
        self.excess = (self.excess + sample.used - allowed)
            .min(max_excess)
            .max(0.0);
        let bounded = |tokens: f64| tokens.clamp(-DEBT_MAX * capacity, BURST * capacity);
        self.spare = bounded(self.spare + SPARE_BELOW * capacity * sample.elapsed - sample.used);
        self.reserved = bounded(self.reserved + RESERVED_SHARE * capacity * sample.elapsed);
    }

    /// The next sample takes the invocation's CPU time from `spare`, with that of its HTTP and SQL.
    fn take_spare(&mut self, cpu: f64) -> bool {
        if self.spare > 0.0 || self.usage < BUSY_UTILIZATION * self.capacity() {
            return true;
        }
        let has_reserved = self.reserved > 0.0;
        if has_reserved {
            self.reserved -= cpu;
        }
        has_reserved
    }

    /// The available cores: the CPU share that runnable threads actually get, capped by the quota.
    fn capacity(&self) -> f64 {
        let share = (self.guest_cpu + ASSUMED_RUNNING) / (self.guest_wall + ASSUMED_RUNNING);
        let available = (self.threads * share.min(1.0)).max(self.usage);
        available.min(self.cores).max(0.001)
    }

    /// The capacity already lacks the time in which threads wait for a core. A queue can also grow on one thread while
    /// the others are idle.
    fn saturation(&self, queued: f64) -> f64 {
        (self.usage.max(queued / SATURATED_QUEUE) / self.capacity()).min(1.0)
    }

    fn load(&self, runnable: f64) -> CpuLoad {
        let capacity = self.capacity();
        let utilization = (self.usage / capacity).min(1.0);
        let saturation = (utilization - BUSY_UTILIZATION) / (TARGET_UTILIZATION - BUSY_UTILIZATION);
        let unmeasured = SATURATED_DELAY * saturation.clamp(0.0, 1.0) * capacity;
        let excess = (self.excess - BURST * capacity).max(0.0);
        // Casts from floats saturate.
        CpuLoad {
            work_us: ((runnable + unmeasured + excess) * 1e6) as u64,
            millicores: (capacity * 1e3).round() as u32,
            utilization_percent: (utilization * 100.0).round() as u8,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Five seconds in which the process uses `usage` cores, and guests get `share` of the time that they want.
    fn run(model: &mut Model, usage: f64, share: f64, forwarded: f64) -> CpuLoad {
        for _ in 0..500 {
            model.advance(&Sample {
                elapsed: 0.01,
                used: usage * 0.01,
                guest_cpu: usage * 0.01,
                guest_wall: usage * 0.01 / share,
                forwarded,
            });
        }
        model.load(0.0)
    }

    #[test]
    fn half_utilized_node_has_no_delay_and_full_capacity() {
        let load = run(&mut Model::new(0.4, 1), 0.2, 1.0, 0.0);
        let expected = CpuLoad {
            work_us: 0,
            millicores: 400,
            utilization_percent: 50,
        };
        assert_eq!(load, expected);
    }

    #[test]
    fn cpu_contention_lowers_capacity_until_the_node_is_idle() {
        let mut model = Model::new(4.0, 4);
        let contended = run(&mut model, 1.0, 0.25, 0.0);
        assert!(
            (990..1_030).contains(&contended.millicores),
            "{contended:?}"
        );
        assert!(contended.utilization_percent > 95);
        assert_eq!(run(&mut model, 0.0, 1.0, 0.0).millicores / 100, 39);
    }

    #[test]
    fn waiting_for_the_cpu_saturates_a_node_and_a_light_load_does_not() {
        let saturation = |usage, share, queued| {
            let mut model = Model::new(16.0, 16);
            run(&mut model, usage, share, 0.0);
            model.saturation(queued)
        };
        assert!(
            saturation(1.6, 0.1, 0.0) > 0.9,
            "all threads wait for a core"
        );
        assert_eq!(saturation(1.0, 1.0, 65.0), 1.0, "one thread has a queue");
        assert!(
            saturation(0.1, 0.1, 0.0) < 0.1,
            "a light load on a busy machine"
        );
        assert!(saturation(1.0, 1.0, 0.02) < 0.1, "a short queue");
    }

    #[test]
    fn usage_above_the_target_counts_only_while_forwarding() {
        let mut model = Model::new(0.5, 1);
        let alone = run(&mut model, 0.5, 0.5, 0.0).delay();
        assert!((19..=20).contains(&alone.as_millis()), "{alone:?}");
        let forwarding = run(&mut model, 0.5, 0.5, 0.1).delay();
        assert!(forwarding > Duration::from_millis(400), "{forwarding:?}");
        assert_eq!(run(&mut model, 0.3, 1.0, 0.1).work_us, 0);
    }

    /// The cores that an endless line of invocations of 2 ms gets on one core, beside `other` work.
    fn own_usage(other: f64) -> f64 {
        let mut model = Model::new(1.0, 1);
        let mut started = 0;
        for _ in 0..10_000 {
            let own = if model.take_spare(0.002) { 0.002 } else { 0.0 };
            started += u32::from(own > 0.0);
            model.advance(&Sample {
                elapsed: 0.002,
                used: own + other * 0.002,
                guest_cpu: own,
                guest_wall: own,
                forwarded: 0.0,
            });
        }
        f64::from(started) / 10_000.0
    }

    #[test]
    fn own_invocations_get_the_spare_cpu_and_a_minimum_share() {
        for (other, least, most) in [(0.0, 0.84, 0.9), (0.5, 0.34, 0.4), (0.95, 0.05, 0.08)] {
            let own = own_usage(other);
            assert!((least..most).contains(&own), "{own} beside {other}");
        }
    }

    #[test]
    fn work_counts_until_it_is_dropped() {
        let total = Arc::default();
        let first = Work::new(&total, Duration::from_micros(7));
        let mut second = Work::new(&total, Duration::from_micros(5));
        second.set(Duration::from_micros(2));
        assert_eq!(total.load(Ordering::Relaxed), 9);
        drop((first, second));
        assert_eq!(total.load(Ordering::Relaxed), 0);
    }
}
