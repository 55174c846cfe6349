//! The rows that say which process owns each shard.

use orama_proto::NodeId;
use orama_proto::durable_objects::{SHARDS, Shard};
use orama_proto::sql::{DatabaseId, ReadOptions, SqlError};
use serde::Deserialize;

use super::usage::{OBJECT_BYTES, Usage};
use super::{APPLIED, Store, number};
use crate::database::tables::{
    committed, params, platform_op, platform_query, read_rows, violating_statement,
};

/// Reads no row if the applied index is still `?1`.
const ALL_IF_CHANGED: &str = "SELECT shard, node, boot, token FROM _orama_actor_shards \
    LIMIT CASE (SELECT applied FROM _orama_state WHERE id = 1) WHEN ?1 THEN 0 ELSE -1 END";
const CHECK_SEEN: &str = "UPDATE _orama_actor_usage SET bytes = NULL \
    WHERE (SELECT token FROM _orama_actor_shards WHERE shard = ?1) IS NOT ?2";
const CLAIM: &str = "INSERT INTO _orama_actor_shards VALUES (?1, ?2, ?3, ?4) \
    ON CONFLICT DO UPDATE SET node = ?2, boot = ?3, token = ?4";
/// The new token rejects all commits of earlier owners anyway.
const FORGET_RETRIES: &str = "DELETE FROM _orama_actor_retries WHERE shard = ?1";
const RELEASE: &str = "DELETE FROM _orama_actor_shards WHERE shard = ?1 AND token = ?2";

/// The owner of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) node: NodeId,
    /// Identifies the node's process.
    pub(crate) boot: i64,
    /// The fencing token, which every commit checks.
    pub(crate) token: i64,
}

/// The owners of a namespace's shards at one moment.
#[derive(Debug, Clone)]
pub(crate) struct ShardTable {
    pub(crate) claims: [Option<Claim>; SHARDS as usize],
    pub(crate) usage: Usage,
    /// The index of the last entry that the database had applied.
    applied: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ClaimError {
    /// The shard's token is not the one that the caller saw. Nothing was changed.
    #[error("the shard has another owner")]
    Taken,
    /// With the code `OutcomeUnknown`, the claim may have been stored or may be stored later.
    #[error(transparent)]
    Sql(#[from] SqlError),
}

#[derive(Deserialize)]
struct Row {
    shard: usize,
    node: i64,
    boot: i64,
    token: i64,
}

impl Store {
    /// Takes the claims from an `earlier` table if the database has applied no entry since.
    pub(crate) async fn shards(
        &self,
        database: &DatabaseId,
        read: ReadOptions,
        earlier: Option<&ShardTable>,
    ) -> Result<ShardTable, SqlError> {
        let queries = [
            platform_query(ALL_IF_CHANGED, params![earlier.map(|it| it.applied)]),
            platform_query(OBJECT_BYTES, Vec::new()),
            platform_query(APPLIED, Vec::new()),
        ];
        let [shards, bytes, applied] = self.snapshot(database, queries, read).await?;
        let applied = number(&applied)?;
        let unchanged = earlier.filter(|it| it.applied == applied);
        let mut claims = unchanged.map_or([None; SHARDS as usize], |it| it.claims);
        for row in read_rows::<Row>(&shards)? {
            if let Some(claim) = claims.get_mut(row.shard) {
                *claim = Some(Claim {
                    node: NodeId(row.node.cast_unsigned()),
                    boot: row.boot,
                    token: row.token,
                });
            }
        }
        Ok(ShardTable {
            claims,
            usage: self.usage(database, number(&bytes)?).await,
            applied,
        })
    }

    /// Replaces the shard's owner if its token is still `seen`, and returns the entry's index. It makes one attempt.
    /// All claims fit into one page, so it also works in a full database.
    pub(crate) async fn claim(
        &self,
        database: &DatabaseId,
        shard: Shard,
        seen: Option<i64>,
        new: Claim,
    ) -> Result<u64, ClaimError> {
        let node = new.node.0.cast_signed();
        let ops = vec![
            platform_op(CHECK_SEEN, params![shard.0, seen]),
            platform_op(CLAIM, params![shard.0, node, new.boot, new.token]),
            platform_op(FORGET_RETRIES, params![shard.0]),
        ];
        let written = self.write(database, ops).await?;
        if violating_statement(&written.outcome) == Some(0) {
            return Err(ClaimError::Taken);
        }
        committed(written.outcome)?;
        Ok(written.index)
    }

    /// Removes the claims that still have these tokens.
    pub(crate) async fn release(
        &self,
        database: &DatabaseId,
        claims: &[(Shard, i64)],
    ) -> Result<(), SqlError> {
        if claims.is_empty() {
            return Ok(());
        }
        let release =
            |(shard, token): &(Shard, i64)| platform_op(RELEASE, params![shard.0, *token]);
        let ops = claims.iter().map(release).collect();
        committed(self.write(database, ops).await?.outcome).map(drop)
    }
}
