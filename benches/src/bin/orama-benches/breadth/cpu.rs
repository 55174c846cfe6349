//! Reads the CPU time of processes.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;

use anyhow::Context as _;

/// The CPU time that a process, and the children that it has waited for, have used up to a moment.
pub(super) struct Stopwatch {
    pid: u32,
    /// In nanoseconds. The process's own total has only steps of 10 ms.
    threads: HashMap<OsString, u64>,
    children: f64,
}

impl Stopwatch {
    pub(super) fn start(pid: u32) -> anyhow::Result<Self> {
        let mut threads = HashMap::new();
        for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
            let thread = thread?;
            // A thread ends only after it has been idle for seconds.
            if let Ok(stat) = fs::read_to_string(thread.path().join("schedstat")) {
                let nanos = stat.split(' ').next().context("empty schedstat")?;
                threads.insert(thread.file_name(), nanos.parse()?);
            }
        }
        let children = children_seconds(pid)?;
        Ok(Self {
            pid,
            threads,
            children,
        })
    }

    pub(super) fn seconds(&self) -> anyhow::Result<f64> {
        let now = Self::start(self.pid)?;
        let used =
            |(id, nanos): (_, &u64)| nanos.saturating_sub(*self.threads.get(id).unwrap_or(&0));
        let nanos: u64 = now.threads.iter().map(used).sum();
        Ok(nanos as f64 / 1e9 + now.children - self.children)
    }
}

/// The CPU time of the children that a process has waited for, in steps of 10 ms.
pub(super) fn children_seconds(pid: u32) -> anyhow::Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("no name in stat")?;
    let ticks = fields.split_whitespace().skip(13).take(2);
    Ok(ticks.map(str::parse::<f64>).sum::<Result<f64, _>>()? / 100.0)
}
