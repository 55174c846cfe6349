//! Counts the keys and bytes of stores. No totals are stored, so this reads a limited number of rows.

use orama_proto::api::kv_and_r2::StoreUsage;
use serde::Deserialize;
use serde_json::json;

use super::now_millis;
use crate::database::SqlCaller;
use crate::database::tables::params;
use crate::storage::{Storage, StorageError};

/// The rows that one request reads. Each store gets an equal share.
const COUNTED_KEYS: usize = 100_000;

/// Sums the first ?3 rows of each store in the JSON array ?1, without those that expired by ?2.
const USAGE: &str = "SELECT store, count(*) AS scanned, count(*) FILTER (WHERE live) AS keys, \
        ifnull(sum(size) FILTER (WHERE live), 0) AS bytes, \
        (SELECT key FROM _orama_objects WHERE store = counted.store AND (expires IS NULL OR expires > ?2) \
            ORDER BY key LIMIT 1) AS first_key \
    FROM (SELECT entry.store, entry.size, entry.expires IS NULL OR entry.expires > ?2 AS live \
        FROM json_each(?1) AS name CROSS JOIN _orama_objects AS entry \
        WHERE entry.id IN (SELECT id FROM _orama_objects WHERE store = name.atom ORDER BY key LIMIT ?3)) AS counted \
    GROUP BY store ORDER BY store";

#[derive(Deserialize)]
struct Row {
    store: String,
    scanned: usize,
    keys: u64,
    bytes: u64,
    first_key: Option<String>,
}

impl Storage {
    /// The usage of each of these stores that has rows.
    pub async fn store_usage(
        &self,
        caller: SqlCaller<'_>,
        stores: &[String],
    ) -> Result<Vec<StoreUsage>, StorageError> {
        let share = COUNTED_KEYS / stores.len().max(1);
        // One more row tells whether the store has more than its share.
        let limit = share + 1;
        let names = json!(stores).to_string();
        let args = params![names, now_millis(), limit];
        let rows: Vec<Row> = self.0.rows(caller, USAGE, args).await?;
        let usage = rows.into_iter().map(|row| StoreUsage {
            store: row.store,
            keys: row.keys,
            bytes: row.bytes,
            partial: row.scanned > share,
            first_key: row.first_key,
        });
        Ok(usage.collect())
    }
}
