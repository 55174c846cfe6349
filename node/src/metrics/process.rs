//! Metrics of this process from the kernel, with the names that Prometheus client libraries agree on. They are
//! read for each scrape, and are zero where /proc is missing.

use std::path::Path;

use prometheus::{Counter, Gauge};

orama_proto::metrics! {
    pub(super) struct ProcessMetrics {
        /// Resident memory
        resident: Gauge("process_resident_memory_bytes"),
        /// Open file descriptors
        open_fds: Gauge("process_open_fds"),
        /// Limit of open file descriptors
        max_fds: Gauge("process_max_fds"),
        /// Threads
        threads: Gauge("process_threads"),
        /// CPU time, user and system
        cpu: Counter("process_cpu_seconds_total"),
        /// CPU time of the compiler processes that have ended, which process_cpu_seconds_total excludes
        compiler_cpu: Counter("orama_compiler_cpu_seconds_total"),
        /// Free bytes on the disk of the data directory
        free: Gauge("orama_disk_free_bytes"),
        /// Free share of that disk's bytes or inodes, whichever is less
        free_ratio: Gauge("orama_disk_free_ratio"),
    }
}

/// Ticks per second in /proc/self/stat. The kernel's ABI fixes this at 100.
const TICKS_PER_SECOND: f64 = 100.0;

impl ProcessMetrics {
    /// Reads the current values.
    pub(super) fn refresh(&self, data_dir: &Path) {
        let free = orama_cluster::free_bytes(data_dir);
        self.free
            .set(free.map_or(f64::INFINITY, |bytes| bytes as f64));
        self.free_ratio
            .set(orama_cluster::free_ratio(data_dir).unwrap_or(1.0));
        if let Ok(entries) = std::fs::read_dir("/proc/self/fd") {
            self.open_fds.set(entries.count() as f64);
        }
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
        self.max_fds
            .set(limit.current.map_or(f64::INFINITY, |n| n as f64));
        let Ok(stat) = std::fs::read_to_string("/proc/self/stat") else {
            return;
        };
        // Splits at the last `)`, because the command name may contain spaces and parentheses.
        let fields: Vec<f64> = stat
            .rsplit_once(')')
            .map_or("", |(_, rest)| rest)
            .split_whitespace()
            .map(|field| field.parse().unwrap_or(0.0))
            .collect();
        // Takes a field number from proc(5). `fields` starts at field 3.
        let field = |number: usize| fields.get(number - 3).copied().unwrap_or(0.0);
        let cpu = (field(14) + field(15)) / TICKS_PER_SECOND;
        self.cpu.inc_by((cpu - self.cpu.get()).max(0.0));
        let of_children = (field(16) + field(17)) / TICKS_PER_SECOND;
        self.compiler_cpu
            .inc_by((of_children - self.compiler_cpu.get()).max(0.0));
        self.threads.set(field(20));
        self.resident
            .set(field(24) * rustix::param::page_size() as f64);
    }
}
