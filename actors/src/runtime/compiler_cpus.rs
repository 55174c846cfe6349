//! Decides how many CPUs a compiler uses.
//!
//! All compilers together own half of the CPUs. A compiler that starts on an idle node borrows as many again, by
//! running twice as many threads. While the node has work of its own, all these threads are confined to as many CPUs
//! as the compiler owns.
//!
//! Running the borrowed threads at idle priority would not do. They would still use up a cgroup's quota, and on a busy
//! node the compilation would wait for the functions that a starved thread has taken from rayon's queue.

use std::convert::Infallible;
use std::fs;
use std::num::NonZero;
use std::time::{Duration, Instant};

use orama_proto::limits::KIB;
use rustix::process::{Pid, getpriority_process, setpriority_process};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use rustix::time::{ClockId, clock_gettime};

/// The maximum number of threads of one compiler, which bounds its memory on a machine with many CPUs.
const THREADS_MAX: usize = 8;
/// A smaller module is compiled too quickly to gain from more threads.
const WORTH_BORROWING_BYTES: usize = 128 * KIB;
/// How long the node's CPU time is measured for each decision.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(25);
/// The node is idle while it uses less than this part of one CPU. Its timers and heartbeats take up to half of that.
const IDLE_BELOW: f64 = 0.08;
/// Halves a thread's weight in the scheduler, so that twice as many threads weigh as much as the compiler's own.
const HALF_WEIGHT_NICENESS: i32 = 3;

/// How the compilers of a node share their half of the CPUs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CpuShares {
    /// The number of concurrent compilations. With enough CPUs it is more than one, so that an expensive module does
    /// not delay all others.
    pub(super) at_once: usize,
    /// The threads of each compiler that starts on an idle node.
    pub(super) threads: Threads,
}

impl CpuShares {
    pub(super) fn for_this_machine() -> Self {
        Self::for_cpus(std::thread::available_parallelism().map_or(1, NonZero::get))
    }

    pub(super) fn for_cpus(cpus: usize) -> Self {
        let half = (cpus / 2).max(1);
        let at_once = half.min(2);
        let own = (half / at_once).min(THREADS_MAX);
        let can_double = 2 * own <= cpus.min(THREADS_MAX);
        let borrowed = if can_double { own } else { 0 };
        Self {
            at_once,
            threads: Threads { own, borrowed },
        }
    }
}

/// The threads of one compiler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Threads {
    own: usize,
    borrowed: usize,
}

impl Threads {
    pub(super) fn total(self) -> usize {
        self.own + self.borrowed
    }

    pub(super) fn is_borrowing(self) -> bool {
        self.borrowed > 0
    }

    pub(super) fn without_borrowed(self) -> Self {
        Self {
            borrowed: 0,
            ..self
        }
    }

    /// The threads for a module whose compilation starts now.
    pub(super) async fn available_for(self, wasm_bytes: usize) -> Self {
        if self.is_borrowing() && wasm_bytes >= WORTH_BORROWING_BYTES && is_node_idle().await {
            self
        } else {
            self.without_borrowed()
        }
    }

    /// Lowers the weight of a compiler that borrows. Its threads inherit the weight, so call this before the compiler
    /// gets its input.
    pub(super) fn lower_weight(self, compiler: Pid) {
        if self.is_borrowing()
            && let Err(error) = getpriority_process(Some(compiler))
                .and_then(|nice| setpriority_process(Some(compiler), nice + HALF_WEIGHT_NICENESS))
        {
            tracing::debug!(%error, "the compiler keeps the node's priority");
        }
    }

    /// Takes the borrowed CPUs back whenever the node needs them. Drop this future once the compiler is reaped, since
    /// its process id may be reused.
    pub(super) async fn supervise(self, compiler: Pid) -> Infallible {
        if !self.is_borrowing() {
            return std::future::pending().await;
        }
        loop {
            // Repeated even without a change, because a thread may have started during the previous call.
            let is_idle = is_node_idle().await;
            self.set_cpus(compiler, is_idle);
        }
    }

    fn set_cpus(self, compiler: Pid, is_idle: bool) {
        let Ok(allowed) = sched_getaffinity(None) else {
            return;
        };
        let threads = threads_of(compiler);
        let cpus = if is_idle {
            allowed
        } else {
            let in_use = threads.iter().filter_map(|id| last_cpu(compiler, *id));
            choose_cpus(self.own, in_use, &allowed)
        };
        for thread in threads {
            // Fails if the thread has exited.
            let _ = sched_setaffinity(Some(thread), &cpus);
        }
    }
}

/// Measures the CPU time of the node's process, which does not include its compilers.
async fn is_node_idle() -> bool {
    let cpu_time =
        || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
    let started_at = Instant::now();
    let before = cpu_time();
    tokio::time::sleep(SAMPLE_INTERVAL).await;
    cpu_time().saturating_sub(before) < started_at.elapsed().mul_f64(IDLE_BELOW)
}

/// The threads of a process, newest first: a compiler's main thread only waits for the others.
fn threads_of(process: Pid) -> Vec<Pid> {
    let Ok(entries) = fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero())) else {
        return Vec::new();
    };
    let id = |entry: fs::DirEntry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
    let mut threads: Vec<Pid> = entries.flatten().filter_map(id).collect();
    threads.reverse();
    threads
}

/// The CPU on which a thread last ran.
fn last_cpu(process: Pid, thread: Pid) -> Option<usize> {
    let process = process.as_raw_nonzero();
    let thread = thread.as_raw_nonzero();
    let stat = fs::read_to_string(format!("/proc/{process}/task/{thread}/stat")).ok()?;
    // It is field 39. Field 2 is the name in parentheses, which may contain spaces.
    let (_, from_third) = stat.rsplit_once(')')?;
    from_third.split_whitespace().nth(39 - 3)?.parse().ok()
}

/// Chooses `count` of the allowed CPUs. It prefers the CPUs that are `in_use`, where the scheduler has found room.
fn choose_cpus(count: usize, in_use: impl Iterator<Item = usize>, allowed: &CpuSet) -> CpuSet {
    let mut chosen = CpuSet::new();
    for cpu in in_use.chain(0..CpuSet::MAX_CPU) {
        if chosen.count() as usize == count {
            break;
        }
        if cpu < CpuSet::MAX_CPU && allowed.is_set(cpu) {
            chosen.set(cpu);
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    const DOUBLED: Threads = Threads {
        own: 1,
        borrowed: 1,
    };

    fn members(cpus: &CpuSet) -> Vec<usize> {
        let all = 0..CpuSet::MAX_CPU;
        all.filter(|cpu| cpus.is_set(*cpu)).collect()
    }

    #[test]
    fn compilers_own_half_of_the_cpus_and_borrow_the_rest() {
        for (cpus, expected) in [
            (1, (1, 1, 0)),
            (2, (1, 1, 1)),
            (3, (1, 1, 1)),
            (4, (2, 1, 1)),
            (16, (2, 4, 4)),
            (64, (2, 8, 0)),
        ] {
            let CpuShares { at_once, threads } = CpuShares::for_cpus(cpus);
            assert_eq!((at_once, threads.own, threads.borrowed), expected, "{cpus}");
        }
    }

    #[test]
    fn allowed_cpus_that_are_in_use_are_preferred() {
        let mut allowed = CpuSet::new();
        for cpu in [2, 3, 5, 7] {
            allowed.set(cpu);
        }
        let choose = |in_use: &[usize]| members(&choose_cpus(2, in_use.iter().copied(), &allowed));
        assert_eq!(choose(&[7, 7, 5, 3]), [5, 7]);
        assert_eq!(choose(&[4, usize::MAX, 5]), [2, 5]);
    }

    #[tokio::test]
    async fn a_small_module_borrows_nothing() {
        let threads = DOUBLED.available_for(WORTH_BORROWING_BYTES - 1).await;
        assert_eq!(threads.total(), 1);
    }

    #[test]
    fn a_compiler_is_confined_only_while_the_node_is_busy() {
        let mut command = Command::new("/bin/cat");
        let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
        let pid = Pid::from_child(&child);
        let cpus = |pid| members(&sched_getaffinity(pid).unwrap());

        DOUBLED.lower_weight(pid);
        let lowered = getpriority_process(None).unwrap() + HALF_WEIGHT_NICENESS;
        assert_eq!(getpriority_process(Some(pid)).unwrap(), lowered.min(19));

        assert!(cpus(None).contains(&last_cpu(pid, pid).unwrap()));
        DOUBLED.set_cpus(pid, false);
        assert_eq!(cpus(Some(pid)).len(), 1);
        DOUBLED.set_cpus(pid, true);
        assert_eq!(cpus(Some(pid)), cpus(None));
        // `wait` closes the child's stdin, which ends it.
        child.wait().unwrap();
    }
}
