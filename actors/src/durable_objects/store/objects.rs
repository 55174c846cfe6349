//! The rows of objects, and their alarms.

use orama_proto::durable_objects::{ClassId, ObjectId, ObjectKey, Shard};
use orama_proto::limits::DURABLE_ALARM_RETRIES_MAX;
use orama_proto::sql::{DatabaseId, ReadOptions, SqlCode, SqlError};
use serde::Deserialize;

use super::{APPLIED, Store, blob_32, local, number};
use crate::database::tables::{params, platform_query, read_rows};

pub(super) const LOAD: &str = "SELECT name, storage, commit_id, bytes, alarm, due, attempts, unmerged \
    FROM _orama_actors WHERE class = ?1 AND id = ?2";

/// Selects the alarms of the shards in the bit mask `?1`.
macro_rules! select_alarms {
    ($rest:literal) => {
        concat!(
            "SELECT class, id, due, storage FROM _orama_actors AS a WHERE (?1 >> shard) & 1 \
             AND (SELECT name FROM _orama_actor_classes WHERE id = a.class) IS NOT NULL AND ",
            $rest
        )
    };
}

pub(super) const DUE: &str = select_alarms!(
    "due BETWEEN ?3 AND ?2 AND (due > ?3 OR storage > ?4) ORDER BY due, storage LIMIT ?5"
);
pub(super) const NEXT_DUE: &str = select_alarms!("due > ?2 ORDER BY due LIMIT 1");

/// Owns an object's values. `deleteAll` gives the object a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub(crate) struct StorageId(pub(super) i64);

/// Times are milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Alarm {
    /// The time that the object has set.
    pub(crate) time: i64,
    /// When the next attempt runs, or when an exhausted alarm is deleted.
    pub(crate) due: i64,
    /// The attempts that have failed.
    pub(crate) attempts: u32,
}

impl Alarm {
    /// Whether its last retry has failed. It is only kept for an administrator, and its object does not see it.
    pub(crate) fn is_exhausted(self) -> bool {
        self.attempts > DURABLE_ALARM_RETRIES_MAX
    }
}

/// The committed state of an object that has values or an alarm.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ObjectRow {
    pub(crate) name: Option<String>,
    pub(crate) storage: StorageId,
    /// The random id of the last commit.
    pub(super) commit: i64,
    /// The size of its values, including an estimate of their rows' overhead.
    pub(crate) bytes: u64,
    pub(crate) alarm: Option<Alarm>,
    /// Reads of its values must see at least this entry.
    pub(crate) index: u64,
}

// The name is the tenant's data.
impl std::fmt::Debug for ObjectRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ObjectRow({:?}, {} bytes)", self.storage, self.bytes)
    }
}

/// A row of [`LOAD`].
#[derive(Deserialize)]
pub(super) struct StoredRow {
    name: Option<String>,
    pub(super) storage: StorageId,
    pub(super) commit_id: i64,
    bytes: u64,
    alarm: Option<i64>,
    due: Option<i64>,
    attempts: u32,
    pub(super) unmerged: Option<StorageId>,
}

impl StoredRow {
    pub(super) fn at(self, index: u64) -> ObjectRow {
        let attempts = self.attempts;
        let times = self.alarm.zip(self.due);
        ObjectRow {
            name: self.name,
            storage: self.storage,
            commit: self.commit_id,
            bytes: self.bytes,
            alarm: times.map(|(time, due)| Alarm {
                time,
                due,
                attempts,
            }),
            index,
        }
    }
}

/// A position among the due alarms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AlarmCursor {
    due: i64,
    storage: i64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct DueAlarm {
    pub(crate) key: ObjectKey,
    /// Milliseconds since 1970.
    pub(crate) due: i64,
}

#[derive(Debug, Default)]
pub(crate) struct DueAlarms {
    /// The objects whose alarms are due, earliest first.
    pub(crate) objects: Vec<DueAlarm>,
    /// Where to continue, if the limit was reached.
    pub(crate) more: Option<AlarmCursor>,
    /// The earliest time after `now` at which an alarm is due.
    pub(crate) next_due: Option<i64>,
}

#[derive(Deserialize)]
struct AlarmRow {
    class: ClassId,
    #[serde(deserialize_with = "blob_32")]
    id: [u8; 32],
    due: i64,
    storage: i64,
}

impl Store {
    /// Reads an object's row. If its last owner stopped while it merged a large commit, this completes the merge.
    pub(crate) async fn load(
        &self,
        database: &DatabaseId,
        key: ObjectKey,
        at_least: u64,
    ) -> Result<Option<ObjectRow>, SqlError> {
        self.load_merged(database, key, local(at_least)).await
    }

    pub(super) async fn load_merged(
        &self,
        database: &DatabaseId,
        key: ObjectKey,
        mut read: ReadOptions,
    ) -> Result<Option<ObjectRow>, SqlError> {
        // Only an owner that is still writing can leave another large commit.
        const MERGES_MAX: usize = 3;
        for _ in 0..=MERGES_MAX {
            let queries = [
                platform_query(LOAD, params![key.class.0, &key.id.0[..]]),
                platform_query(APPLIED, Vec::new()),
            ];
            let [rows, applied] = self.snapshot(database, queries, read).await?;
            let Some(row) = read_rows::<StoredRow>(&rows)?.pop() else {
                return Ok(None);
            };
            let Some(staged) = row.unmerged else {
                return Ok(Some(row.at(number(&applied)?)));
            };
            read = local(self.merge(database, row.storage, staged).await?);
        }
        let message = "the object is busy with large writes";
        Err(SqlError::new(SqlCode::Unavailable, message))
    }

    /// Up to `limit` objects of these shards whose alarms are due at `now`, from the nearest replica.
    pub(crate) async fn due_alarms(
        &self,
        database: &DatabaseId,
        now: i64,
        shards: &[Shard],
        limit: usize,
        after: Option<AlarmCursor>,
    ) -> Result<DueAlarms, SqlError> {
        let mask = shards.iter().fold(0_i64, |mask, it| mask | (1_i64 << it.0));
        if mask == 0 {
            return Ok(DueAlarms::default());
        }
        let after = after.unwrap_or(AlarmCursor {
            due: i64::MIN,
            storage: 0,
        });
        let queries = [
            platform_query(DUE, params![mask, now, after.due, after.storage, limit]),
            platform_query(NEXT_DUE, params![mask, now]),
        ];
        let [due, next] = self.snapshot(database, queries, local(0)).await?;
        let due: Vec<AlarmRow> = read_rows(&due)?;
        let alarm = |row: &AlarmRow| DueAlarm {
            key: ObjectKey {
                class: row.class,
                id: ObjectId(row.id),
            },
            due: row.due,
        };
        let last = due.last().filter(|_| due.len() >= limit);
        Ok(DueAlarms {
            objects: due.iter().map(alarm).collect(),
            more: last.map(|row| AlarmCursor {
                due: row.due,
                storage: row.storage,
            }),
            next_due: read_rows::<AlarmRow>(&next)?.first().map(|row| row.due),
        })
    }
}
