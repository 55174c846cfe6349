//! Metrics of the runtime.

use orama_proto::metrics::{Counters, Metric};
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Histogram, IntCounter, IntGauge, Registry};
use wasmtime::{Engine, EngineWeak};

const BUCKETS: &[f64] = &[0.01, 0.05, 0.1, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0];

orama_proto::metrics! {
    /// Each runtime has its own.
    pub(crate) struct Metrics {
        /// Modules compiled; a module found in the cache is not compiled again.
        pub(crate) compilations: IntCounter("orama_runtime_compilations_total"),
        /// Time to validate and compile a module.
        pub(crate) compile_seconds: Histogram("orama_runtime_compile_seconds", BUCKETS),
        /// Modules, snapshots and script engines that this node fetched from a member instead of compiling them.
        pub(crate) code_fetched: IntCounter("orama_runtime_code_fetched_total"),
        /// Times that no member supplied compiled code: none had it, one had another release or CPU, or a transfer failed.
        pub(crate) code_not_fetched: Counters("orama_runtime_code_not_fetched_total", &[("reason", &["missing", "incompatible", "failed"])]),
        /// Modules loaded from the compiled cache on disk.
        pub(crate) cache_hits: IntCounter("orama_runtime_cache_hits_total"),
        /// Files removed from the compiled cache because they were corrupt or incompatible.
        pub(crate) cache_damaged: IntCounter("orama_runtime_cache_damaged_total"),
        /// Attempts to create or load a function snapshot, by result.
        pub(crate) snapshots: Counters("orama_runtime_snapshots_total", &[("result", &["ready", "refused", "failed"])]),
        /// Modules ready in memory.
        pub(crate) modules_loaded: IntGauge("orama_runtime_modules_loaded"),
        /// Estimated memory of the loaded modules, without the file pages that the kernel can reclaim.
        pub(crate) module_bytes: IntGauge("orama_runtime_module_memory_bytes"),
        /// Upper limit of orama_runtime_module_memory_bytes.
        pub(crate) module_bytes_limit: IntGauge("orama_runtime_module_memory_limit_bytes"),
        /// Compiled files that the loaded modules keep open and mapped.
        pub(crate) module_files: IntGauge("orama_runtime_module_files"),
        /// Upper limit of orama_runtime_module_files.
        pub(crate) module_files_limit: IntGauge("orama_runtime_module_files_limit"),
        /// Modules evicted because the loaded modules reached their limit of memory or files.
        pub(crate) modules_evicted: IntCounter("orama_runtime_modules_evicted_total"),
        /// Live function instances, including those waiting for a host function.
        pub(crate) running: IntGauge("orama_runtime_instances"),
        /// Invocations for which no instance could be created.
        pub(crate) rejected: IntCounter("orama_runtime_instances_refused_total"),
    }
}

/// Reports the memory that finished instances keep resident. It queries the pool on each scrape.
struct WarmMemory {
    gauge: IntGauge,
    engine: EngineWeak,
}

impl Collector for WarmMemory {
    fn desc(&self) -> Vec<&Desc> {
        self.gauge.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let engine = self.engine.upgrade();
        if let Some(pool) = engine.and_then(|engine| engine.pooling_allocator_metrics()) {
            let bytes = pool.unused_memory_bytes_resident() + pool.unused_table_bytes_resident();
            self.gauge.set(i64::try_from(bytes).unwrap_or(i64::MAX));
        }
        self.gauge.collect()
    }
}

impl Metrics {
    /// Also registers the metrics of warm memory and of operations.
    pub(crate) fn register_all(
        registry: &Registry,
        engine: &Engine,
        warm_memory: usize,
    ) -> Result<Self, prometheus::Error> {
        registry.register(Box::new(WarmMemory {
            gauge: IntGauge::new(
                "orama_runtime_warm_memory_bytes",
                "Memory of finished instances that is kept resident for reuse.",
            )?,
            engine: engine.weak(),
        }))?;
        IntGauge::register(
            registry,
            "orama_runtime_warm_memory_limit_bytes",
            "Upper limit of orama_runtime_warm_memory_bytes.",
            (),
        )?
        .set(i64::try_from(warm_memory).unwrap_or(i64::MAX));
        super::script::STACK_LIMIT.register_metrics("stacks", registry)?;
        super::operations::register_metrics(registry)?;
        super::socket_pair::register_metrics(registry)?;
        Self::register(registry)
    }
}
