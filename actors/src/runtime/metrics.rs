//! Metrics of the runtime.

use orama_proto::metrics::Counters;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Histogram, HistogramOpts, IntCounter, IntGauge, Registry};
use wasmtime::{Engine, EngineWeak};

/// Each runtime has its own.
pub(crate) struct Metrics {
    pub(crate) compilations: IntCounter,
    pub(crate) compile_seconds: Histogram,
    pub(crate) cache_hits: IntCounter,
    pub(crate) cache_damaged: IntCounter,
    pub(crate) snapshots: Counters,
    pub(crate) modules_loaded: IntGauge,
    pub(crate) modules_evicted: IntCounter,
    pub(crate) running: IntGauge,
    pub(crate) refused: IntCounter,
}

/// Metrics of the memory that finished instances keep resident. The pool is asked when they are read.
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
    pub(crate) fn register(
        registry: &Registry,
        engine: &Engine,
        warm_memory: usize,
    ) -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str| {
            let metric = IntCounter::new(name, help)?;
            registry.register(Box::new(metric.clone()))?;
            Ok::<_, prometheus::Error>(metric)
        };
        let gauge = |name: &str, help: &str| {
            let metric = IntGauge::new(name, help)?;
            registry.register(Box::new(metric.clone()))?;
            Ok::<_, prometheus::Error>(metric)
        };
        registry.register(Box::new(WarmMemory {
            gauge: IntGauge::new(
                "orama_runtime_warm_memory_bytes",
                "Memory of finished instances that is kept resident for reuse.",
            )?,
            engine: engine.weak(),
        }))?;
        gauge(
            "orama_runtime_warm_memory_limit_bytes",
            "Upper limit of orama_runtime_warm_memory_bytes.",
        )?
        .set(i64::try_from(warm_memory).unwrap_or(i64::MAX));
        let compile_seconds = Histogram::with_opts(
            HistogramOpts::new(
                "orama_runtime_compile_seconds",
                "Time to validate and compile a module.",
            )
            .buckets(vec![0.01, 0.05, 0.1, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0]),
        )?;
        registry.register(Box::new(compile_seconds.clone()))?;
        super::operations::register_metrics(registry)?;
        Ok(Self {
            compilations: counter(
                "orama_runtime_compilations_total",
                "Modules compiled; a module found in the cache is not compiled again.",
            )?,
            compile_seconds,
            cache_hits: counter(
                "orama_runtime_cache_hits_total",
                "Modules loaded from the compiled cache on disk.",
            )?,
            cache_damaged: counter(
                "orama_runtime_cache_damaged_total",
                "Files removed from the compiled cache because they were corrupt or incompatible.",
            )?,
            snapshots: Counters::register(
                registry,
                "orama_runtime_snapshots_total",
                "Attempts to create or load a function snapshot, by result.",
                &[("result", &["ready", "refused", "failed"])],
            )?,
            modules_loaded: gauge("orama_runtime_modules_loaded", "Modules ready in memory.")?,
            modules_evicted: counter(
                "orama_runtime_modules_evicted_total",
                "Modules evicted from memory.",
            )?,
            running: gauge(
                "orama_runtime_instances",
                "Live function instances, including those waiting for a host function.",
            )?,
            refused: counter(
                "orama_runtime_instances_refused_total",
                "Invocations for which no instance could be created.",
            )?,
        })
    }
}
