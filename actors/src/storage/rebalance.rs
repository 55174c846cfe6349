//! Moves stored files to the members that should hold them, after members or zones have changed.
//!
//! A file's record changes only after all of its new holders have verified their copies. The sweep deletes the old
//! copies later.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use orama_proto::RequestId;
use orama_proto::file::FileId;
use orama_proto::limits::FILE_COPIES;
use orama_proto::sql::{DatabaseId, SqlOp};
use serde::Deserialize;

use super::holders::Holders;
use super::placement::by_preference;
use super::replication::{COPY_CONCURRENCY, Nodes, move_op};
use super::{Inner, StorageError};
use crate::database::SqlCaller;
use crate::database::tables::params;

/// The time limit for rebalancing one database, so that repairs and other databases are not delayed.
const TIME_PER_DATABASE: Duration = Duration::from_secs(2);
const PAGE: &str = "SELECT cid, holders FROM _orama_files WHERE cid > ?1 ORDER BY cid LIMIT 500";

#[derive(Deserialize)]
struct Row {
    cid: String,
    holders: Holders,
}

impl Inner {
    /// Moves the files whose ids follow `after`. Returns where to continue, or `None` at the end.
    pub(super) async fn rebalance(
        &self,
        database: &DatabaseId,
        mut after: String,
        nodes: &Nodes,
    ) -> Result<Option<String>, StorageError> {
        let is_located = |node| nodes.locations.contains_key(node);
        if nodes.staying.len() <= FILE_COPIES || !nodes.staying.iter().all(is_located) {
            return Ok(None);
        }
        let request_id = RequestId::random();
        let caller = SqlCaller::new(&database.namespace, &request_id);
        let deadline = Instant::now() + TIME_PER_DATABASE;
        loop {
            let rows: Vec<Row> = self.rows(caller, PAGE, params![&after]).await?;
            if rows.is_empty() {
                return Ok(None);
            }
            for rows in rows.chunks(COPY_CONCURRENCY) {
                if Instant::now() >= deadline {
                    return Ok(Some(after));
                }
                let moves = futures::future::join_all(
                    rows.iter().map(|row| self.relocate(database, row, nodes)),
                );
                let ops = Vec::from_iter(moves.await.into_iter().flatten());
                if let count @ 1.. = ops.len() {
                    self.maintain(database, ops).await?;
                    self.metrics.moved.inc_by(count as u64);
                }
                after = rows.last().map_or(after, |row| row.cid.clone());
            }
        }
    }

    /// Copies a misplaced file, and returns the statement that records its new holders.
    async fn relocate(&self, database: &DatabaseId, row: &Row, nodes: &Nodes) -> Option<SqlOp> {
        let id = FileId::parse(&row.cid).ok()?;
        let current = row.holders.for_reading().ok()?;
        let members = nodes.staying.iter().copied();
        let targets = by_preference(id, members, &[], &nodes.locations, |_| false);
        let targets = Vec::from_iter(targets.take(FILE_COPIES));
        if BTreeSet::from_iter(&current) == BTreeSet::from_iter(&targets)
            || !targets.iter().all(|node| nodes.writable.contains(node))
        {
            return None;
        }
        for to in &targets {
            self.copy_from_any(database, id, &current, *to, nodes)
                .await
                .then_some(())?;
        }
        Some(move_op(&row.cid, &row.holders, targets))
    }
}
