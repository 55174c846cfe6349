//! Samples the storage of all namespaces, on the node that leads the platform's database.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::api::usage::Month;
use orama_proto::sql::{DatabaseId, SqlError};
use orama_proto::{RequestId, Timestamp};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Usage;
use super::retention::ROWS_MAX;
use super::tables::{create_tables, current_hour, month_of};
use crate::database::tables::{exec_op, params};
use crate::reports::storage_usage::{NamespaceSize, StorageUsage};

/// How often a node checks whether it leads, and the shortest time between two samples.
const TICK: Duration = Duration::from_secs(2);
const SAMPLE_INTERVAL_MAX: Duration = Duration::from_secs(300);
const NAMESPACES_IN_METRICS: usize = 100;
const BATCH_ROWS: usize = 1_000;

/// Extends the rows that end in the previous hour and have the same sizes. `CROSS JOIN` avoids a scan of the month.
const EXTEND: &str = "UPDATE OR IGNORE usage_storage SET last_hour = ?2 \
    WHERE month = ?1 AND last_hour = ?2 - 1 AND (namespace, born) IN (\
    SELECT namespace, born FROM json_each(?3) CROSS JOIN usage_storage \
    WHERE month = ?1 AND namespace = value->>0 AND born = value->>1 AND last_hour = ?2 - 1 \
    AND database_bytes = value->>2 AND file_bytes = value->>3 AND module_bytes = value->>4)";
/// Begins a row for each namespace that has none for this hour.
const BEGIN: &str = "INSERT OR IGNORE INTO usage_storage \
    SELECT ?1, value->>0, value->>1, ?2, ?2, value->>2, value->>3, value->>4 FROM json_each(?3)";

/// This node's progress in the current hour.
#[derive(Default)]
struct Progress {
    hour: u64,
    recorded: HashSet<DatabaseId>,
    pruned: bool,
}

impl Usage {
    pub(super) async fn sample_storage(self: Arc<Self>, storage_usage: StorageUsage) {
        loop {
            while !self.db.is_led_here() {
                sleep(TICK).await;
            }
            let leading_since = Instant::now();
            let mut due = leading_since;
            let mut progress = Progress::default();
            loop {
                sleep(TICK).await;
                if !self.db.is_led_here() {
                    break;
                }
                if Instant::now() < due {
                    continue;
                }
                if let Err(error) = self.sample(&storage_usage, &mut progress).await {
                    tracing::warn!(%error, "cannot record the storage of namespaces or delete old usage; will retry");
                }
                // Samples are frequent at first, so that a new cluster has metrics soon.
                due = Instant::now() + (leading_since.elapsed() / 2).min(SAMPLE_INTERVAL_MAX);
            }
            self.export(&[], &storage_usage).await;
            self.metrics.rows.set(0);
            self.metrics.database_bytes.set(0);
        }
    }

    /// Updates the metrics, and records the first sample of each namespace in an hour.
    async fn sample(
        &self,
        storage_usage: &StorageUsage,
        progress: &mut Progress,
    ) -> Result<(), SqlError> {
        let (mut sizes, platform_bytes) = storage_usage.measure(&RequestId::random()).await;
        sizes.retain(|size| size.total() > 0);
        sizes.sort_by_key(|size| Reverse(size.total()));
        self.metrics
            .database_bytes
            .set(platform_bytes.cast_signed());
        self.export(&sizes, storage_usage).await;
        let hour = current_hour();
        if progress.hour != hour {
            *progress = Progress {
                hour,
                ..Progress::default()
            };
        }
        sizes.retain(|size| !progress.recorded.contains(&size.id));
        let recorded = self.record_storage(hour, &sizes).await;
        if recorded.is_ok() {
            progress
                .recorded
                .extend(sizes.into_iter().map(|size| size.id));
        }
        // Prune even after an error, because the database may be full.
        if !progress.pruned {
            let month = month_of(hour).min(Month::containing(Timestamp::settled()));
            self.prune(month, ROWS_MAX).await?;
            progress.pruned = true;
        }
        recorded
    }

    /// `sizes` has the largest first.
    async fn export(&self, sizes: &[NamespaceSize], storage_usage: &StorageUsage) {
        let mut fullest = Vec::new();
        for size in sizes {
            fullest.push((
                size.id.namespace.as_str(),
                storage_usage.fullness(size).await,
            ));
        }
        fullest.sort_by(|(_, a), (_, b)| b.highest().total_cmp(&a.highest()));
        let ratios = &self.metrics.storage_ratio;
        ratios.reset();
        for (name, fullness) in fullest.into_iter().take(NAMESPACES_IN_METRICS) {
            for (kind, ratio) in [("database", fullness.database), ("files", fullness.files)] {
                ratios.with_label_values(&[name, kind]).set(ratio);
            }
        }
        let gauges = &self.metrics.storage;
        gauges.reset();
        for size in sizes.iter().take(NAMESPACES_IN_METRICS) {
            let name = size.id.namespace.as_str();
            for (kind, bytes) in [
                ("database", size.database_bytes),
                ("files", size.file_bytes),
                ("modules", size.module_bytes),
            ] {
                gauges
                    .with_label_values(&[name, kind])
                    .set(bytes.cast_signed());
            }
        }
    }

    /// Records sizes, except those of namespaces that already have a sample for this hour.
    pub(super) async fn record_storage(
        &self,
        hour: u64,
        sizes: &[NamespaceSize],
    ) -> Result<(), SqlError> {
        for batch in sizes.chunks(BATCH_ROWS) {
            let rows: Value = batch.iter().map(json_row).collect();
            let args = params![month_of(hour).0, hour, rows];
            let mut ops = create_tables();
            ops.extend([exec_op(EXTEND, args.clone()), exec_op(BEGIN, args)]);
            self.db.execute(ops).await?;
        }
        Ok(())
    }
}

fn json_row(size: &NamespaceSize) -> Value {
    let name = &size.id.namespace;
    let born = size.id.created_at.0;
    json!([
        name,
        born,
        size.database_bytes,
        size.file_bytes,
        size.module_bytes
    ])
}
