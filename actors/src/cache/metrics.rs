//! Metrics of the caches.

use orama_cluster::live::LiveValue;
use orama_proto::metrics::Counters;
use prometheus::Registry;

pub(super) struct Metrics {
    reads: Counters,
    changes: Counters,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        Ok(Self {
            reads: Counters::register(
                registry,
                "orama_cache_reads_total",
                "Cache keys read, by hit or miss.",
                &[("result", &["hit", "miss"])],
            )?,
            changes: Counters::register(
                registry,
                "orama_cache_changes_total",
                "Cache writes, by result.",
                &[("result", &["ok", "failed"])],
            )?,
        })
    }

    pub(super) fn read(&self, values: &[Option<LiveValue>]) {
        let hits = values.iter().flatten().count() as u64;
        let misses = values.len() as u64 - hits;
        self.reads.with_label_values(&["hit"]).inc_by(hits);
        self.reads.with_label_values(&["miss"]).inc_by(misses);
    }

    pub(super) fn changed(&self, ok: bool) {
        let result = if ok { "ok" } else { "failed" };
        self.changes.with_label_values(&[result]).inc();
    }
}
