//! Reads the keys and pages of an object from the nearest replica, once it has applied the entry `at_least`.

use std::collections::BTreeMap;

use bytes::Bytes;
use orama_cluster::ACTOR_PART_BYTES;
use orama_proto::limits::DURABLE_KEY_MAX_BYTES;
use orama_proto::sql::{DatabaseId, SqlError};
use serde::Deserialize;

use super::{StorageId, Store, local};
use crate::database::tables::{blob, optional_blob, params, platform_query};

pub(super) const KEYS: &str = "SELECT key, value FROM _orama_actor_values \
    WHERE storage = ?1 AND key BETWEEN ?2 AND ?3 ORDER BY key, part";
pub(super) const PAGES: &str = "SELECT key AS number, value FROM _orama_actor_values \
    WHERE storage = ?1 AND key BETWEEN ?2 AND ?3 ORDER BY key LIMIT ?4";

/// Selects the keys of a range, with the size of each first part, and with the value if it is small.
macro_rules! select_range {
    ($order:literal) => {
        concat!(
            "SELECT key, length(value) AS size, CASE WHEN length(value) <= 1024 THEN value END AS value \
             FROM _orama_actor_values WHERE storage = ?1 AND key >= ?2 AND key < ?3 AND part = 0 ORDER BY key ",
            $order,
            " LIMIT ?4"
        )
    };
}

pub(super) const ASCENDING: &str = select_range!("ASC");
pub(super) const DESCENDING: &str = select_range!("DESC");

/// A listing ends with the entry that reaches one of these limits.
const LISTED_KEYS_MAX: usize = 1000;
const LISTED_BYTES_MAX: usize = 1 << 20;

/// Sorts after every key.
const AFTER_ALL_KEYS: &[u8] = &[0xff; DURABLE_KEY_MAX_BYTES + 1];

/// The keys from `start` up to, but not including, `end`. They are compared bytewise.
#[derive(Clone, Copy, Default)]
pub(crate) struct KeyRange<'a> {
    pub(crate) start: &'a [u8],
    pub(crate) end: Option<&'a [u8]>,
}

#[derive(Default)]
pub(crate) struct Listing {
    /// Keys and their values, in the requested order.
    pub(crate) entries: Vec<(Bytes, Bytes)>,
    /// Whether the range may have more keys after the last entry. It is never set without an entry.
    pub(crate) more: bool,
}

#[derive(Deserialize)]
struct PartRow {
    #[serde(deserialize_with = "blob")]
    key: Bytes,
    #[serde(deserialize_with = "blob")]
    value: Bytes,
}

#[derive(Deserialize)]
struct ListedRow {
    #[serde(deserialize_with = "blob")]
    key: Bytes,
    size: usize,
    #[serde(deserialize_with = "optional_blob")]
    value: Option<Bytes>,
}

#[derive(Deserialize)]
pub(super) struct PageRow {
    pub(super) number: u32,
    #[serde(deserialize_with = "blob")]
    pub(super) value: Bytes,
}

impl Store {
    pub(crate) async fn get(
        &self,
        database: &DatabaseId,
        storage: StorageId,
        key: &[u8],
        at_least: u64,
    ) -> Result<Option<Bytes>, SqlError> {
        let values = self.whole_values(database, storage, key, key, at_least);
        Ok(values.await?.pop().map(|(_, value)| value))
    }

    /// The first keys of a range, or its last keys in reverse: at most `limit` and 1,000, with about 1 MiB of values.
    pub(crate) async fn list(
        &self,
        database: &DatabaseId,
        storage: StorageId,
        range: KeyRange<'_>,
        reverse: bool,
        limit: usize,
        at_least: u64,
    ) -> Result<Listing, SqlError> {
        let sql = if reverse { DESCENDING } else { ASCENDING };
        let limit = limit.min(LISTED_KEYS_MAX);
        let end = range.end.unwrap_or(AFTER_ALL_KEYS);
        loop {
            let query = platform_query(sql, params![storage.0, range.start, end, limit]);
            let rows: Vec<ListedRow> = self.rows(database, query, local(at_least)).await?;
            let listed = &rows[..count_within_byte_limit(&rows)];
            let (Some(first), Some(last)) = (listed.first(), listed.last()) else {
                return Ok(Listing::default());
            };
            let more = listed.len() < rows.len() || rows.len() == limit;
            let small = |row: &ListedRow| Some((row.key.clone(), row.value.clone()?));
            if let Some(entries) = listed.iter().map(small).collect::<Option<Vec<_>>>() {
                return Ok(Listing { entries, more });
            }
            let low = first.key.clone().min(last.key.clone());
            let high = first.key.clone().max(last.key.clone());
            let mut entries = self
                .whole_values(database, storage, &low, &high, at_least)
                .await?;
            if reverse {
                entries.reverse();
            }
            // A commit between the two reads may have added keys, or deleted them all.
            let more = more || entries.len() > limit;
            entries.truncate(limit);
            if !entries.is_empty() {
                return Ok(Listing { entries, more });
            }
        }
    }

    /// The keys from `low` through `high`, each with its parts joined.
    async fn whole_values(
        &self,
        database: &DatabaseId,
        storage: StorageId,
        low: &[u8],
        high: &[u8],
        at_least: u64,
    ) -> Result<Vec<(Bytes, Bytes)>, SqlError> {
        let query = platform_query(KEYS, params![storage.0, low, high]);
        let rows: Vec<PartRow> = self.rows(database, query, local(at_least)).await?;
        let join = |parts: &[PartRow]| match parts {
            [] => None,
            [only] => Some((only.key.clone(), only.value.clone())),
            [first, ..] => {
                let slices: Vec<&[u8]> = parts.iter().map(|part| &part.value[..]).collect();
                Some((first.key.clone(), Bytes::from(slices.concat())))
            }
        };
        let keys = rows.chunk_by(|a, b| a.key == b.key);
        Ok(keys.filter_map(join).collect())
    }

    /// The stored pages among the `count` pages from `first`, by number. The others are zeros.
    pub(crate) async fn pages(
        &self,
        database: &DatabaseId,
        storage: StorageId,
        first: u32,
        count: u32,
        at_least: u64,
    ) -> Result<BTreeMap<u32, Bytes>, SqlError> {
        let last = i64::from(first) + i64::from(count) - 1;
        let query = platform_query(PAGES, params![storage.0, first, last, count]);
        let rows: Vec<PageRow> = self.rows(database, query, local(at_least)).await?;
        Ok(rows.into_iter().map(|it| (it.number, it.value)).collect())
    }
}

fn count_within_byte_limit(rows: &[ListedRow]) -> usize {
    let mut bytes = 0;
    let last = rows.iter().position(|row| {
        bytes += row.key.len() + row.size;
        // A full first part may be followed by megabytes.
        bytes >= LISTED_BYTES_MAX || row.size == ACTOR_PART_BYTES
    });
    last.map_or(rows.len(), |last| last + 1)
}
