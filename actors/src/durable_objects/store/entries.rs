//! Builds the log entries of a commit. Their texts are fixed, so that every replica has them cached.

use std::ops::Range;

use orama_cluster::ACTOR_PART_BYTES;
use orama_proto::limits::{SQL_REQUEST_MAX_BYTES, SQL_TRANSACTION_OPS_MAX};
use orama_proto::sql::{SqlOp, SqlValue};

use super::attachments::AttachedOps;
use super::merge::DELETE_IF_EMPTY;
use super::usage::CHECK_SHARE;
use super::{Alarm, Commit, ObjectRow, StorageId, random_id};
use crate::database::tables::{IntoSqlValue, params, platform_op};

// Guards update the one row of `_orama_actor_usage`, so they also fail when the row that they check is missing.
pub(super) const GUARD: &str = "UPDATE _orama_actor_usage SET bytes = NULL \
    WHERE (SELECT token FROM _orama_actor_shards WHERE shard = ?1) IS NOT ?2 \
    OR (SELECT name FROM _orama_actor_classes WHERE id = ?3) IS NULL \
    OR (SELECT commit_id FROM _orama_actors WHERE class = ?3 AND id = ?4) IS NOT ?5";
/// The position of [`GUARD`] in every entry that has it.
pub(super) const GUARD_POSITION: usize = 0;
/// How many guards begin [`Entry::Single`]. The attachments follow them.
pub(super) const SINGLE_GUARDS: usize = 1;
/// The same for the entries of a staged commit.
pub(super) const STAGED_GUARDS: usize = 2;
/// The most rows of `_orama_actor_retries` for one shard. The next claim deletes them.
pub(super) const SHARD_RETRIES_MAX: usize = 1000;

/// A commit that was recorded as retried violates the constraint on `commit_id`.
pub(super) const INSERT_OBJECT: &str = "INSERT INTO _orama_actors VALUES (?1, ?2, ?3, ?4, \
    (SELECT ?5 WHERE NOT EXISTS (SELECT 1 FROM _orama_actor_retries WHERE shard = ?4 AND commit_id = ?5)), \
    0, NULL, ?6, ?7, ?8, ?9)";
/// Violates a constraint if the shard has `?3` rows.
const RECORD_RETRY: &str = "INSERT INTO _orama_actor_retries VALUES (?1, \
    (SELECT ?2 WHERE (SELECT count(*) FROM _orama_actor_retries WHERE shard = ?1) < ?3)) ON CONFLICT DO NOTHING";
const SET_COMMIT: &str = "UPDATE _orama_actors SET commit_id = ?2 WHERE storage = ?1";
const UPDATE_OBJECT: &str = "UPDATE _orama_actors SET commit_id = ?2, alarm = ?3, due = ?4, attempts = ?5, name = ?6 \
    WHERE storage = ?1";
const DELETE_OBJECT: &str = "DELETE FROM _orama_actors WHERE storage = ?1";
const DELETE_VALUES: &str = "DELETE FROM _orama_actor_values WHERE storage = ?1";
const PUT: &str =
    "INSERT INTO _orama_actor_values VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE SET value = ?4";
pub(super) const DELETE: &str = "DELETE FROM _orama_actor_values WHERE storage = ?1 AND key = ?2";
const SIZES: &str = "SELECT (SELECT bytes FROM _orama_actors WHERE storage = ?1) AS object, bytes AS namespace \
    FROM _orama_actor_usage";

/// Fails if one of the first `?2` batches is missing, because the sweeper has taken them.
pub(super) const CHECK_STAGED: &str = "UPDATE _orama_actor_usage SET bytes = NULL \
    WHERE ifnull((SELECT batches FROM _orama_actor_orphans WHERE storage = ?1), 0) < ?2";
/// Staged rows expire five minutes after the last batch, in case their writer has crashed.
pub(super) const COUNT_BATCH: &str = "INSERT INTO _orama_actor_orphans VALUES (?1, ?2 + 1, unixepoch() + 300) \
    ON CONFLICT DO UPDATE SET batches = max(batches, excluded.batches), expires = excluded.expires";
const STAGE: &str =
    "INSERT INTO _orama_actor_values VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING";
pub(super) const ABANDON: &str = "UPDATE _orama_actor_orphans SET expires = 0 WHERE storage = ?1";
const ADOPT: &str = "DELETE FROM _orama_actor_orphans WHERE storage = ?1";
const SET_UNMERGED: &str = "UPDATE _orama_actors SET unmerged = ?2 WHERE storage = ?1";

/// The limits on the rows of one entry. They leave room for its other statements.
pub(super) const BATCH_BYTES_MAX: usize = SQL_REQUEST_MAX_BYTES - (16 << 10);
pub(super) const BATCH_ROWS_MAX: usize = SQL_TRANSACTION_OPS_MAX - 16;
/// The size of a row's statement in an entry, without its key and value.
pub(super) const ROW_OVERHEAD_BYTES: usize = PUT.len() + 48;
/// The values of an object up to this size are deleted with it. Larger objects are left to the sweeper.
const CLEAR_AT_ONCE_MAX_BYTES: u64 = 256 << 10;

#[derive(Clone, Copy)]
enum Key<'a> {
    Page(u32),
    Bytes(&'a [u8]),
}

impl IntoSqlValue for Key<'_> {
    fn into_sql_value(self) -> SqlValue {
        match self {
            Self::Page(number) => number.into_sql_value(),
            Self::Bytes(bytes) => bytes.into_sql_value(),
        }
    }
}

/// A part of a value to write, or a key to delete.
struct Row<'a> {
    key: Key<'a>,
    part: usize,
    value: Option<&'a [u8]>,
}

impl Row<'_> {
    fn size(&self) -> usize {
        let key = match self.key {
            Key::Page(_) => 0,
            Key::Bytes(bytes) => bytes.len(),
        };
        ROW_OVERHEAD_BYTES + key + self.value.map_or(0, <[u8]>::len)
    }
}

pub(super) enum Entry {
    /// The whole commit. Its last statement returns the new sizes of the object and of all objects.
    Single,
    /// Stages a batch of rows. Batches are numbered from 0, and a deleted key is staged without a value.
    Stage { number: usize, rows: Range<usize> },
    /// Commits the rows that this many batches have staged.
    Publish { batches: usize },
    /// Hands the staged rows to the sweeper, unless they were published.
    Abandon,
    /// Prevents the commit from creating the object a second time.
    RecordRetry,
    /// Deletes the row of [`Entries::keeps_empty_row`].
    DeleteEmptyRow,
}

pub(super) struct Entries<'a> {
    commit: Commit<'a>,
    commit_id: i64,
    /// The previous row, unless the commit clears the object.
    kept: Option<&'a ObjectRow>,
    storage: StorageId,
    staging: StorageId,
    rows: Vec<Row<'a>>,
    pub(super) attached: AttachedOps<'a>,
}

impl<'a> Entries<'a> {
    pub(super) fn new(commit: Commit<'a>) -> Self {
        let kept = commit.previous.filter(|_| !commit.changes.clear);
        let mut rows = Vec::new();
        for (number, page) in &commit.changes.pages {
            let page = page.as_deref();
            let value = page.filter(|page| page.iter().any(|byte| *byte != 0));
            push_value(&mut rows, Key::Page(*number), value);
        }
        for (key, value) in &commit.changes.keys {
            push_value(&mut rows, Key::Bytes(key), value.as_deref());
        }
        if kept.is_none() {
            rows.retain(|row| row.value.is_some());
        }
        Self {
            commit,
            commit_id: random_id(),
            kept,
            storage: kept.map_or_else(|| StorageId(random_id()), |row| row.storage),
            staging: StorageId(
                commit
                    .changes
                    .staged
                    .map_or_else(random_id, |it| it.storage),
            ),
            rows,
            attached: AttachedOps::new(&commit.changes.attachments),
        }
    }

    pub(super) fn commit_id(&self) -> i64 {
        self.commit_id
    }

    /// Whether the object may have neither values nor an alarm afterwards.
    pub(super) fn may_leave_nothing(&self) -> bool {
        self.alarm().is_none()
            && self.commit.changes.staged.is_none()
            && self.rows.iter().all(|row| row.value.is_none())
    }

    /// Whether the commit leaves the object's former values to the sweeper.
    pub(super) fn orphans_storage(&self) -> bool {
        let is_large = |row: &ObjectRow| row.bytes > CLEAR_AT_ONCE_MAX_BYTES;
        self.kept.is_none() && self.commit.previous.is_some_and(is_large)
    }

    /// Whether the commit writes a row although the object has nothing to store. Without a row before or after it, a
    /// second attempt would pass the guard, and apply the attachments again.
    pub(super) fn keeps_empty_row(&self) -> bool {
        self.commit.previous.is_none() && !self.attached.is_empty() && self.may_leave_nothing()
    }

    pub(super) fn has_attachments(&self, entry: &Entry) -> bool {
        matches!(entry, Entry::Single | Entry::Publish { .. }) && !self.attached.is_empty()
    }

    /// Whether staging could help a single entry whose statement at `position` has exceeded its budget.
    pub(super) fn staging_relieves(&self, position: usize) -> bool {
        self.attached.is_empty()
            || (!self.rows.is_empty() && position >= SINGLE_GUARDS + self.attached.len())
    }

    pub(super) fn fits_one_entry(&self) -> bool {
        let attached = self.attached.size;
        let row_bytes: usize = self.rows.iter().map(Row::size).sum();
        self.commit.changes.staged.is_none()
            && self.rows.len() + attached.ops <= BATCH_ROWS_MAX
            && row_bytes + attached.bytes <= BATCH_BYTES_MAX
    }

    /// The object's row after the commit.
    pub(super) fn row(&self, bytes: u64, index: u64) -> ObjectRow {
        ObjectRow {
            name: self.name().map(str::to_owned),
            storage: self.storage,
            commit: self.commit_id,
            bytes,
            alarm: self.alarm(),
            index,
        }
    }

    pub(super) fn statements(&self, entry: &Entry) -> Vec<SqlOp> {
        match entry {
            Entry::Single => self.single(),
            Entry::Stage { number, rows } => self.stage(*number, rows.clone()),
            Entry::Publish { batches } => self.publish(*batches),
            Entry::Abandon => vec![platform_op(ABANDON, params![self.staging.0])],
            Entry::RecordRetry => {
                let shard = self.commit.key.id.shard();
                let args = params![shard.0, self.commit_id, SHARD_RETRIES_MAX];
                vec![platform_op(RECORD_RETRY, args)]
            }
            Entry::DeleteEmptyRow => vec![
                self.guard_on(Some(self.commit_id)),
                platform_op(DELETE_IF_EMPTY, params![self.storage.0]),
            ],
        }
    }

    fn single(&self) -> Vec<SqlOp> {
        let storage = self.storage.0;
        let mut ops = vec![self.guard()];
        self.attached.push_to(&mut ops);
        self.push_object(&mut ops);
        ops.extend(self.rows.iter().map(|row| match row.value {
            Some(value) => platform_op(PUT, params![storage, row.key, row.part, value]),
            None => platform_op(DELETE, params![storage, row.key]),
        }));
        if self.may_leave_nothing() && !self.keeps_empty_row() {
            ops.push(platform_op(DELETE_IF_EMPTY, params![storage]));
        }
        ops.extend(self.share_check());
        ops.push(platform_op(SIZES, params![storage]));
        ops
    }

    /// The entries that stage all rows and then publish them.
    pub(super) fn in_stages(&self) -> Vec<Entry> {
        let mut entries = Vec::new();
        let mut start = 0;
        while start < self.rows.len() {
            let number = entries.len();
            let rows = start..self.batch_end(start);
            start = rows.end;
            entries.push(Entry::Stage { number, rows });
        }
        let batches = self
            .commit
            .changes
            .staged
            .map_or(entries.len(), |it| it.batches);
        entries.push(Entry::Publish { batches });
        entries
    }

    fn batch_end(&self, start: usize) -> usize {
        let mut bytes = 0;
        let rows = self.rows[start..].iter().take(BATCH_ROWS_MAX);
        let fitting = rows.take_while(|row| {
            bytes += row.size();
            bytes <= BATCH_BYTES_MAX
        });
        // A row alone always fits, because keys and parts are small.
        self.rows.len().min(start + fitting.count().max(1))
    }

    fn stage(&self, number: usize, batch: Range<usize>) -> Vec<SqlOp> {
        let staging = self.staging.0;
        let mut ops = vec![
            self.guard(),
            platform_op(CHECK_STAGED, params![staging, number]),
            platform_op(COUNT_BATCH, params![staging, number]),
        ];
        let stage =
            |row: &Row<'_>| platform_op(STAGE, params![staging, row.key, row.part, row.value]);
        ops.extend(self.rows[batch].iter().map(stage));
        ops
    }

    fn publish(&self, batches: usize) -> Vec<SqlOp> {
        let staging = self.staging.0;
        let mut ops = vec![
            self.guard(),
            platform_op(CHECK_STAGED, params![staging, batches]),
        ];
        self.attached.push_to(&mut ops);
        ops.push(platform_op(ADOPT, params![staging]));
        self.push_object(&mut ops);
        ops.push(platform_op(SET_UNMERGED, params![self.storage.0, staging]));
        ops.extend(self.share_check());
        ops
    }

    fn share_check(&self) -> Option<SqlOp> {
        let before = self.commit.previous.map_or(0, |row| row.bytes);
        let ceiling = self.commit.ceiling?;
        Some(platform_op(
            CHECK_SHARE,
            params![self.storage.0, ceiling, before],
        ))
    }

    fn guard(&self) -> SqlOp {
        self.guard_on(self.commit.previous.map(|row| row.commit))
    }

    fn guard_on(&self, previous: Option<i64>) -> SqlOp {
        let key = self.commit.key;
        let shard = key.id.shard().0;
        let token = self.commit.token;
        platform_op(
            GUARD,
            params![shard, token, key.class.0, &key.id.0[..], previous],
        )
    }

    /// Adds the statements that update or replace the object's row.
    fn push_object(&self, ops: &mut Vec<SqlOp>) {
        let storage = self.storage.0;
        let commit_id = self.commit_id;
        let name = self.name();
        let alarm = self.alarm();
        let time = alarm.map(|alarm| alarm.time);
        let due = alarm.map(|alarm| alarm.due);
        let attempts = alarm.map_or(0, |alarm| alarm.attempts);
        if let Some(kept) = self.kept {
            ops.push(if kept.alarm == alarm && kept.name.as_deref() == name {
                platform_op(SET_COMMIT, params![storage, commit_id])
            } else {
                let args = params![storage, commit_id, time, due, attempts, name];
                platform_op(UPDATE_OBJECT, args)
            });
            return;
        }
        if let Some(cleared) = self.commit.previous {
            if !self.orphans_storage() {
                ops.push(platform_op(DELETE_VALUES, params![cleared.storage.0]));
            }
            ops.push(platform_op(DELETE_OBJECT, params![cleared.storage.0]));
        }
        let class = self.commit.key.class.0;
        let id = &self.commit.key.id.0[..];
        let shard = self.commit.key.id.shard().0;
        let args = params![
            storage, class, id, shard, commit_id, time, due, attempts, name
        ];
        ops.push(platform_op(INSERT_OBJECT, args));
    }

    fn name(&self) -> Option<&'a str> {
        let stored = self.commit.previous.and_then(|row| row.name.as_deref());
        self.commit.name.or(stored)
    }

    fn alarm(&self) -> Option<Alarm> {
        let stored = self.kept.and_then(|row| row.alarm);
        self.commit.changes.alarm.unwrap_or(stored)
    }
}

fn push_value<'a>(rows: &mut Vec<Row<'a>>, key: Key<'a>, value: Option<&'a [u8]>) {
    match value {
        Some(value) if value.len() > ACTOR_PART_BYTES => {
            let parts = value.chunks(ACTOR_PART_BYTES).map(Some).enumerate();
            rows.extend(parts.map(|(part, value)| Row { key, part, value }));
        }
        value => rows.push(Row {
            key,
            part: 0,
            value,
        }),
    }
}
