//! Tests of the usage tables on a real single-node cluster, with hours that the tests choose.

use orama_cluster::{Cluster, ClusterOptions, DataDir};
use orama_proto::api::usage::{HOUR_MICROS, Month, UsagePeriod, UsageReport};
use orama_proto::sql::DatabaseId;
use orama_proto::{Namespace, Timestamp};
use serde_json::{Value, json};

use super::backlog::BACKLOG_ROWS_MAX;
use super::report::PAGE_NAMESPACES;
use super::*;
use crate::database::tables::platform_query;
use crate::instrumentation::metering::{Quantity, Totals};
use crate::reports::storage_usage::NamespaceSize;

const CREATED_AT: Timestamp = Timestamp(1_790_000_000_123_456);
/// February 2026, which has 672 hours.
const MONTH: Month = Month(56 * 12 + 1);

async fn start() -> (Arc<Usage>, DataDir, tempfile::TempDir) {
    let home = tempfile::tempdir().unwrap();
    let registry = Registry::new();
    let dir = DataDir::open(home.path()).unwrap();
    let cluster = Cluster::start(&dir, ClusterOptions::default(), &registry)
        .await
        .unwrap();
    let meta = Metadata::new(&cluster, &registry).unwrap();
    let db = PlatformDb::new(cluster.clone());
    let metering = Metering::new(&cluster, &registry).unwrap();
    let usage = Usage::new(&cluster, &meta, &db, &metering, &registry).unwrap();
    (usage, dir, home)
}

fn name(text: &str) -> Namespace {
    Namespace::parse(text).unwrap()
}

fn count(usage: &Usage, namespace: &str, hour: u64, invocations: u64) {
    let mut totals = Totals::default();
    totals[Quantity::Invocations] = invocations;
    let key = (hour, name(namespace), CREATED_AT);
    *usage.backlog.lock().rows.entry(key).or_default() += totals;
}

async fn store(usage: &Usage, hour: u64, file_bytes: u64) {
    let size = NamespaceSize {
        id: DatabaseId {
            namespace: name("shop"),
            created_at: CREATED_AT,
        },
        database_bytes: 1,
        file_bytes,
        module_bytes: 2,
    };
    usage.record_storage(hour, &[size]).await.unwrap();
}

async fn report(usage: &Usage, month: Month, by: UsagePeriod, after: Option<&str>) -> UsageReport {
    let after = after.map(name);
    let scope = UsageScope::All { after };
    usage.report(UsageQuery { month, by, scope }).await.unwrap()
}

/// For each row: its hour in the month, invocations, file bytes and byte-hours.
async fn summary(usage: &Usage, month: Month, by: UsagePeriod) -> Vec<[u64; 4]> {
    let rows = report(usage, month, by, None).await.rows.into_iter();
    let summary = rows.map(|row| {
        let hour = row.start.0 / HOUR_MICROS - month.hours().start;
        let invocations = row.counts.invocations;
        [hour, invocations, row.file_bytes, row.storage_byte_hours]
    });
    summary.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_batch_counts_once() {
    let (usage, _dir, _home) = start().await;
    let hour = MONTH.hours().start;
    count(&usage, "shop", hour, 5);
    usage.flush().await.unwrap();
    // The state after a write that was committed, but whose response was lost.
    let batch = json!([
        MONTH.0,
        "shop",
        CREATED_AT.0,
        hour,
        0,
        5,
        0,
        0,
        0,
        0,
        0,
        0,
        0
    ]);
    usage.writer.lock().await.unconfirmed = vec![batch];
    count(&usage, "shop", hour, 2);
    usage.flush().await.unwrap();
    let hours = summary(&usage, MONTH, UsagePeriod::Hour).await;
    assert_eq!(hours, [[0, 7, 0, 0]]);
    usage.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hours_add_up_to_days_and_months() {
    let (usage, _dir, _home) = start().await;
    let start = MONTH.hours().start;
    for (hour, invocations) in [(0, 1), (23, 2), (24, 4), (671, 8), (672, 16)] {
        count(&usage, "shop", start + hour, invocations);
    }
    // The second sample of hour 24 is ignored, and hour 26 has none.
    for (hour, bytes) in [(22, 7), (23, 7), (24, 7), (24, 50), (25, 17), (27, 17)] {
        store(&usage, start + hour, bytes).await;
    }
    let query = platform_query("SELECT 1 FROM usage_storage", Vec::new());
    let spans = usage.db.rows::<Value>(query);
    assert_eq!(spans.await.unwrap().len(), 3);
    let days = summary(&usage, MONTH, UsagePeriod::Day).await;
    assert_eq!(days, [[0, 3, 7, 20], [24, 4, 17, 50], [648, 8, 0, 0]]);
    let month = summary(&usage, MONTH, UsagePeriod::Month).await;
    assert_eq!(month, [[0, 15, 17, 70]]);
    let hours = summary(&usage, MONTH, UsagePeriod::Hour).await;
    assert_eq!(
        hours[1..4],
        [[22, 0, 7, 10], [23, 2, 7, 10], [24, 4, 7, 10]]
    );
    usage.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_is_paginated() {
    let (usage, _dir, _home) = start().await;
    for n in 0..=PAGE_NAMESPACES {
        count(&usage, &format!("{n:04}"), MONTH.hours().start, 1);
    }
    let first = report(&usage, MONTH, UsagePeriod::Month, None).await;
    let second = report(&usage, MONTH, UsagePeriod::Month, first.next.as_deref()).await;
    assert_eq!(first.rows.len(), PAGE_NAMESPACES);
    assert_eq!((second.rows.len(), second.next), (1, None));
    usage.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_months_are_pruned_by_age_and_row_limit() {
    let (usage, _dir, _home) = start().await;
    let months = [14, 13, 1, 0].map(|ago| Month(MONTH.0 - ago));
    for month in months {
        count(&usage, "shop", month.hours().start, 1);
        store(&usage, month.hours().start, 7).await;
    }
    // More rows than one transaction writes or deletes.
    for n in 0..2_500 {
        count(
            &usage,
            &format!("{:04}", n % 5),
            months[0].hours().start + n / 5,
            1,
        );
    }
    usage.flush().await.unwrap();
    for (rows_max, months_kept, dropped) in [(10_000, 3, 0), (5, 2, 2), (0, 1, 4)] {
        usage.prune(MONTH, rows_max).await.unwrap();
        for (age, month) in months.into_iter().rev().enumerate() {
            let rows = summary(&usage, month, UsagePeriod::Month).await;
            assert_eq!(
                rows.len(),
                usize::from(age < months_kept),
                "{month}, {rows_max}"
            );
        }
        assert_eq!(usage.metrics.rows.get(), 2 * months_kept as i64);
        assert_eq!(usage.metrics.dropped.get(), dropped);
    }
    usage.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_backlog_drops_its_oldest_rows() {
    let (usage, _dir, _home) = start().await;
    for hour in 0..BACKLOG_ROWS_MAX as u64 + 3 {
        count(&usage, "shop", hour, 1);
    }
    usage.collect();
    assert_eq!(usage.metrics.dropped.get(), 3);
    assert_eq!(usage.metrics.backlog.get(), BACKLOG_ROWS_MAX as i64);
    let oldest = usage.backlog.lock().rows.pop_first();
    assert_eq!(oldest.unwrap().0.0, 3);
    usage.cluster.shutdown().await;
}
