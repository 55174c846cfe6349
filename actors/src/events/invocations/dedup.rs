//! Deduplicates asynchronous invocations by the id that their caller has chosen.

use std::time::Duration;

use orama_proto::limits::INVOCATION_ID_KEPT_HOURS;
use orama_proto::sql::SqlOp;
use orama_proto::{ApiError, FunctionName, Namespace, Timestamp};
use serde::Deserialize;

use super::AsyncInvocations;
use crate::database::tables::{params, platform_op};
use crate::events::time::after;

/// The statements that reserve a deduplication id. The second one fails if the id is still reserved.
pub(super) fn reserve_id(
    function: &FunctionName,
    id: &str,
    event: &str,
    now: Timestamp,
    due: Timestamp,
) -> [SqlOp; 2] {
    let expires = after(due, Duration::from_secs(INVOCATION_ID_KEPT_HOURS * 3_600));
    [
        platform_op(
            "DELETE FROM _orama_invocation_ids WHERE function = ?1 AND id = ?2 AND expires < ?3",
            params![function, id, now.min(Timestamp::settled())],
        ),
        platform_op(
            "INSERT INTO _orama_invocation_ids (function, id, event, expires) VALUES (?1, ?2, ?3, ?4)",
            params![function, id, event, expires],
        ),
    ]
}

impl AsyncInvocations {
    /// The invocation that has reserved a deduplication id.
    pub(super) async fn invocation_with_id(
        &self,
        namespace: &Namespace,
        function: &FunctionName,
        id: &str,
    ) -> Result<String, ApiError> {
        #[derive(Deserialize)]
        struct Row {
            event: String,
        }
        let sql = "SELECT event FROM _orama_invocation_ids WHERE function = ?1 AND id = ?2";
        let args = params![function, id];
        let lookup: Option<Row> = self.queue.api_rows(namespace, sql, args).await?.pop();
        let expired = || crate::errors::unavailable("the id has just expired; nothing was queued");
        lookup.map(|row| row.event).ok_or_else(expired)
    }
}
