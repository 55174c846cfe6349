//! CPU accounting: what each function costs, how much work waits for this node's CPU, and the order in which
//! invocations start. Routing, event dispatch and load shedding decide by these figures. See `OVERVIEW.md`.

mod billing;
mod cost;
mod meter;
mod node_load;
mod shedding;

use std::sync::Arc;
use std::time::Duration;

use orama_proto::metrics::Metric;
use prometheus::{PullingGauge, Registry};

pub(crate) use billing::{bill_polls, billed, thread_cpu_time};
pub(crate) use cost::{CHEAP, Cost, FunctionCost};
pub(crate) use meter::Meter;
pub(crate) use node_load::{NodeLoad, Work};
pub(crate) use shedding::Shedder;

use super::queue::QueueMetrics;
use crate::instrumentation::metering::Metering;
use cost::CostTable;

/// A node's CPU capacity, and its behaviour under overload.
#[derive(Debug, Clone, Copy)]
pub struct CpuOptions {
    /// The quota of the node's cgroup in cores, or else the number of cores.
    pub cores: f64,
    /// Threads that run HTTP invocations.
    pub threads: usize,
    /// The queueing delay above which HTTP invocations are rejected; `None` to let them wait.
    pub shed_above: Option<Duration>,
}

impl Default for CpuOptions {
    fn default() -> Self {
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            cores: threads as f64,
            threads,
            shed_above: None,
        }
    }
}

/// The CPU accounts of a node.
pub(crate) struct Cpu {
    pub(crate) node: NodeLoad,
    pub(crate) costs: CostTable,
    pub(crate) shedder: Option<Shedder>,
    pub(crate) queue_metrics: QueueMetrics,
}

impl Cpu {
    pub(crate) fn new(
        options: CpuOptions,
        metering: Metering,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let cpu = Arc::new(Self {
            node: NodeLoad::new(options.cores, options.threads),
            costs: CostTable::new(metering),
            shedder: options.shed_above.map(Shedder::new),
            queue_metrics: QueueMetrics::register(registry)?,
        });
        let gauge = |name: &str, help: &str, read: fn(&Self) -> f64| {
            let cpu = Arc::clone(&cpu);
            PullingGauge::register(registry, name, help, Box::new(move || read(&cpu)))
        };
        gauge(
            "orama_cpu_capacity_cores",
            "CPU capacity of the node: its cgroup quota or its cores, and less under CPU contention.",
            |cpu| cpu.node.now().cores(),
        )?;
        gauge(
            "orama_cpu_utilization_ratio",
            "Recent CPU utilization as a share of the node's capacity, from 0 to 1.",
            |cpu| f64::from(cpu.node.now().utilization_percent) / 100.0,
        )?;
        gauge(
            "orama_cpu_queue_seconds",
            "Estimated time that the node needs for the invocations that run or wait for its CPU.",
            |cpu| cpu.node.now().delay().as_secs_f64(),
        )?;
        gauge(
            "orama_cpu_profiled_functions",
            "Function versions whose CPU time per invocation the node tracks.",
            |cpu| cpu.costs.len() as f64,
        )?;
        Ok(cpu)
    }
}

/// Reads a CPU time clock.
fn cpu_time(clock: rustix::time::ClockId) -> Duration {
    rustix::time::clock_gettime(clock)
        .try_into()
        .unwrap_or_default()
}
