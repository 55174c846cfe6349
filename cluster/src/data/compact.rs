//! Schedules compaction. A group's leader looks for databases with much free space and has all replicas rewrite
//! them at the same log index.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Weak;
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, OpKind, SqlLimits, SqlOp, SqlTransaction};
use orama_proto::{GroupId, RequestId, limits};
use orama_sql::{COMPACT, disk};

use super::command::Command;
use super::rewrite_space::{COPIES, PAGE_BYTES};
use super::{DataGroups, Inner};

/// The minimum free space that justifies a compaction.
const FREE_BYTES: u64 = 16 << 20;
/// At least one page in this many must be free, because a compaction rewrites all rows.
const FREE_RATIO: u64 = 4;
/// After a compaction, a database is left alone for this multiple of its duration.
const COOLDOWN_FACTOR: u32 = 100;
/// How long a compaction may take.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) async fn run(inner: Weak<Inner>, interval: Duration) {
    let mut cooldowns = HashMap::<DatabaseId, Instant>::new();
    while let Some(groups) = DataGroups::next_round(&inner, interval).await {
        cooldowns.retain(|_, until| *until > Instant::now());
        for group in groups.led_groups() {
            let Some(id) = groups.next_to_compact(group, &cooldowns).await else {
                continue;
            };
            let began = Instant::now();
            groups.compact(group, &id).await;
            cooldowns.insert(id, Instant::now() + began.elapsed() * COOLDOWN_FACTOR);
        }
    }
}

/// A transaction of one platform statement, without a limit on the database's size.
pub(super) fn maintenance_transaction(
    id: &DatabaseId,
    request_id: RequestId,
    sql: &str,
    steps: u64,
) -> SqlTransaction {
    let pages = u32::MAX;
    SqlTransaction {
        database: id.clone(),
        request_id,
        limits: SqlLimits { pages, steps },
        ops: vec![SqlOp {
            kind: OpKind::Own,
            sql: sql.to_owned(),
            args: Vec::new(),
        }],
    }
}

impl DataGroups {
    /// The most wasteful database of a group that the replicas have the disk space to compact.
    async fn next_to_compact(
        &self,
        group: GroupId,
        cooldowns: &HashMap<DatabaseId, Instant>,
    ) -> Option<DatabaseId> {
        let wasteful = self.wasteful(group, cooldowns).await?;
        for id in wasteful {
            if self.check_rewrite_space(group, &id).await.is_ok() {
                return Some(id);
            }
            tracing::info!(%group, database = %id, "a compaction is postponed because a replica lacks disk space");
        }
        None
    }

    /// The databases of a group that are worth a compaction, those with the most free space first.
    async fn wasteful(
        &self,
        group: GroupId,
        cooldowns: &HashMap<DatabaseId, Instant>,
    ) -> Option<Vec<DatabaseId>> {
        let databases = self.replica(group)?.machine.databases()?;
        let dir = self.0.options.dir.clone();
        let cooldowns: Vec<DatabaseId> = cooldowns.keys().cloned().collect();
        let find = move || {
            let large = databases.list().into_iter().filter(|info| {
                info.fenced.is_none() && info.bytes >= FREE_BYTES && !cooldowns.contains(&info.id)
            });
            let mut candidates: Vec<_> = large
                .filter_map(|info| {
                    let (pages, free) = databases.pages(&info.id)?;
                    let used_bytes = (pages - free.min(pages)) * PAGE_BYTES;
                    let is_worthwhile =
                        free * PAGE_BYTES >= FREE_BYTES && free * FREE_RATIO >= pages;
                    // A compaction is optional, so it must not use the reserve and thereby evict histories.
                    (is_worthwhile && disk::has_space_for_files(&dir, COPIES * used_bytes))
                        .then_some((free, info.id))
                })
                .collect();
            candidates.sort_by_key(|(free, _)| Reverse(*free));
            candidates.into_iter().map(|(_, id)| id).collect()
        };
        tokio::task::spawn_blocking(find).await.ok()
    }

    async fn compact(&self, group: GroupId, id: &DatabaseId) {
        let transaction =
            maintenance_transaction(id, RequestId::random(), COMPACT, limits::SQL_STEPS_MAX);
        let command = Command::encode_transaction(&transaction);
        let (Ok(command), Some(replica)) = (command, self.replica(group)) else {
            return;
        };
        let began = Instant::now();
        let result = self
            .propose(group, &replica, command, began + TIMEOUT)
            .await;
        let millis = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        match result {
            Ok(_) => tracing::info!(%group, database = %id, millis, "compacted a database"),
            Err(error) => {
                tracing::info!(%group, database = %id, %error, "cannot compact a database now; will retry");
            }
        }
    }
}
