//! Sessions of end users who signed in with a wallet.
//!
//! They are rows of an ordinary table in the namespace's database, so the owner can inspect and revoke them, and
//! backups include them. `generation` counts a session's refreshes, and only the newest generation's token advances it.
//! During a grace period, the previous token gets the newest token again. The time of the last refresh follows from
//! `expires_at`. A revoked session keeps its row, with generation -1, until its nonce is too old to be replayed.

use std::time::{Duration, Instant};

use orama_proto::sql::{OpDone, SqlOp};
use orama_proto::{ApiError, Timestamp, platform_sql};
use serde::Deserialize;

use super::identity::RefreshToken;
use crate::database::tables::{committed, exec_op, params, returned_rows};
use crate::database::{self, Sql, SqlCaller};
use crate::errors;

/// A session expires if it is not refreshed for this long.
const SESSION_TTL_SECS: i64 = 30 * 24 * 60 * 60;
/// How long the previous refresh token is still accepted, for concurrent tabs and for retries after a lost response.
const GRACE_SECS: i64 = 30;
/// How long the row of a revoked session is kept. This is far longer than a nonce's TTL.
const REVOKED_RETENTION_SECS: i64 = 60 * 60;
const DATABASE_TIMEOUT: Duration = Duration::from_secs(10);

const SCHEMA: [&str; 3] = [
    concat!(
        "CREATE TABLE IF NOT EXISTS ",
        platform_sql!(WALLET_SESSIONS_TABLE),
        "(id TEXT PRIMARY KEY, wallet TEXT NOT NULL, generation INTEGER NOT NULL, expires_at INTEGER NOT NULL)"
    ),
    "CREATE INDEX IF NOT EXISTS orama_wallet_sessions_wallet ON orama_wallet_sessions(wallet)",
    "CREATE INDEX IF NOT EXISTS orama_wallet_sessions_end ON orama_wallet_sessions(expires_at)",
];
/// Each sign-in adds one row and deletes up to 16 expired rows, so expired rows do not accumulate.
const SWEEP: &str = "DELETE FROM orama_wallet_sessions WHERE id IN \
    (SELECT id FROM orama_wallet_sessions WHERE expires_at < ?1 ORDER BY expires_at, id LIMIT 16)";
const BEGIN: &str = "INSERT INTO orama_wallet_sessions(id, wallet, generation, expires_at) \
    VALUES (?1, ?2, 0, ?3) ON CONFLICT DO NOTHING";
const END_IF_REUSED: &str = "UPDATE orama_wallet_sessions SET generation = -1, expires_at = ?3 \
    WHERE id = ?1 AND generation > ?2 AND NOT (generation = ?2 + 1 AND expires_at > ?4)";
/// Runs after [`END_IF_REUSED`]. A repeated refresh changes nothing, so it does not extend the grace period.
const ROTATE: &str = "UPDATE orama_wallet_sessions \
    SET generation = ?2 + 1, expires_at = CASE generation WHEN ?2 THEN ?4 ELSE expires_at END \
    WHERE id = ?1 AND generation IN (?2, ?2 + 1) AND expires_at > ?3 RETURNING wallet";
/// Finds the rows that [`ROTATE`] would, and changes nothing.
const FIND: &str = "UPDATE orama_wallet_sessions SET generation = generation \
    WHERE id = ?1 AND expires_at > ?3 AND (generation = ?2 OR generation = ?2 + 1 AND expires_at > ?4) RETURNING wallet";
const END_ONE: &str = "UPDATE orama_wallet_sessions SET generation = -1, expires_at = ?2 \
    WHERE id = ?1 AND generation >= 0";
const END_ALL: &str = "UPDATE orama_wallet_sessions SET generation = -1, expires_at = ?2 \
    WHERE wallet = ?1 AND generation >= 0";

/// The result of using a refresh token.
pub(super) enum RefreshOutcome {
    /// The session of this wallet continues with the next generation.
    Rotated(String),
    /// The token was reused outside the grace period, so two parties have it. The session has ended.
    Reused,
    /// The session had ended before.
    Ended,
}

#[derive(Deserialize)]
struct Row {
    wallet: String,
}

/// The sessions of one namespace.
pub(super) struct Sessions<'a> {
    pub(super) sql: &'a Sql,
    pub(super) caller: SqlCaller<'a>,
}

impl Sessions<'_> {
    /// Starts a session. Returns false if the id was used before.
    pub(super) async fn begin(&self, id: &str, wallet: &str) -> Result<bool, ApiError> {
        let expires_at = in_secs(SESSION_TTL_SECS);
        let sweep = exec_op(SWEEP, params![Timestamp::settled().secs().cast_signed()]);
        let begin = exec_op(BEGIN, params![id, wallet, expires_at]);
        let results = self.write(vec![sweep, begin]).await?;
        Ok(results
            .last()
            .is_some_and(|inserted| inserted.rows_affected == 1))
    }

    /// The wallet of a session that this token can refresh.
    pub(super) async fn wallet(&self, token: &RefreshToken) -> Result<Option<String>, ApiError> {
        let grace_expiry = in_secs(SESSION_TTL_SECS - GRACE_SECS);
        let arguments = params![&token.session, token.generation, in_secs(0), grace_expiry];
        let results = self.write(vec![exec_op(FIND, arguments)]).await?;
        let rows = results.last().map_or(Ok(Vec::new()), returned_rows::<Row>);
        let mut rows = rows.map_err(|error| database::api_error(&error))?;
        Ok(rows.pop().map(|row| row.wallet))
    }

    pub(super) async fn refresh(&self, token: &RefreshToken) -> Result<RefreshOutcome, ApiError> {
        let session = &token.session;
        let generation = token.generation;
        let kept_until = in_secs(REVOKED_RETENTION_SECS);
        // A session that expires later than this was refreshed within the grace period.
        let grace_expiry = in_secs(SESSION_TTL_SECS - GRACE_SECS);
        let end = exec_op(
            END_IF_REUSED,
            params![session, generation, kept_until, grace_expiry],
        );
        let expires_at = in_secs(SESSION_TTL_SECS);
        let rotate = exec_op(ROTATE, params![session, generation, in_secs(0), expires_at]);
        let results = self.write(vec![end, rotate]).await?;
        let [.., ended, rotated] = &results[..] else {
            return Err(errors::unexpected("a transaction has too few results"));
        };
        let rows = returned_rows::<Row>(rotated).map_err(|error| database::api_error(&error))?;
        Ok(match rows.into_iter().next() {
            Some(row) => RefreshOutcome::Rotated(row.wallet),
            None if ended.rows_affected > 0 => RefreshOutcome::Reused,
            None => RefreshOutcome::Ended,
        })
    }

    pub(super) async fn end(&self, id: &str) -> Result<(), ApiError> {
        let end = exec_op(END_ONE, params![id, in_secs(REVOKED_RETENTION_SECS)]);
        self.write(vec![end]).await.map(drop)
    }

    pub(super) async fn end_all(&self, wallet: &str) -> Result<(), ApiError> {
        let end = exec_op(END_ALL, params![wallet, in_secs(REVOKED_RETENTION_SECS)]);
        self.write(vec![end]).await.map(drop)
    }

    /// Commits statements, and first creates the table if it is missing.
    async fn write(&self, ops: Vec<SqlOp>) -> Result<Vec<OpDone>, ApiError> {
        let table = SCHEMA.iter().map(|sql| exec_op(sql, Vec::new()));
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        let ops = table.chain(ops).collect();
        let written = self
            .sql
            .execute(self.caller, ops, deadline)
            .await
            .map_err(|error| database::api_error(&error))?;
        committed(written.outcome).map_err(|error| database::api_error(&error))
    }
}

/// The Unix time `seconds` from now.
fn in_secs(seconds: i64) -> i64 {
    Timestamp::now().secs().cast_signed() + seconds
}
