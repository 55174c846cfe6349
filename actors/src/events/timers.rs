//! Timers: delayed invocations and sleeping workflow runs. They wait in a table of their own, which costs nothing
//! until the first one is due. Then they move to the event queue.

use orama_proto::api::events::InvocationState;
use orama_proto::limits::EVENTS_WAITING_MAX;
use orama_proto::sql::{DatabaseId, SqlError, SqlOp, SqlOutcome};
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::queue::{NewEvent, Receiver, integer, text};
use super::{Events, Inner};
use crate::database::{self, platform_op};

/// Bytes of inputs that one transaction moves, unless it is a single one.
const MOVED_AT_ONCE: u64 = 4 << 20;

/// A statement on the timers in `?1` that are due at `?2`.
macro_rules! due_timers {
    ($before:literal, $after:literal) => {
        concat!(
            $before,
            " _orama_timers WHERE id IN (SELECT value FROM json_each(?1)) AND +due <= ?2",
            $after
        )
    };
}

/// Sets a timer for an event. Like `queue::add`, it fails if the function's queue is full, since timers enter the
/// queue regardless.
pub(super) fn set(new: NewEvent<'_>, to: &Receiver, due: Timestamp, share: u64) -> [SqlOp; 2] {
    let function = text(to.function.as_str());
    let has_room = platform_op(
        "INSERT INTO _orama_events (event) SELECT NULL FROM _orama_event_counts \
         WHERE function = ?1 AND (waiting >= ?2 OR waiting_bytes >= ?3)",
        vec![
            function.clone(),
            integer(EVENTS_WAITING_MAX),
            integer(share),
        ],
    );
    let set = platform_op(
        "INSERT INTO _orama_timers (event, function, version, kind, source, topic, depth, calls, caller, at, due, input) \
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)",
        vec![
            text(new.event),
            function,
            integer(new.version),
            text(new.kind),
            text(&to.trigger),
            text(new.topic),
            integer(new.depth.into()),
            integer(new.calls.into()),
            text(new.caller),
            integer(new.at.0),
            integer(due.0),
            new.input,
        ],
    );
    [has_room, set]
}

impl Inner {
    /// Moves the first due timers to the queue. The write wakes the database's server, which moves the next ones.
    pub(super) async fn fire_timers(
        &self,
        database: &DatabaseId,
        now: Timestamp,
    ) -> Result<(), SqlError> {
        #[derive(Deserialize)]
        struct Row {
            id: i64,
            size: u64,
        }
        let sql = "SELECT id, length(input) AS size FROM _orama_timers WHERE due <= ?1 ORDER BY due, id LIMIT 500";
        let rows: Vec<Row> = self
            .queue
            .rows(&database.namespace, sql, vec![integer(now.0)])
            .await?;
        let mut bytes = 0;
        let fitting = rows.iter().take_while(|row| {
            let fits = bytes < MOVED_AT_ONCE;
            bytes += row.size;
            fits
        });
        let ids: Vec<i64> = fitting.map(|row| row.id).collect();
        let args = vec![text(&json!(ids).to_string()), integer(now.0)];
        let results = due_timers!(
            "INSERT OR IGNORE INTO _orama_calls (id, function, version, status, at) \
             SELECT event, function, version, 'pending', ?2 FROM",
            " AND kind = 'function' AND (SELECT bytes FROM _orama_call_usage WHERE anonymous = 0) < ?3"
        );
        let statements = [
            due_timers!(
                "UPDATE _orama_runs SET status = 'running', signalled = 0 \
                 WHERE status = 'sleeping' AND run IN (SELECT topic FROM",
                " AND kind = 'workflow')"
            ),
            due_timers!(
                "INSERT INTO _orama_events \
                 (event, function, version, kind, source, topic, depth, calls, caller, at, due, attempts, input) \
                 SELECT event, function, version, kind, source, topic, depth, calls, caller, due, ?2, 0, input FROM",
                " ORDER BY +due, id"
            ),
            due_timers!("DELETE FROM", ""),
        ];
        let mut ops = vec![platform_op(
            results,
            [
                &args[..],
                &[integer(self.results_share(&database.namespace))],
            ]
            .concat(),
        )];
        ops.extend(statements.map(|sql| platform_op(sql, args.clone())));
        self.queue
            .commit_in(database, &RequestId::random(), ops)
            .await
    }

    /// The state of a delayed invocation that is not due yet.
    pub(super) async fn scheduled(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<Option<InvocationState>, ApiError> {
        let sql = concat!(
            "SELECT event AS invocation_id, function, 'scheduled' AS status, ",
            super::queue::rfc3339!("at"),
            " AS created_at, ",
            super::queue::rfc3339!("due"),
            " AS run_at FROM _orama_timers WHERE event = ?1 AND kind = 'function'"
        );
        let found = self.queue.rows(namespace, sql, vec![text(id)]).await;
        Ok(found.map_err(|error| database::api_error(&error))?.pop())
    }
}

impl Events {
    /// Cancels a delayed invocation that is not due yet. Cancelling it again changes nothing.
    ///
    /// # Errors
    /// `NOT_FOUND`; `CONFLICT` once it is queued.
    pub async fn cancel_invocation(
        &self,
        namespace: &Namespace,
        id: &str,
    ) -> Result<InvocationState, ApiError> {
        if let Some(mut state) = self.0.scheduled(namespace, id).await? {
            let now = Timestamp::now();
            let ops = vec![
                platform_op(
                    "INSERT OR IGNORE INTO _orama_calls (id, function, version, status, at, ended_at) \
                     SELECT event, function, version, 'cancelled', ?2, ?2 FROM _orama_timers WHERE event = ?1 \
                     AND (SELECT bytes FROM _orama_call_usage WHERE anonymous = 0) < ?3",
                    vec![
                        text(id),
                        integer(now.0),
                        integer(self.0.results_share(namespace) / 2),
                    ],
                ),
                platform_op("DELETE FROM _orama_timers WHERE event = ?1", vec![text(id)]),
            ];
            let written = self
                .0
                .queue
                .change(namespace, &RequestId::random(), ops)
                .await;
            let outcome = written
                .map_err(|error| database::api_error(&error))?
                .outcome;
            if matches!(&outcome, SqlOutcome::Committed(done) if done.iter().any(|op| op.rows_affected > 0))
            {
                (state.status, state.completed_at, state.run_at) =
                    ("cancelled".into(), Some(now), None);
                return Ok(state);
            }
        }
        let state = self.called(namespace, id).await.map_err(|mut error| {
            if error.code == ErrorCode::NotFound {
                error.message +=
                    "; cancelling takes the invocation_id of the response, not the option id";
            }
            error
        })?;
        match state.status.as_str() {
            "cancelled" => Ok(state),
            status => Err(ApiError::new(
                ErrorCode::Conflict,
                format!(
                    "only an invocation that is not due yet can be cancelled; its status is {status}"
                ),
            )),
        }
    }
}
