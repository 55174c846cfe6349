//! Reads for administrators. They work on any node, without the object's owner.

use std::collections::HashMap;

use bytes::Bytes;
use orama_proto::durable_objects::{ClassId, ObjectId, ObjectKey};
use orama_proto::sql::{DatabaseId, SqlError};
use serde::Deserialize;

use super::objects::{LOAD, StoredRow};
use super::values::{PAGES, PageRow};
use super::{APPLIED, Class, ObjectRow, Store, blob_32, linearizable, local, number};
use crate::database::tables::{params, platform_query, read_rows};

const TOTALS: &str =
    "SELECT class, count(*) AS objects, sum(bytes) AS bytes FROM _orama_actors GROUP BY class";
pub(super) const OBJECTS: &str = "SELECT id, name, bytes, alarm, due, attempts FROM _orama_actors \
    WHERE class = ?1 AND id > ?2 AND attempts >= ?4 ORDER BY id LIMIT ?3";

/// The pages that one read of an export returns.
pub(crate) const EXPORT_BATCH_PAGES: usize = 4096;

#[derive(Debug)]
pub(crate) struct ClassSummary {
    pub(crate) class: Class,
    /// The objects that have values or an alarm.
    pub(crate) objects: u64,
    pub(crate) bytes: u64,
}

#[derive(Deserialize)]
pub(crate) struct ObjectSummary {
    #[serde(deserialize_with = "object_id")]
    pub(crate) id: ObjectId,
    pub(crate) name: Option<String>,
    pub(crate) bytes: u64,
    /// In milliseconds since 1970.
    pub(crate) alarm: Option<i64>,
    /// When the alarm runs next.
    pub(crate) due: Option<i64>,
    /// The failed runs of the alarm.
    pub(crate) attempts: u32,
}

fn object_id<'de, D: serde::Deserializer<'de>>(column: D) -> Result<ObjectId, D::Error> {
    blob_32(column).map(ObjectId)
}

#[derive(Deserialize)]
struct Totals {
    class: ClassId,
    objects: u64,
    bytes: u64,
}

impl Store {
    /// All classes, ordered by function and name. It reads the row of every object.
    pub(crate) async fn class_summaries(
        &self,
        database: &DatabaseId,
    ) -> Result<Vec<ClassSummary>, SqlError> {
        let classes = self.classes(database).await?;
        let query = platform_query(TOTALS, Vec::new());
        let rows: Vec<Totals> = self.rows(database, query, linearizable()).await?;
        let totals: HashMap<ClassId, Totals> = rows.into_iter().map(|it| (it.class, it)).collect();
        let summary = |class: Class| {
            let totals = totals.get(&class.id);
            ClassSummary {
                objects: totals.map_or(0, |it| it.objects),
                bytes: totals.map_or(0, |it| it.bytes),
                class,
            }
        };
        Ok(classes.into_iter().map(summary).collect())
    }

    /// Up to `limit` objects of a class, in the order of their ids. The limit must not exceed 10,000.
    pub(crate) async fn objects(
        &self,
        database: &DatabaseId,
        class: ClassId,
        alarm_failures_min: u32,
        after: Option<ObjectId>,
        limit: usize,
    ) -> Result<Vec<ObjectSummary>, SqlError> {
        let after = after.map_or_else(Vec::new, |id| id.0.to_vec());
        let query = platform_query(OBJECTS, params![class.0, after, limit, alarm_failures_min]);
        self.rows(database, query, linearizable()).await
    }

    /// Like [`Self::load`], but linearizable.
    pub(crate) async fn inspect(
        &self,
        database: &DatabaseId,
        key: ObjectKey,
    ) -> Result<Option<ObjectRow>, SqlError> {
        self.load_merged(database, key, linearizable()).await
    }

    /// The first stored pages and the object's row from one snapshot, so that a small object can be exported while it
    /// writes. Returns `None` if the object was cleared since `seen`, or is merging a large commit.
    pub(crate) async fn start_export(
        &self,
        database: &DatabaseId,
        key: ObjectKey,
        seen: &ObjectRow,
    ) -> Result<Option<(ObjectRow, Vec<(u32, Bytes)>)>, SqlError> {
        let args = params![seen.storage.0, 0_u32, u32::MAX, EXPORT_BATCH_PAGES];
        let queries = [
            platform_query(LOAD, params![key.class.0, &key.id.0[..]]),
            platform_query(PAGES, args),
            platform_query(APPLIED, Vec::new()),
        ];
        let [current, pages, applied] = self.snapshot(database, queries, local(seen.index)).await?;
        let current = read_rows::<StoredRow>(&current)?.pop();
        let is_complete = |row: &StoredRow| row.storage == seen.storage && row.unmerged.is_none();
        let Some(current) = current.filter(is_complete) else {
            return Ok(None);
        };
        let pages = read_rows::<PageRow>(&pages)?
            .into_iter()
            .map(|it| (it.number, it.value))
            .collect();
        Ok(Some((current.at(number(&applied)?), pages)))
    }

    /// The next stored pages from the number `first`, in order, as they were at `row`. An empty batch is the end.
    /// Returns `None` if the object has committed since, so that the export must start again.
    pub(crate) async fn export_pages(
        &self,
        database: &DatabaseId,
        key: ObjectKey,
        row: &ObjectRow,
        first: u64,
    ) -> Result<Option<Vec<(u32, Bytes)>>, SqlError> {
        let args = params![row.storage.0, first, u32::MAX, EXPORT_BATCH_PAGES];
        let queries = [
            platform_query(LOAD, params![key.class.0, &key.id.0[..]]),
            platform_query(PAGES, args),
        ];
        let [current, pages] = self.snapshot(database, queries, local(row.index)).await?;
        let current = read_rows::<StoredRow>(&current)?.pop();
        if current.is_none_or(|current| current.commit_id != row.commit) {
            return Ok(None);
        }
        let pages = read_rows::<PageRow>(&pages)?.into_iter();
        Ok(Some(pages.map(|it| (it.number, it.value)).collect()))
    }
}
