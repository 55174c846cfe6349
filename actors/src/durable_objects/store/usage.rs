//! How much of its database a namespace's objects use, and how much more they may write.

use std::time::{Duration, Instant};

use orama_cluster::ACTOR_PART_BYTES;
use orama_proto::limits::DURABLE_SHARE_PERCENT;
use orama_proto::sql::{DatabaseId, SqlError};
use serde::Deserialize;

use super::{Store, local, number};
use crate::database::PAGE_BYTES;
use crate::database::tables::{platform_query, read_rows};

pub(super) const OBJECT_BYTES: &str = "SELECT bytes AS number FROM _orama_actor_usage WHERE id = 1";

#[rustfmt::skip]
macro_rules! total_size {
    () => { "SELECT total(48 + 2 * length(v.key) + length(v.value) + min(length(v.value) / 3, 1024))" };
}

/// Like [`OBJECT_BYTES`], with the rows that wait for a sweep or a merge. It reads each of them.
const OBJECT_AND_WAITING_BYTES: &str = concat!(
    "SELECT bytes + CAST((",
    total_size!(),
    " FROM _orama_actor_values AS v WHERE v.storage IN (SELECT storage FROM _orama_actor_orphans \
     UNION ALL SELECT unmerged FROM _orama_actors WHERE unmerged IS NOT NULL)) AS INTEGER) AS number \
     FROM _orama_actor_usage WHERE id = 1"
);

/// More than the pages that a turn can write. The limit keeps a huge deletion or import within an entry's budget.
macro_rules! staged_keys {
    () => {
        "(SELECT key FROM _orama_actor_values WHERE storage = a.unmerged ORDER BY key LIMIT 33000)"
    };
}

/// What merging adds to the object `a`.
#[rustfmt::skip]
macro_rules! unmerged_growth {
    () => {
        concat!(
            "((", total_size!(), " FROM _orama_actor_values AS v WHERE v.storage = a.unmerged AND v.key IN ", staged_keys!(),
            ") - (", total_size!(), " FROM _orama_actor_values AS v WHERE v.storage = a.storage AND v.key IN ", staged_keys!(), "))"
        )
    };
}

/// Fails if all objects exceed `?2` bytes, and the object `?1` has grown beyond `?3`.
pub(super) const CHECK_SHARE: &str = concat!(
    "UPDATE _orama_actor_usage SET bytes = NULL WHERE bytes + (SELECT total(",
    unmerged_growth!(),
    ") FROM _orama_actors AS a WHERE unmerged > 0) > ?2 AND (SELECT a.bytes + ",
    unmerged_growth!(),
    " FROM _orama_actors AS a WHERE storage = ?1) > ?3"
);

/// How long the measured size of a database is reused.
const MEASUREMENT_TTL: Duration = Duration::from_secs(1);
/// How long the measurement of an idle database stays in memory.
const MEASUREMENT_KEPT: Duration = Duration::from_secs(60);
/// Objects stop growing this fraction of the size limit before the database is full. The rest takes the turns that
/// were already accepted, and their staged rows.
const MARGIN_DIVISOR: u64 = 16;

/// The write that fills the share may exceed it by this fraction of the size limit, up to [`SLACK_MAX_BYTES`].
const SLACK_DIVISOR: u64 = 32;
const SLACK_MAX_BYTES: u64 = 256 << 10;

fn slack(limit: u64) -> u64 {
    (limit / SLACK_DIVISOR).min(SLACK_MAX_BYTES)
}

/// The space that a namespace's database uses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// The size of all objects, including an estimate of their rows' overhead.
    pub(crate) bytes: u64,
    /// The size of everything else, such as the tenant's tables. It may be a second old.
    pub(crate) other_bytes: u64,
}

impl Usage {
    fn room(self, limit: u64) -> u64 {
        let share = limit / 100 * DURABLE_SHARE_PERCENT;
        let unused = (limit - limit / MARGIN_DIVISOR).saturating_sub(self.other_bytes);
        share.min(unused).saturating_sub(self.bytes)
    }
}

/// What a key or page adds to [`Usage::bytes`], as the tables' triggers count it.
pub(crate) fn stored_size(key_bytes: usize, value_bytes: usize) -> u64 {
    let parts = value_bytes.div_ceil(ACTOR_PART_BYTES);
    (parts * (48 + 2 * key_bytes + (value_bytes / 3).min(1024)) + value_bytes) as u64
}

pub(super) struct Measurement {
    at: Instant,
    other_bytes: u64,
}

#[derive(Deserialize)]
struct Pages {
    #[serde(alias = "page_count", alias = "freelist_count")]
    count: u64,
}

impl Store {
    /// The bytes by which the objects may still grow.
    pub(crate) fn room(&self, database: &DatabaseId, usage: Usage) -> u64 {
        usage.room(self.0.sql.max_bytes_of(&database.namespace))
    }

    /// Whether the objects may grow by `added`, within their share and below the size limit of the database.
    pub(crate) fn has_room(&self, database: &DatabaseId, usage: Usage, added: u64) -> bool {
        let limit = self.0.sql.max_bytes_of(&database.namespace);
        let room = usage.room(limit);
        room > 0 && added <= room + slack(limit)
    }

    /// The size that all objects may reach by a deletion that adds pages, or `None` if they have reached it. The limit
    /// is for a trigger that inserts more than was deleted.
    pub(crate) async fn deletion_ceiling(
        &self,
        database: &DatabaseId,
        usage: Usage,
    ) -> Option<u64> {
        // The database may be full only of rows that are about to go. If it cannot be read, the last size stands.
        let measured = Box::pin(self.measure(database, OBJECT_AND_WAITING_BYTES)).await;
        let without_objects = Usage {
            bytes: 0,
            other_bytes: measured.unwrap_or(usage.other_bytes),
        };
        let limit = self.0.sql.max_bytes_of(&database.namespace);
        let room = without_objects.room(limit);
        let allowed = room + limit / MARGIN_DIVISOR;
        (room > 0 && usage.bytes < allowed).then(|| allowed + 2 * slack(limit))
    }

    /// The size that all objects together exceed only if several nodes have granted the same room.
    pub(crate) fn ceiling(&self, database: &DatabaseId) -> u64 {
        let limit = self.0.sql.max_bytes_of(&database.namespace);
        Usage::default().room(limit) + 2 * slack(limit)
    }

    /// Completes the size of the objects with that of the rest of the database.
    pub(super) async fn usage(&self, database: &DatabaseId, bytes: u64) -> Usage {
        let (mut other_bytes, must_measure) = self.last_measurement(database);
        // A failure must not fail the caller's commit, which is already durable.
        if must_measure && let Ok(measured) = self.measure(database, OBJECT_BYTES).await {
            other_bytes = measured;
            let at = Instant::now();
            let mut sizes = self.0.sizes.lock();
            sizes.insert(database.clone(), Measurement { at, other_bytes });
        }
        Usage { bytes, other_bytes }
    }

    /// Also returns whether the caller should measure again. Concurrent callers reuse the old value meanwhile.
    fn last_measurement(&self, database: &DatabaseId) -> (u64, bool) {
        let mut sizes = self.0.sizes.lock();
        let Some(last) = sizes.get_mut(database) else {
            sizes.retain(|_, other| other.at.elapsed() < MEASUREMENT_KEPT);
            return (0, true);
        };
        let is_outdated = last.at.elapsed() >= MEASUREMENT_TTL;
        if is_outdated {
            last.at = Instant::now();
        }
        (last.other_bytes, is_outdated)
    }

    /// The size of the database, less the result of the query `excluded`.
    async fn measure(
        &self,
        database: &DatabaseId,
        excluded: &'static str,
    ) -> Result<u64, SqlError> {
        let queries = ["PRAGMA page_count", "PRAGMA freelist_count", excluded]
            .map(|sql| platform_query(sql, Vec::new()));
        let [total, free, objects] = self.snapshot(database, queries, local(0)).await?;
        let bytes = |pages: Vec<Pages>| pages.first().map_or(0, |it| it.count * PAGE_BYTES);
        let used = bytes(read_rows(&total)?).saturating_sub(bytes(read_rows(&free)?));
        Ok(used.saturating_sub(number(&objects)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_limited_by_the_share_and_by_the_rest_of_the_database() {
        for (bytes, other_bytes, room) in [
            (0, 0, 1200),
            (1100, 100, 100),
            (1300, 0, 0),
            (100, 1000, 400),
            (0, 1500, 0),
            (0, 9000, 0),
        ] {
            assert_eq!(Usage { bytes, other_bytes }.room(1600), room);
        }
    }
}
