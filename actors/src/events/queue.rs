//! The tables of events in a namespace's database, with every statement on them.
//!
//! Each statement can run twice with the same effect as once, since a transaction is repeated when its outcome
//! is not known.

use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::Written;
use orama_proto::limits::{
    EVENTS_UNCOUNTED_MAX, EVENTS_WAITING_MAX, SQL_OPS_MAX, SQL_REQUEST_MAX_BYTES,
};
use orama_proto::sql::{DatabaseId, ReadOptions, SqlCode, SqlError, SqlOp, SqlOutcome, SqlValue};
use orama_proto::{FunctionName, Namespace, RequestId, Timestamp};
use serde::Deserialize;
use serde_json::json;

use super::event::Event;
use crate::database::{Headroom, Sql, SqlCaller, platform_op, platform_query, read_rows};

/// The timeout of a transaction or a read of these tables.
pub(super) const DATABASE_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of statements in one transaction.
const ENTRY_BYTES: usize = SQL_REQUEST_MAX_BYTES - 8 * 1024;
/// SQLite's error when [`add`] finds the queue full: a full queue gives no event to insert.
const FULL: &str = "NOT NULL constraint failed: _orama_events.event";

#[derive(Clone)]
pub(super) struct Queue {
    pub(super) sql: Sql,
}

/// An event that is to be queued for some functions.
pub(super) struct NewEvent<'a> {
    pub(super) event: &'a str,
    /// `pubsub`, `cron` or `function`.
    pub(super) kind: &'a str,
    pub(super) topic: &'a str,
    pub(super) version: u64,
    pub(super) depth: u8,
    pub(super) calls: u8,
    pub(super) caller: &'a str,
    pub(super) at: Timestamp,
    pub(super) input: SqlValue,
    pub(super) functions: &'a [Receiver],
}

/// A function that gets an event.
pub(super) struct Receiver {
    pub(super) function: FunctionName,
    /// The id of the trigger that starts it; empty for a call.
    pub(super) trigger: String,
    /// Whether it is disabled. Then nobody is refused because too many of its events wait: the oldest become dead
    /// letters.
    pub(super) is_paused: bool,
}

/// How many events may wait.
#[derive(Debug, Clone, Copy)]
pub(super) enum Room {
    /// Each function has a share of its own, with this many bytes.
    OfFunction { bytes: u64 },
    /// Members of the cluster do not count the events of each function yet: the limit is that of the namespace.
    OfNamespace,
}

/// The last results of a trigger.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct TriggerState {
    pub(super) id: String,
    pub(super) missed: u64,
    pub(super) last_run_at: Option<u64>,
    pub(super) last_status: Option<String>,
    pub(super) last_error: Option<String>,
}

pub(super) fn text(text: &str) -> SqlValue {
    SqlValue::Text(text.to_owned())
}

pub(super) fn integer(number: u64) -> SqlValue {
    SqlValue::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

pub(super) fn blob(bytes: &Bytes) -> SqlValue {
    SqlValue::Blob(bytes.to_vec())
}

/// An SQL expression for a column of microseconds as RFC 3339 text.
macro_rules! rfc3339 {
    ($column:literal) => {
        concat!(
            "strftime('%Y-%m-%dT%H:%M:%fZ', ",
            $column,
            " / 1e6, 'unixepoch')"
        )
    };
}
pub(super) use rfc3339;

/// Splits statements into as many transactions as they need, in order.
pub(super) fn in_entries(ops: Vec<SqlOp>) -> Vec<Vec<SqlOp>> {
    let mut entries: Vec<Vec<SqlOp>> = Vec::new();
    let mut bytes = 0;
    for op in ops {
        let size = op.sql.len() + op.args.iter().map(size).sum::<usize>();
        match entries.last_mut() {
            Some(entry) if entry.len() < SQL_OPS_MAX && bytes + size <= ENTRY_BYTES => {
                bytes += size;
                entry.push(op);
            }
            _ => {
                bytes = size;
                entries.push(vec![op]);
            }
        }
    }
    entries
}

fn size(value: &SqlValue) -> usize {
    let text = match value {
        SqlValue::Text(text) => text.len(),
        SqlValue::Blob(bytes) => bytes.len(),
        SqlValue::Null | SqlValue::Integer(_) | SqlValue::Real(_) => 0,
    };
    // With the bytes that the encoding adds.
    16 + text
}

/// A statement that adds an event for each function in `?10`, if the condition is true.
macro_rules! add_if {
    ($room:literal) => {
        concat!(
            "INSERT INTO _orama_events \
             (event, function, version, kind, source, topic, depth, calls, caller, at, due, attempts, input) \
             SELECT CASE WHEN ",
            $room,
            " THEN ?1 END, value ->> 0, ?2, ?3, value ->> 1, ?4, ?5, ?6, ?7, ?8, \
             CAST(unixepoch('now', 'subsec') * 1000000 AS INTEGER), 0, \
             CASE typeof(?9) WHEN 'blob' THEN ?9 ELSE CAST(replace(?9, '{{seq}}', \
             (SELECT sequence FROM _orama_queue WHERE id = 1)) AS BLOB) END \
             FROM json_each(?10)"
        )
    };
}

/// Adds an event for each function: for all of them or, when too many wait for one, for none. They are due at once,
/// by the clock of the database's leader, which also serves them. In an input that is text, `{{seq}}` is
/// replaced by the number that [`next_sequence`] took before.
pub(super) fn add(new: NewEvent<'_>, room: Room) -> SqlOp {
    let functions = new.functions.iter();
    let functions: Vec<_> = functions
        .map(|to| json!([to.function, to.trigger, u8::from(!to.is_paused)]))
        .collect();
    let mut args = vec![
        text(new.event),
        integer(new.version),
        text(new.kind),
        text(new.topic),
        integer(new.depth.into()),
        integer(new.calls.into()),
        text(new.caller),
        integer(new.at.0),
        new.input,
        text(&json!(functions).to_string()),
    ];
    match room {
        Room::OfFunction { bytes } => {
            args.extend([EVENTS_WAITING_MAX, bytes].map(integer));
            let sql = add_if!(
                "NOT EXISTS (SELECT 1 FROM json_each(?10) AS f JOIN _orama_event_counts AS c \
                 ON c.function = f.value ->> 0 WHERE f.value ->> 2 AND (c.waiting >= ?11 OR c.waiting_bytes >= ?12))"
            );
            platform_op(sql, args)
        }
        Room::OfNamespace => {
            args.push(integer(EVENTS_UNCOUNTED_MAX));
            let sql = add_if!(
                "(SELECT waiting FROM _orama_queue WHERE id = 1) + json_array_length(?10) <= ?11"
            );
            platform_op(sql, args)
        }
    }
}

/// Takes the namespace's next sequence number and returns it.
pub(super) fn next_sequence() -> SqlOp {
    platform_op(
        "UPDATE _orama_queue SET sequence = sequence + 1 WHERE id = 1 RETURNING sequence",
        Vec::new(),
    )
}

/// Whether a transaction was rolled back because the queue is full.
pub(super) fn is_full(error: &SqlError) -> bool {
    error.code == SqlCode::ConstraintViolation && error.message.contains(FULL)
}

/// Deletes events that were handled. The row id alone does not identify one: SQLite reuses the id of a deleted
/// row, and a result that is recorded twice must not delete the next event.
pub(super) fn delete_handled(events: &[(i64, &str)]) -> SqlOp {
    platform_op(
        "DELETE FROM _orama_events WHERE id IN (SELECT e.id FROM json_each(?1) AS done \
         JOIN _orama_events AS e ON e.id = done.value ->> 0 AND e.event = done.value ->> 1)",
        vec![text(&json!(events).to_string())],
    )
}

/// Postpones an event.
pub(super) fn postpone(event: &Event, due: Timestamp, attempts: u32) -> SqlOp {
    platform_op(
        "UPDATE _orama_events SET due = ?3, attempts = ?4 WHERE id = ?1 AND event = ?2",
        vec![
            SqlValue::Integer(event.id),
            text(&event.event),
            integer(due.0),
            integer(attempts.into()),
        ],
    )
}

/// Makes an event a dead letter.
pub(super) fn make_dead_letter(
    event: &Event,
    attempts: u32,
    now: Timestamp,
    error: &str,
) -> [SqlOp; 2] {
    let (id, name) = (SqlValue::Integer(event.id), text(&event.event));
    let moved = platform_op(
        "INSERT OR IGNORE INTO _orama_dead_letters \
         (event, function, version, kind, source, topic, depth, calls, caller, at, attempts, failed_at, error, input) \
         SELECT event, function, version, kind, source, topic, depth, calls, caller, at, ?3, ?4, ?5, input \
         FROM _orama_events WHERE id = ?1 AND event = ?2",
        vec![
            id.clone(),
            name.clone(),
            integer(attempts.into()),
            integer(now.0),
            text(error),
        ],
    );
    let removed = platform_op(
        "DELETE FROM _orama_events WHERE id = ?1 AND event = ?2",
        vec![id, name],
    );
    [moved, removed]
}

/// Records the result of a trigger's function.
pub(super) fn record_run(
    trigger: &str,
    now: Timestamp,
    status: &str,
    error: Option<&str>,
) -> SqlOp {
    platform_op(
        "INSERT INTO _orama_triggers (id, ticked_at, missed, last_run_at, last_status, last_error) \
         VALUES (?1, 0, 0, ?2, ?3, ?4) ON CONFLICT (id) DO UPDATE SET \
         last_run_at = excluded.last_run_at, last_status = excluded.last_status, last_error = excluded.last_error",
        vec![
            text(trigger),
            integer(now.0),
            text(status),
            error.map_or(SqlValue::Null, text),
        ],
    )
}

/// Starts a schedule's function for one time, unless that has happened or the run before has not ended. Times
/// that passed without a run are counted as missed. A recorded time that is ahead of the leader's clock by
/// [`super::wrong_clock::CLOCK_ERROR_MIN`] does not count.
pub(super) fn tick(
    (trigger, expression): (&str, &str),
    function: &FunctionName,
    tick: Timestamp,
    event: &str,
    missed: u64,
) -> Vec<SqlOp> {
    let known = platform_op(
        "INSERT OR IGNORE INTO _orama_triggers (id, ticked_at, missed) VALUES (?1, 0, 0)",
        vec![text(trigger)],
    );
    let start = platform_op(
        "INSERT INTO _orama_events \
         (event, function, version, kind, source, topic, depth, calls, caller, at, due, attempts, input) \
         SELECT ?3, ?4, 0, 'cron', ?1, '', 1, 0, '', ?2, ?2, 0, CAST(?5 AS BLOB) \
         WHERE (SELECT ticked_at FROM _orama_triggers WHERE id = ?1) NOT BETWEEN ?2 AND max(?2, (unixepoch() + 30) * 1000000) \
         AND NOT EXISTS (SELECT 1 FROM _orama_events WHERE kind = 'cron' AND source = ?1)",
        vec![
            text(trigger),
            integer(tick.0),
            text(event),
            text(function.as_str()),
            text(expression),
        ],
    );
    let note = platform_op(
        "UPDATE _orama_triggers SET ticked_at = ?2, missed = missed + ?4 + \
         NOT EXISTS (SELECT 1 FROM _orama_events WHERE kind = 'cron' AND source = ?1 AND event = ?3) \
         WHERE id = ?1 AND ticked_at NOT BETWEEN ?2 AND max(?2, (unixepoch() + 30) * 1000000)",
        vec![text(trigger), integer(tick.0), text(event), integer(missed)],
    );
    vec![known, start, note]
}

/// Skips a time of a schedule, and counts this many times as missed.
pub(super) fn skip_run(trigger: &str, tick: Timestamp, missed: u64) -> Vec<SqlOp> {
    let skipped = platform_op(
        "INSERT INTO _orama_triggers (id, ticked_at, missed) VALUES (?1, ?2, ?3) ON CONFLICT (id) DO UPDATE SET \
         ticked_at = excluded.ticked_at, missed = missed + excluded.missed \
         WHERE ticked_at NOT BETWEEN excluded.ticked_at AND max(?2, (unixepoch() + 30) * 1000000)",
        vec![text(trigger), integer(tick.0), integer(missed)],
    );
    vec![skipped]
}

fn committed(written: Written) -> Result<Written, SqlError> {
    match written.outcome {
        SqlOutcome::RolledBack { error, .. } => Err(error),
        SqlOutcome::Committed(_) => Ok(written),
    }
}

impl Queue {
    /// Commits a transaction of the platform's own. A rollback is an error too.
    pub(super) async fn change(
        &self,
        namespace: &Namespace,
        request_id: &RequestId,
        ops: Vec<SqlOp>,
    ) -> Result<Written, SqlError> {
        let caller = SqlCaller::new(namespace, request_id);
        let written = self.sql.execute_own(
            caller,
            ops,
            Headroom::None,
            Instant::now() + DATABASE_TIMEOUT,
        );
        committed(written.await?)
    }

    /// Records something in a database. Returns the reason of a rollback.
    pub(super) async fn note(
        &self,
        database: &DatabaseId,
        request_id: &RequestId,
        ops: Vec<SqlOp>,
        headroom: Headroom,
    ) -> Result<Option<SqlError>, SqlError> {
        let until = Instant::now() + DATABASE_TIMEOUT;
        let noted = self
            .sql
            .execute_in(database, request_id, ops, headroom, until);
        Ok(committed(noted.await?).err())
    }

    /// Commits a transaction in a database, also if that is full. A rollback is an error too.
    pub(super) async fn commit_in(
        &self,
        database: &DatabaseId,
        request_id: &RequestId,
        ops: Vec<SqlOp>,
    ) -> Result<(), SqlError> {
        self.note(database, request_id, ops, Headroom::Platform)
            .await?
            .map_or(Ok(()), Err)
    }

    /// Like [`Self::rows`], and whether there were more than an answer can have.
    pub(super) async fn page<T: serde::de::DeserializeOwned>(
        &self,
        namespace: &Namespace,
        sql: &'static str,
        args: Vec<SqlValue>,
    ) -> Result<(Vec<T>, bool), SqlError> {
        let request_id = RequestId::random();
        let caller = SqlCaller::new(namespace, &request_id);
        let queries = vec![platform_query(sql, args)];
        let until = Instant::now() + DATABASE_TIMEOUT;
        let found = self
            .sql
            .query_own(caller, queries, ReadOptions::default(), until)
            .await?;
        match found.first() {
            Some(rows) => Ok((read_rows(rows)?, rows.cut)),
            None => Ok((Vec::new(), false)),
        }
    }

    /// Rows of one query, as fresh as a client expects them.
    pub(super) async fn rows<T: serde::de::DeserializeOwned>(
        &self,
        namespace: &Namespace,
        sql: &'static str,
        args: Vec<SqlValue>,
    ) -> Result<Vec<T>, SqlError> {
        self.page(namespace, sql, args).await.map(|(rows, _)| rows)
    }

    /// The last results of all triggers of a namespace.
    pub(super) async fn triggers(
        &self,
        namespace: &Namespace,
    ) -> Result<Vec<TriggerState>, SqlError> {
        let sql = "SELECT id, missed, last_run_at, last_status, last_error FROM _orama_triggers";
        self.rows(namespace, sql, Vec::new()).await
    }
}

#[cfg(test)]
mod tests {
    use rusqlite::types::Value;
    use rusqlite::{Connection, params_from_iter};

    use super::*;

    fn run(conn: &Connection, op: &SqlOp) {
        let args = op.args.iter().map(|arg| match arg {
            SqlValue::Null => Value::Null,
            SqlValue::Integer(n) => Value::Integer(*n),
            SqlValue::Real(x) => Value::Real(*x),
            SqlValue::Text(text) => Value::Text(text.clone()),
            SqlValue::Blob(bytes) => Value::Blob(bytes.clone()),
        });
        conn.execute(&op.sql, params_from_iter(args)).unwrap();
    }

    fn waits(conn: &Connection, event: &str) -> Event {
        let insert = "INSERT INTO _orama_events (event, function, version, kind, source, topic, depth, calls, caller, \
            at, due, attempts, input) VALUES (?1, 'f', 0, 'pubsub', 't', 'a', 1, 0, '', 1, 1, 0, 'AAAA')";
        conn.execute(insert, [event]).unwrap();
        let read = "SELECT json_object('id', id, 'event', event, 'function', function, 'version', version, 'kind', kind, \
            'source', source, 'topic', topic, 'depth', depth, 'calls', calls, 'caller', caller, 'at', at, \
            'attempts', attempts, 'input', input) FROM _orama_events";
        let read: String = conn.query_row(read, [], |row| row.get(0)).unwrap();
        serde_json::from_str(&read).unwrap()
    }

    #[test]
    fn what_is_noted_twice_does_not_concern_the_next_event_in_its_row() {
        let conn = Connection::open_in_memory().unwrap();
        let tables = "CREATE TABLE _orama_events (id INTEGER PRIMARY KEY, event, function, version, kind, source, \
                topic, depth, calls, caller, at, due, attempts, input);
            CREATE TABLE _orama_dead_letters (id INTEGER PRIMARY KEY, event, function, version, kind, source, \
                topic, depth, calls, caller, at, attempts, failed_at, error, input, UNIQUE (function, event))";
        conn.execute_batch(tables).unwrap();
        let count = |table: &str| -> i64 {
            let count = format!("SELECT count(*) FROM {table}");
            conn.query_row(&count, [], |row| row.get(0)).unwrap()
        };
        let first = waits(&conn, "first");
        let bury = make_dead_letter(&first, 1, Timestamp(2), "no");
        let notes = [
            delete_handled(&[(first.id, "first")]),
            postpone(&first, Timestamp(9), 7),
        ];
        run(&conn, &notes[0]);
        assert_eq!(count("_orama_events"), 0);

        let second = waits(&conn, "second");
        assert_eq!(second.id, first.id);
        notes.iter().chain(&bury).for_each(|op| run(&conn, op));
        assert_eq!(count("_orama_events WHERE due = 1 AND attempts = 0"), 1);
        assert_eq!(count("_orama_dead_letters"), 0);
    }
}
