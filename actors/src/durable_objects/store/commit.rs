//! Commits an object's changes atomically, and exactly once.
//!
//! A small commit is one entry. A large one stages its rows under a storage id of their own. One entry then publishes
//! them, by naming that id in the object's row, and later entries merge them into the object's values (`merge.rs`).
//!
//! Every entry begins with a guard on the token, the class and the previous commit id. An entry with an unknown outcome
//! is sent again. If the guard then fails, the stored commit id says whether an earlier attempt was applied.
//!
//! The attachments of `commitWith` follow the guards in the single or publishing entry.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use orama_cluster::Written;
use orama_proto::backoff::Backoff;
use orama_proto::durable_objects::ObjectKey;
use orama_proto::log_limiter::LogLimiter;
use orama_proto::sql::{DatabaseId, SqlCode, SqlError, SqlOutcome};
use serde::Deserialize;

use super::attachments::{Attachment, AttachmentError};
use super::entries::{Entries, Entry, GUARD_POSITION, SINGLE_GUARDS, STAGED_GUARDS};
use super::objects::{LOAD, StoredRow};
use super::usage::{CHECK_SHARE, OBJECT_BYTES};
use super::{APPLIED, Alarm, ObjectRow, StagedRows, Store, Usage, local, number};
use crate::database::is_too_expensive;
use crate::database::tables::{
    Headroom, committed, params, platform_query, read_rows, returned_row, violating_statement,
};

const OWNER: &str = "SELECT (SELECT token FROM _orama_actor_shards WHERE shard = ?1) AS token, \
    (SELECT name FROM _orama_actor_classes WHERE id = ?2) AS class";

const FIRST_BACKOFF: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// A tenant's statement that is slower than the timeout would otherwise be sent for ever, and run each time.
const UNKNOWN_ATTACHED_OUTCOMES_MAX: u32 = 4;

/// The writes of one or more turns.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Changes {
    /// Deletes all keys, all pages and the alarm, before the other changes are applied.
    pub(crate) clear: bool,
    /// `None` deletes the key.
    pub(crate) keys: BTreeMap<Bytes, Option<Bytes>>,
    /// `None` deletes the page, as does a page of zeros.
    pub(crate) pages: BTreeMap<u32, Option<Bytes>>,
    /// `None` keeps the alarm, and `Some(None)` deletes it.
    pub(crate) alarm: Option<Option<Alarm>>,
    /// They must fit into one commit. `clear` does not affect them.
    pub(crate) attachments: Vec<Attachment>,
    /// The rows of an import, in place of `keys` and `pages`.
    pub(crate) staged: Option<StagedRows>,
}

#[derive(Clone, Copy)]
pub(crate) struct Commit<'a> {
    pub(crate) key: ObjectKey,
    /// `None` keeps the stored name.
    pub(crate) name: Option<&'a str>,
    /// The token of the object's shard.
    pub(crate) token: i64,
    /// The result of [`Store::load`] or of the last commit.
    pub(crate) previous: Option<&'a ObjectRow>,
    pub(crate) changes: &'a Changes,
    /// Rejects the commit if it grows the object, and all objects then exceed this size.
    pub(crate) ceiling: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Committed {
    /// `None` if the object has neither values nor an alarm.
    pub(crate) row: Option<ObjectRow>,
    /// Reads that see this entry see the commit.
    pub(crate) index: u64,
    pub(crate) usage: Usage,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CommitError {
    /// The token is lost, or must be given up. The commit may have been applied.
    #[error("the Durable Object has moved to another node")]
    Fenced,
    /// The class or the previous commit is gone.
    #[error("the Durable Object's class or storage was deleted or changed")]
    Conflict,
    /// Even the reserve beyond the size limit is used up, or the leader's disk is full. Nothing was changed.
    #[error("the namespace's database is full")]
    Full,
    /// Nothing was changed.
    #[error("the Durable Objects have used up their share of the database")]
    OverShare,
    #[error("the namespace was deleted")]
    Gone,
    /// Nothing was changed, and no attempt can be applied later.
    #[error(transparent)]
    Attachment(AttachmentError),
}

/// The row of `entries::SIZES`.
#[derive(Deserialize)]
struct Sizes {
    object: Option<u64>,
    namespace: u64,
}

#[derive(Deserialize)]
struct Owner {
    token: Option<i64>,
    class: Option<String>,
}

impl Store {
    /// Commits the changes. It retries for as long as the database is unavailable, so the caller must not commit to the
    /// object again before it returns. Success proves that the token was current after the call began.
    pub(crate) async fn commit(
        &self,
        database: &DatabaseId,
        commit: Commit<'_>,
    ) -> Result<Committed, CommitError> {
        let mut attempt = Attempt {
            store: self,
            database,
            commit,
            entries: Entries::new(commit),
            may_have_duplicate: false,
            backoff: Backoff::new(FIRST_BACKOFF, BACKOFF_MAX),
        };
        let result = attempt.run().await;
        if attempt.entries.orphans_storage() {
            self.request_sweep(database);
        }
        match result {
            // The entry could still be applied after the object has restarted. Only a new token prevents that.
            Err(
                CommitError::Full
                | CommitError::OverShare
                | CommitError::Conflict
                | CommitError::Attachment(_),
            ) if attempt.may_have_duplicate => Err(CommitError::Fenced),
            result => result,
        }
    }
}

/// A commit in progress.
struct Attempt<'a> {
    store: &'a Store,
    database: &'a DatabaseId,
    commit: Commit<'a>,
    entries: Entries<'a>,
    /// Whether an entry had an unknown outcome, and so may be applied at any later time.
    may_have_duplicate: bool,
    backoff: Backoff,
}

impl Attempt<'_> {
    async fn run(&mut self) -> Result<Committed, CommitError> {
        let mut result = match self.commit_in_one_entry().await? {
            Some(result) => result,
            None => self.commit_in_stages().await?,
        };
        // A late duplicate of an object's first commit would pass its guard again once the object is deleted.
        if self.may_have_duplicate && self.commit.previous.is_none() {
            let written = self.send(Entry::RecordRetry).await?;
            // The shard has too many such records. A new token rejects the duplicates too, and its claim deletes them.
            if violating_statement(&written.outcome).is_some() {
                return Err(CommitError::Fenced);
            }
            committed(written.outcome).map_err(|error| rejected(&error))?;
        }
        if self.entries.keeps_empty_row() {
            let written = self.send(Entry::DeleteEmptyRow).await?;
            // The guard fails if an earlier attempt has deleted the row, or if no further commit can succeed.
            if violating_statement(&written.outcome).is_none() {
                committed(written.outcome).map_err(|error| rejected(&error))?;
            }
            result.row = None;
            result.index = written.index;
        }
        if !self.entries.attached.is_empty() {
            // The object's later queries may read this node's replica without naming an index. If it cannot be read,
            // neither can they.
            let query = platform_query(APPLIED, Vec::new());
            let _ = self
                .store
                .snapshot(self.database, [query], local(result.index))
                .await;
        }
        Ok(result)
    }

    /// Returns `None` if the changes do not fit into an entry or its step budget.
    async fn commit_in_one_entry(&mut self) -> Result<Option<Committed>, CommitError> {
        if !self.entries.fits_one_entry() {
            return Ok(None);
        }
        let written = self.send(Entry::Single).await?;
        let index = written.index;
        if violating_statement(&written.outcome) == Some(GUARD_POSITION) {
            self.confirm_applied(index).await?;
            return self.read_back(index).await.map(Some);
        }
        if let SqlOutcome::RolledBack { failed, error, .. } = &written.outcome
            && is_too_expensive(error)
            && self.entries.staging_relieves(*failed as usize)
        {
            return Ok(None);
        }
        if let Some(error) = self.entries.attached.blame(SINGLE_GUARDS, &written.outcome) {
            return Err(CommitError::Attachment(error));
        }
        let results = committed(written.outcome).map_err(|error| rejected(&error))?;
        let sizes = returned_row::<Sizes>(&results, results.len().saturating_sub(1))
            .map_err(|error| rejected(&error))?;
        Ok(Some(Committed {
            row: sizes.object.map(|bytes| self.entries.row(bytes, index)),
            index,
            usage: self.store.usage(self.database, sizes.namespace).await,
        }))
    }

    async fn commit_in_stages(&mut self) -> Result<Committed, CommitError> {
        self.store.0.metrics.staged.inc();
        match self.stage_and_publish().await {
            Ok(index) => self.read_back(index).await,
            Err(error) => {
                // If this fails too, the staged rows expire.
                let abandon = self.entries.statements(&Entry::Abandon);
                let _ = self.store.write(self.database, abandon).await;
                self.store.request_sweep(self.database);
                Err(error)
            }
        }
    }

    /// Returns the index of an entry at which the commit is published.
    async fn stage_and_publish(&mut self) -> Result<u64, CommitError> {
        let mut index = 0;
        for entry in self.entries.in_stages() {
            let has_attachments = self.entries.has_attachments(&entry);
            let written = self.send(entry).await?;
            index = written.index;
            let violation = violating_statement(&written.outcome);
            if violation.is_some_and(|failed| failed < STAGED_GUARDS) {
                self.confirm_applied(index).await?;
                break;
            }
            if has_attachments
                && let Some(error) = self.entries.attached.blame(STAGED_GUARDS, &written.outcome)
            {
                return Err(CommitError::Attachment(error));
            }
            if let SqlOutcome::RolledBack { error, .. } = &written.outcome {
                return Err(rejected(error));
            }
        }
        Ok(index)
    }

    /// Proposes an entry until it has an outcome.
    async fn send(&mut self, entry: Entry) -> Result<Written, CommitError> {
        let has_attachments = self.entries.has_attachments(&entry);
        // A tenant's statements must not use the space that the platform keeps beyond the size limit.
        let headroom = if has_attachments {
            Headroom::None
        } else {
            Headroom::Platform
        };
        let mut unknown_outcomes = 0;
        loop {
            let ops = self.entries.statements(&entry);
            let share_check = self
                .commit
                .ceiling
                .and_then(|_| ops.iter().rposition(|op| op.sql == CHECK_SHARE));
            let error = match self.store.write_with(self.database, ops, headroom).await {
                Ok(written)
                    if share_check.is_some()
                        && violating_statement(&written.outcome) == share_check =>
                {
                    return Err(CommitError::OverShare);
                }
                Ok(written) => return Ok(written),
                Err(error) => error,
            };
            match error.code {
                SqlCode::StorageQuotaExceeded | SqlCode::PayloadTooLarge => {
                    return Err(rejected(&error));
                }
                SqlCode::Unavailable => {}
                _ => {
                    self.may_have_duplicate = true;
                    unknown_outcomes += 1;
                }
            }
            if has_attachments && unknown_outcomes >= UNKNOWN_ATTACHED_OUTCOMES_MAX {
                return Err(CommitError::Fenced);
            }
            self.pause().await?;
        }
    }

    async fn pause(&mut self) -> Result<(), CommitError> {
        if !self.store.0.sql.exists(self.database) {
            return Err(CommitError::Gone);
        }
        self.store.0.metrics.retries.inc();
        tokio::time::sleep(self.backoff.next_delay()).await;
        Ok(())
    }

    /// Finds out why the entry `index` failed a guard. Succeeds if the cause is an earlier attempt of this commit.
    async fn confirm_applied(&mut self, index: u64) -> Result<(), CommitError> {
        let (owner, row) = loop {
            match self.read_guarded_rows(index).await {
                Ok(rows) => break rows,
                Err(_) => self.pause().await?,
            }
        };
        let Some(owner) = owner.filter(|owner| owner.token == Some(self.commit.token)) else {
            return Err(CommitError::Fenced);
        };
        if owner.class.is_none() {
            // The guard rejects duplicates too, because a class never comes back.
            self.may_have_duplicate = false;
            return Err(CommitError::Conflict);
        }
        let is_applied = match row {
            Some(row) => row.commit_id == self.entries.commit_id(),
            // The commit has deleted the last value.
            None => self.commit.previous.is_some() && self.entries.may_leave_nothing(),
        };
        if is_applied && self.may_have_duplicate {
            Ok(())
        } else {
            Err(CommitError::Conflict)
        }
    }

    async fn read_guarded_rows(
        &self,
        index: u64,
    ) -> Result<(Option<Owner>, Option<StoredRow>), SqlError> {
        let key = self.commit.key;
        let queries = [
            platform_query(OWNER, params![key.id.shard().0, key.class.0]),
            platform_query(LOAD, params![key.class.0, &key.id.0[..]]),
        ];
        let snapshot = self.store.snapshot(self.database, queries, local(index));
        let [owner, row] = snapshot.await?;
        Ok((read_rows(&owner)?.pop(), read_rows(&row)?.pop()))
    }

    /// Reads the result of a commit that was applied at or before `index`, after merging its staged rows.
    async fn read_back(&mut self, index: u64) -> Result<Committed, CommitError> {
        let result = loop {
            match self.read_result(index).await {
                Ok(result) => break result,
                // The commit is durable, so its callers must not be told that it has failed.
                Err(error) if error.code == SqlCode::StorageQuotaExceeded => {
                    return Err(CommitError::Fenced);
                }
                Err(_) => self.pause().await?,
            }
        };
        // Continuing from a later owner's row would show its writes to this instance.
        match &result.row {
            Some(row) if row.commit != self.entries.commit_id() => Err(CommitError::Fenced),
            _ => Ok(result),
        }
    }

    async fn read_result(&self, published: u64) -> Result<Committed, SqlError> {
        let store = self.store;
        let row = store
            .load(self.database, self.commit.key, published)
            .await?;
        let index = row.as_ref().map_or(published, |row| row.index);
        let query = platform_query(OBJECT_BYTES, Vec::new());
        let [bytes] = store.snapshot(self.database, [query], local(index)).await?;
        let usage = store.usage(self.database, number(&bytes)?).await;
        Ok(Committed { row, index, usage })
    }
}

/// The error for an entry that failed for another reason than its guard.
fn rejected(error: &SqlError) -> CommitError {
    if error.code == SqlCode::StorageQuotaExceeded {
        return CommitError::Full;
    }
    static LIMITER: LogLimiter = LogLimiter::new();
    if LIMITER.due() {
        tracing::error!(%error, "the database rejected a commit of a Durable Object");
    }
    CommitError::Conflict
}
