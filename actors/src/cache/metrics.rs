//! Metrics of the caches.

use orama_cluster::live::LiveValue;
use orama_proto::metrics::Counters;

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Cache keys read, by hit or miss.
        reads: Counters("orama_cache_reads_total", &[("result", &["hit", "miss"])]),
        /// Cache writes, by result.
        changes: Counters("orama_cache_changes_total", &[("result", &["ok", "failed"])]),
    }
}

impl Metrics {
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
