//! The statements that add, postpone and delete events.
//!
//! The statements that record a result are idempotent, since their transaction is repeated if its outcome is unknown.

use orama_proto::limits::{EVENTS_WAITING_MAX, SQL_OPS_MAX, SQL_REQUEST_MAX_BYTES};
use orama_proto::sql::{SqlOp, SqlValue};
use orama_proto::{FunctionName, Timestamp, platform_sql};
use serde_json::json;

use super::caller::EventCaller;
use super::event::{CURRENT_VERSION, Event, ORDERED};
use super::subject::Subject;
use crate::database::tables::{params, platform_op};

/// The maximum size of the statements in one transaction.
const TRANSACTION_MAX_BYTES: usize = SQL_REQUEST_MAX_BYTES - 8 * 1024;

/// An event to queue for one or more functions.
pub(crate) struct NewEvent<'a> {
    pub(crate) event: &'a str,
    pub(crate) subject: Subject<'a>,
    /// `None` runs the version that is current when the event starts.
    pub(crate) version: Option<u64>,
    pub(crate) depth: u8,
    pub(crate) calls: u8,
    pub(crate) caller: EventCaller<'a>,
    pub(crate) at: Timestamp,
    pub(crate) input: SqlValue,
    pub(crate) functions: &'a [Receiver],
}

/// A function that gets an event.
pub(crate) struct Receiver {
    pub(crate) function: FunctionName,
    /// The id of the trigger that starts it, if any.
    pub(crate) trigger: Option<String>,
}

impl Receiver {
    /// The function of an asynchronous invocation or a workflow run.
    pub(crate) fn called(function: &FunctionName) -> Self {
        Self {
            function: function.clone(),
            trigger: None,
        }
    }

    /// The `source` column of its event.
    pub(super) fn source(&self, subject: Subject<'_>) -> &str {
        match &self.trigger {
            Some(trigger) => trigger,
            None if subject.is_ordered() => ORDERED,
            None => "",
        }
    }
}

/// The start of a statement that adds events, up to its `SELECT`.
macro_rules! insert_events {
    () => {
        concat!(
            "INSERT ",
            orama_proto::platform_sql!(INTO_EVENTS),
            " (event, function, version, kind, source, topic, depth, calls, caller, at, due, attempts, input)"
        )
    };
}
pub(crate) use insert_events;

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
pub(crate) use rfc3339;

/// Splits statements into as many transactions as they need, in order.
pub(crate) fn split_transactions(ops: Vec<SqlOp>) -> Vec<Vec<SqlOp>> {
    let mut transactions: Vec<Vec<SqlOp>> = Vec::new();
    let mut bytes = 0;
    for op in ops {
        let size = op.sql.len() + op.args.iter().map(SqlValue::log_bytes).sum::<usize>();
        match transactions.last_mut() {
            Some(transaction)
                if transaction.len() < SQL_OPS_MAX && bytes + size <= TRANSACTION_MAX_BYTES =>
            {
                bytes += size;
                transaction.push(op);
            }
            _ => {
                bytes = size;
                transactions.push(vec![op]);
            }
        }
    }
    transactions
}

/// Adds an event for each function in `?10`. If a queue is full, the event's id is NULL, which violates a constraint.
const ADD: &str = concat!(
    insert_events!(),
    " SELECT CASE WHEN NOT EXISTS (SELECT 1 FROM json_each(?10) AS f JOIN _orama_event_counts AS c \
     ON c.function = f.value ->> 0 WHERE c.waiting >= ?11 OR c.waiting_bytes >= ?12) \
     THEN ?1 END, value ->> 0, ?2, ?3, value ->> 1, ?4, ?5, ?6, ?7, ?8, \
     CAST(unixepoch('now', 'subsec') * 1000000 AS INTEGER), 0, \
     CASE typeof(?9) WHEN 'blob' THEN ?9 ELSE CAST(replace(?9, '{{seq}}', \
     (SELECT sequence FROM _orama_queue WHERE id = 1)) AS BLOB) END \
     FROM json_each(?10)"
);

/// Adds an event for each function. It is also a guard, which fails if any function's queue is full. The events are due
/// immediately by the clock of the database's leader, which also delivers them. In a text input, `{{seq}}` is replaced
/// by the number from the preceding [`next_sequence`].
pub(crate) fn add(new: NewEvent<'_>, max_bytes: u64) -> SqlOp {
    let functions = new.functions.iter().map(|receiver| {
        let source = receiver.source(new.subject);
        json!([receiver.function, source])
    });
    let functions = serde_json::Value::from_iter(functions);
    let args = params![
        new.event,
        new.version.unwrap_or(CURRENT_VERSION),
        new.subject.kind_column(),
        new.subject.topic_column(),
        new.depth,
        new.calls,
        &new.caller,
        new.at,
        new.input,
        functions,
        EVENTS_WAITING_MAX,
        max_bytes,
    ];
    platform_op(ADD, args)
}

/// Takes the namespace's next sequence number and returns it.
pub(crate) fn next_sequence() -> SqlOp {
    platform_op(
        "UPDATE _orama_queue SET sequence = sequence + 1 WHERE id = 1 RETURNING sequence",
        Vec::new(),
    )
}

/// Deletes events that were handled. The row id alone does not identify one: SQLite reuses the id of a deleted
/// row, and a result that is recorded twice must not delete the next event.
pub(crate) fn delete_handled(events: &[(i64, &str)]) -> SqlOp {
    platform_op(
        "DELETE FROM _orama_events WHERE id IN (SELECT e.id FROM json_each(?1) AS done \
         JOIN _orama_events AS e ON e.id = done.value ->> 0 AND e.event = done.value ->> 1)",
        params![json!(events)],
    )
}

/// Postpones an event.
pub(crate) fn postpone(event: &Event, due: Timestamp, attempts: u32) -> SqlOp {
    platform_op(
        "UPDATE _orama_events SET due = ?3, attempts = ?4 WHERE id = ?1 AND event = ?2",
        params![event.id, &event.event, due, attempts],
    )
}

/// Makes an event a dead letter.
pub(crate) fn make_dead_letter(
    event: &Event,
    attempts: u32,
    now: Timestamp,
    error: &str,
) -> [SqlOp; 2] {
    let copy = platform_op(
        concat!(
            "INSERT OR IGNORE ",
            platform_sql!(INTO_DEAD_LETTERS),
            " (event, function, version, kind, source, topic, depth, calls, caller, at, attempts, failed_at, error, input) \
             SELECT event, function, version, kind, source, topic, depth, calls, caller, at, ?3, ?4, ?5, input \
             FROM _orama_events WHERE id = ?1 AND event = ?2"
        ),
        params![event.id, &event.event, attempts, now, error],
    );
    let delete = platform_op(
        "DELETE FROM _orama_events WHERE id = ?1 AND event = ?2",
        params![event.id, &event.event],
    );
    [copy, delete]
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

    fn insert_event(conn: &Connection, event: &str) -> Event {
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
    fn repeated_result_does_not_affect_an_event_that_reuses_the_row_id() {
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
        let first = insert_event(&conn, "first");
        let dead_letter = make_dead_letter(&first, 1, Timestamp(2), "no");
        let results = [
            delete_handled(&[(first.id, "first")]),
            postpone(&first, Timestamp(9), 7),
        ];
        run(&conn, &results[0]);
        assert_eq!(count("_orama_events"), 0);

        let second = insert_event(&conn, "second");
        assert_eq!(second.id, first.id);
        results
            .iter()
            .chain(&dead_letter)
            .for_each(|op| run(&conn, op));
        assert_eq!(count("_orama_events WHERE due = 1 AND attempts = 0"), 1);
        assert_eq!(count("_orama_dead_letters"), 0);
    }
}
