//! Deletes what is too large to delete in one entry: the objects of deleted classes, and values that no object owns.
//!
//! The node that leaves such rows sweeps them at once. In case it crashes first, a group's leader also looks for them
//! when it is elected, and every ten minutes. Looking is one small read.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use orama_cluster::Cluster;
use orama_proto::Timestamp;
use orama_proto::sql::{DatabaseId, ReadOptions, SqlError, SqlOp};
use serde::Deserialize;
use tokio::task::JoinHandle;

use super::merge::BATCH_ROWS;
use super::{StorageId, Store, linearizable, local, number};
use crate::database::is_too_expensive;
use crate::database::tables::{committed, params, platform_op, platform_query};
use crate::metadata::NamespaceFlag;

const FIND_WORK: &str = "SELECT (SELECT id FROM _orama_actor_classes WHERE name IS NULL) AS deleted_class, \
    EXISTS (SELECT 1 FROM _orama_actor_orphans WHERE expires <= ?1) AS orphans, \
    (SELECT storage FROM _orama_actors WHERE unmerged > 0 ORDER BY unmerged) AS storage, \
    (SELECT unmerged FROM _orama_actors WHERE unmerged > 0 ORDER BY unmerged) AS unmerged";

const LAST_EXPIRY: &str = "SELECT expires AS number FROM _orama_actor_orphans WHERE expires > 0 \
    ORDER BY expires DESC LIMIT 1";

/// A trigger turns the storage of these objects into orphans.
pub(super) const DELETE_OBJECTS: &str = "DELETE FROM _orama_actors \
    WHERE storage IN (SELECT storage FROM _orama_actors WHERE class = ?1 LIMIT ?2)";
const DELETE_CLASS: &str = "DELETE FROM _orama_actor_classes \
    WHERE id = ?1 AND NOT EXISTS (SELECT 1 FROM _orama_actors WHERE class = ?1)";

/// Resets the count of batches, so that a writer who is still alive cannot publish what is left of its rows.
const CONDEMN: &str = "UPDATE _orama_actor_orphans SET batches = -1, expires = -1 WHERE storage IN \
    (SELECT storage FROM _orama_actor_orphans WHERE expires <= ?1 ORDER BY expires LIMIT 200) AND expires >= 0";
pub(super) const DELETE_VALUES: &str = "DELETE FROM _orama_actor_values WHERE rowid IN \
    (SELECT v.rowid FROM _orama_actor_orphans AS o CROSS JOIN _orama_actor_values AS v USING (storage) \
    WHERE o.expires = -1 LIMIT ?1)";
const DELETE_ORPHANS: &str = "DELETE FROM _orama_actor_orphans AS o WHERE expires = -1 \
    AND NOT EXISTS (SELECT 1 FROM _orama_actor_values WHERE storage = o.storage)";

/// How often the sweeper notices new leaderships, and retries after a failure.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);
/// How long one database is swept before the others get their turn.
const TURN: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
struct Work {
    deleted_class: Option<i64>,
    orphans: u8,
    storage: Option<StorageId>,
    unmerged: Option<StorageId>,
}

impl Store {
    /// Starts the sweeper, which runs until its task is aborted.
    pub(crate) fn start(&self, cluster: &Cluster) -> Vec<JoinHandle<()>> {
        vec![tokio::spawn(self.clone().run_sweeper(cluster.clone()))]
    }

    pub(super) fn request_sweep(&self, database: &DatabaseId) {
        self.0.unswept.lock().insert(database.clone());
        self.0.wake_sweeper.notify_one();
    }

    async fn run_sweeper(self, cluster: Cluster) {
        let mut checked_at: HashMap<DatabaseId, Instant> = HashMap::new();
        let mut rounds = tokio::time::interval(ROUND_INTERVAL);
        rounds.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = self.0.wake_sweeper.notified() => {}
                _ = rounds.tick() => self.queue_led_databases(&cluster, &mut checked_at),
            }
            let databases = std::mem::take(&mut *self.0.unswept.lock());
            for database in databases {
                match self.sweep(&database, Instant::now() + TURN).await {
                    Ok(true) => {}
                    Ok(false) => self.request_sweep(&database),
                    Err(error) if self.0.sql.exists(&database) => {
                        tracing::debug!(%database, %error, "sweeping Durable Objects is postponed");
                        self.0.unswept.lock().insert(database);
                    }
                    Err(_) => {}
                }
            }
        }
    }

    /// Queues the databases that this node leads and has not checked lately.
    fn queue_led_databases(
        &self,
        cluster: &Cluster,
        checked_at: &mut HashMap<DatabaseId, Instant>,
    ) {
        let led = cluster.data().led_groups().into_iter().collect();
        let mut previous = std::mem::take(checked_at);
        for database in NamespaceFlag::DURABLE_OBJECTS.databases(cluster.meta(), &led) {
            let last = previous.remove(&database);
            let recent = last.filter(|at| at.elapsed() < RECHECK_INTERVAL);
            if recent.is_none() {
                self.0.unswept.lock().insert(database.clone());
            }
            checked_at.insert(database, recent.unwrap_or_else(Instant::now));
        }
    }

    /// Deletes the rows of everything that was deleted before the call. Returns `false` if time ran out first.
    pub(crate) async fn sweep(
        &self,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<bool, SqlError> {
        self.sweep_expiring(database, 0, deadline).await
    }

    /// Like [`Self::sweep`], and also deletes staged rows that have not expired, unless their writer stages another
    /// batch or publishes them within `grace`. A slower writer's commit is rejected.
    pub(crate) async fn sweep_with_staged(
        &self,
        database: &DatabaseId,
        grace: Duration,
        deadline: Instant,
    ) -> Result<bool, SqlError> {
        let query = platform_query(LAST_EXPIRY, Vec::new());
        let [rows] = self.snapshot(database, [query], linearizable()).await?;
        let last_expiry = number(&rows)?;
        if last_expiry > 0 {
            tokio::time::sleep(grace).await;
        }
        self.sweep_expiring(database, last_expiry, deadline).await
    }

    /// Treats rows that expire by `expiry`, in seconds since 1970, as expired already.
    async fn sweep_expiring(
        &self,
        database: &DatabaseId,
        expiry: u64,
        deadline: Instant,
    ) -> Result<bool, SqlError> {
        let mut read = linearizable();
        let mut rows = BATCH_ROWS;
        loop {
            let now = expiry.max(Timestamp::settled().0 / 1_000_000);
            let Some(work) = self.find_work(database, now, read).await? else {
                return Ok(true);
            };
            if Instant::now() >= deadline {
                return Ok(false);
            }
            if let Some((storage, staged)) = work.storage.zip(work.unmerged) {
                read = local(self.merge(database, storage, staged).await?);
                continue;
            }
            let ops = sweep_entry(work.deleted_class, now, rows);
            let written = self.write(database, ops).await?;
            read = local(written.index);
            match committed(written.outcome) {
                Ok(results) => {
                    let deleted = results.get(1).map_or(0, |done| done.rows_affected);
                    self.0.metrics.swept.inc_by(deleted);
                }
                Err(error) if is_too_expensive(&error) && rows > 1 => rows /= 2,
                Err(error) => return Err(error),
            }
        }
    }

    async fn find_work(
        &self,
        database: &DatabaseId,
        now: u64,
        read: ReadOptions,
    ) -> Result<Option<Work>, SqlError> {
        let query = platform_query(FIND_WORK, params![now]);
        let mut rows: Vec<Work> = self.rows(database, query, read).await?;
        Ok(rows.pop().filter(|work| {
            work.deleted_class.is_some() || work.orphans > 0 || work.unmerged.is_some()
        }))
    }
}

/// Deletes one batch. Values come first, because deleting an object's row needs space for its orphan.
fn sweep_entry(deleted_class: Option<i64>, now: u64, rows: usize) -> Vec<SqlOp> {
    let mut ops = vec![
        platform_op(CONDEMN, params![now]),
        platform_op(DELETE_VALUES, params![rows]),
        platform_op(DELETE_ORPHANS, Vec::new()),
    ];
    if let Some(class) = deleted_class {
        ops.push(platform_op(DELETE_OBJECTS, params![class, rows]));
        ops.push(platform_op(DELETE_CLASS, params![class]));
    }
    ops
}
