//! Statements that are sent together as one transaction.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::limits::{SQL_BODY_MAX_BYTES, SQL_OPS_MAX, SQL_TRANSACTION_OPS_MAX};
use orama_proto::sql::{Counters, SchemaChecks, SqlOp, SqlValue};
use orama_sql::KeyPragma;

use super::TRANSACTION;
use super::inserts::Merged;
use super::rate_limits::within_rate_limits;
use crate::client::Client;
use crate::db::STATEMENT_TIMEOUT;
use crate::error::Result;

/// The size limit of the SQL and values in one transaction, which is below the server's limit.
pub(super) const BATCH_MAX_BYTES: usize = 900 << 10;
/// The same limit for JSON, where a character may take six bytes.
pub(super) const BATCH_MAX_JSON_BYTES: usize = SQL_BODY_MAX_BYTES - (64 << 10);

/// Bytes that the server adds for each value.
const VALUE_FRAME_BYTES: usize = 10;

/// The position of a statement in the file, for messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::db) struct StatementPosition {
    /// The number of the statement, counted from 1.
    pub(in crate::db) number: usize,
    /// The line where it begins, counted from 1. An SQLite file has none.
    pub(in crate::db) line: Option<usize>,
}

impl std::fmt::Display for StatementPosition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}"),
            None => write!(f, "statement {}", self.number),
        }
    }
}

/// The state of a file's foreign key pragmas. A pragma applies to all later statements, across transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::db) struct ForeignKeys {
    /// Whether references are not checked.
    pub(super) off: bool,
    /// Whether references are checked only at the end of the transaction.
    deferred: bool,
}

impl ForeignKeys {
    pub(in crate::db) const OFF: Self = Self {
        off: true,
        deferred: false,
    };

    /// Applies a pragma of the file.
    pub(super) fn apply_pragma(&mut self, pragma: KeyPragma) {
        match pragma {
            KeyPragma::Enforce(on) => self.off = !on,
            KeyPragma::Defer(on) => self.deferred = on,
        }
    }

    /// The statements that set this state at the beginning of a transaction.
    pub(super) fn ops(self) -> impl Iterator<Item = &'static str> {
        let deferred = self.deferred.then_some(KEYS_DEFERRED);
        deferred.into_iter().chain(self.off.then_some(KEYS_OFF))
    }
}

const KEYS_OFF: &str = r#"{"kind":"exec","sql":"PRAGMA foreign_keys=OFF"}"#;
pub(super) const KEYS_ON: &str = r#"{"kind":"exec","sql":"PRAGMA foreign_keys=ON"}"#;
pub(super) const KEYS_DEFERRED: &str = r#"{"kind":"exec","sql":"PRAGMA defer_foreign_keys=ON"}"#;

/// A transaction that is being filled.
#[derive(Debug)]
pub(in crate::db) struct Batch {
    /// The JSON so far, `{"ops":[…` without its end.
    json: String,
    /// The positions of the statements, excluding the leading pragmas.
    pub(in crate::db) positions: Vec<StatementPosition>,
    /// The number of statements that come from the file.
    pub(super) statements: usize,
    bytes: usize,
    /// The foreign key state at the start of the transaction.
    pub(super) keys: ForeignKeys,
    /// The limit on the number of statements.
    ops_max: usize,
    /// The position of the last statement that comes from the file.
    pub(super) last: StatementPosition,
    /// Whether one of its statements stands for several of the file.
    pub(super) has_merged: bool,
}

impl Batch {
    pub(in crate::db) fn new(keys: ForeignKeys) -> Self {
        let json = keys.ops().collect::<Vec<_>>().join(",");
        Self {
            positions: Vec::new(),
            statements: 0,
            bytes: json.len(),
            json: format!("{{\"ops\":[{json}"),
            keys,
            ops_max: SQL_OPS_MAX,
            last: StatementPosition::default(),
            has_merged: false,
        }
    }

    /// A batch that must hold a whole file, and so has the server's maximum size.
    pub(in crate::db) fn with_max_size(keys: ForeignKeys) -> Self {
        Self {
            // Leave room for the two statements that record a migration.
            ops_max: SQL_TRANSACTION_OPS_MAX - 2,
            ..Self::new(keys)
        }
    }

    /// The number of statements that do not come from the file.
    pub(in crate::db) fn leading_pragmas(&self) -> usize {
        self.keys.ops().count()
    }

    /// Appends a foreign key pragma. Returns `false` if the pragma requires a new transaction.
    pub(super) fn apply_pragma(&mut self, pragma: KeyPragma) -> bool {
        let op = match pragma {
            // Foreign keys can only be turned off at the start of a transaction.
            KeyPragma::Enforce(false) => return false,
            KeyPragma::Enforce(true) => KEYS_ON,
            KeyPragma::Defer(true) => KEYS_DEFERRED,
            // Nothing to send: deferred foreign keys are checked at commit anyway.
            KeyPragma::Defer(false) => return true,
        };
        let Some(last) = self.positions.last().copied() else {
            return false;
        };
        let has_room = self.has_room_for(op, op.len());
        if has_room {
            self.add(op, op.len(), last);
        }
        has_room
    }

    /// Whether there is room for a statement. An empty batch accepts any statement.
    pub(in crate::db) fn has_room_for(&self, json: &str, bytes: usize) -> bool {
        self.positions.is_empty()
            || (self.leading_pragmas() + self.positions.len() < self.ops_max
                && self.bytes + bytes <= BATCH_MAX_BYTES
                && self.json.len() + json.len() < BATCH_MAX_JSON_BYTES)
    }

    pub(in crate::db) fn push(&mut self, json: &str, bytes: usize, position: StatementPosition) {
        self.statements += 1;
        self.last = position;
        self.add(json, bytes, position);
    }

    /// Like [`Self::push`], with the JSON of `merged`.
    pub(super) fn push_merged(&mut self, json: &str, bytes: usize, merged: &Merged) {
        self.statements += merged.statements();
        self.last = merged.last;
        self.has_merged |= merged.statements() > 1;
        self.add(json, bytes, merged.first);
    }

    /// Adds a statement that has no position in the file, without checking the limits.
    pub(in crate::db) fn push_op(&mut self, op: &SqlOp) {
        let (json, bytes) = encoded(op);
        self.push(&json, bytes, StatementPosition::default());
    }

    /// Adds a statement. If the batch is full, the statement starts a new batch and the full batch is returned.
    #[must_use]
    pub(in crate::db) fn push_or_rotate(
        &mut self,
        op: &SqlOp,
        position: StatementPosition,
    ) -> Option<Self> {
        let (json, bytes) = encoded(op);
        let full = (!self.has_room_for(&json, bytes)).then(|| {
            let next = Self {
                ops_max: self.ops_max,
                ..Self::new(self.keys)
            };
            std::mem::replace(self, next)
        });
        self.push(&json, bytes, position);
        full
    }

    /// Runs the transaction on the tenant's database.
    pub(in crate::db) async fn send(self, client: &Client) -> Result<()> {
        post(client, self.into_body()).await
    }

    /// Like [`Self::send`], and says what happens to the `AUTOINCREMENT` counters of dropped tables.
    pub(in crate::db) async fn send_with_counters(
        self,
        client: &Client,
        counters: Counters,
    ) -> Result<()> {
        let checks = SchemaChecks {
            migration: None,
            counters: Some(counters),
        };
        self.send_checked(client, checks).await
    }

    /// Like [`Self::send`], with checks that the node makes inside the transaction.
    pub(in crate::db) async fn send_checked(
        self,
        client: &Client,
        checks: SchemaChecks,
    ) -> Result<()> {
        post(client, self.body_with(checks)).await
    }

    fn add(&mut self, json: &str, bytes: usize, position: StatementPosition) {
        if self.leading_pragmas() + self.positions.len() > 0 {
            self.json.push(',');
        }
        self.json.push_str(json);
        self.bytes += bytes;
        self.positions.push(position);
    }

    /// The body of a request that runs the transaction with these checks.
    fn body_with(&self, checks: SchemaChecks) -> Vec<u8> {
        let mut body = format!("{}]", self.json);
        if let Some(migration) = checks.migration {
            let options = serde_json::json!({
                "allow_data_loss": migration.allows_data_loss,
                "allow_trigger_loss": migration.allows_trigger_loss,
                "reject_cascades": migration.rejects_cascades,
            });
            body += &format!(",\"migration\":{options}");
        }
        if let Some(counters) = checks.counters {
            body += &format!(",\"counters\":{}", serde_json::json!(counters));
        }
        body.push('}');
        body.into_bytes()
    }

    pub(in crate::db) fn into_body(mut self) -> Vec<u8> {
        self.json.push_str("]}");
        self.json.into_bytes()
    }
}

async fn post(client: &Client, body: Vec<u8>) -> Result<()> {
    let send = || client.bytes(&TRANSACTION, &[], body.clone(), STATEMENT_TIMEOUT);
    within_rate_limits(send).await.map(drop)
}

/// A statement as JSON, and its [`size`].
pub(in crate::db) fn encoded(op: &SqlOp) -> (String, usize) {
    let bytes = size(op);
    let mut json = Vec::with_capacity(bytes + 64);
    // Neither writing to memory nor these types can fail.
    let _ = write_op(&mut json, op);
    (String::from_utf8(json).unwrap_or_default(), bytes)
}

/// The bytes of a statement's text and values as the server counts them.
pub(super) fn size(op: &SqlOp) -> usize {
    let content = |value: &SqlValue| match value {
        SqlValue::Text(text) => text.len(),
        SqlValue::Blob(blob) => blob.len(),
        _ => 0,
    };
    op.sql.len() + VALUE_FRAME_BYTES * op.args.len() + op.args.iter().map(content).sum::<usize>()
}

fn write_op(json: &mut Vec<u8>, op: &SqlOp) -> std::io::Result<()> {
    json.extend_from_slice(br#"{"kind":"exec","sql":"#);
    serde_json::to_writer(&mut *json, &op.sql)?;
    for (index, value) in op.args.iter().enumerate() {
        json.extend_from_slice(if index == 0 { br#","args":["# } else { b"," });
        match value {
            SqlValue::Null => json.extend_from_slice(b"null"),
            SqlValue::Integer(integer) => serde_json::to_writer(&mut *json, integer)?,
            // `Debug` prints a point or an exponent, without which the server would read an integer.
            SqlValue::Real(real) => write!(json, "{real:?}")?,
            SqlValue::Text(text) => {
                serde_json::to_writer(&mut *json, text)?;
            }
            SqlValue::Blob(blob) => {
                write!(json, "{{\"blob\":\"{}\"}}", STANDARD.encode(blob))?;
            }
        }
    }
    json.extend_from_slice(if op.args.is_empty() { b"}" } else { b"]}" });
    Ok(())
}

#[cfg(test)]
mod tests {
    use orama_proto::sql::OpKind;

    use super::*;

    const OFF: ForeignKeys = ForeignKeys::OFF;

    fn at(number: usize) -> StatementPosition {
        StatementPosition { number, line: None }
    }

    #[test]
    fn full_batch_is_returned_and_its_successor_keeps_the_settings() {
        let op = SqlOp {
            kind: OpKind::Exec,
            sql: "x".repeat(BATCH_MAX_BYTES),
            args: Vec::new(),
        };
        let mut batch = Batch::with_max_size(OFF);
        assert!(batch.push_or_rotate(&op, at(1)).is_none());
        let full = batch.push_or_rotate(&op, at(2)).unwrap();
        assert_eq!(full.positions, [at(1)]);
        assert_eq!(batch.positions, [at(2)]);
        assert_eq!((batch.keys, batch.ops_max), (OFF, full.ops_max));
    }

    #[test]
    fn values_stay_exact_in_json() {
        let op = SqlOp {
            kind: OpKind::Exec,
            sql: "I \"n\"".into(),
            args: vec![
                SqlValue::Null,
                SqlValue::Integer(i64::MIN),
                SqlValue::Real(1.0),
                SqlValue::Real(1e300),
                SqlValue::Text("é\n".into()),
                SqlValue::Blob(vec![0, 255]),
            ],
        };
        let (json, bytes) = encoded(&op);
        assert_eq!(
            json,
            r#"{"kind":"exec","sql":"I \"n\"","args":[null,-9223372036854775808,1.0,1e300,"é\n",{"blob":"AP8="}]}"#
        );
        assert_eq!(bytes, 5 + 6 * 10 + 3 + 2);
    }

    #[test]
    fn batch_limits_statement_count_and_size() {
        let mut batch = Batch::new(ForeignKeys::default());
        assert!(
            batch.has_room_for(&"x".repeat(5 << 20), 5 << 20),
            "an empty batch accepts any statement"
        );
        for n in 0..SQL_OPS_MAX {
            assert!(batch.has_room_for("{}", 10));
            batch.push("{}", 10, at(n));
        }
        assert!(!batch.has_room_for("{}", 10));
        let mut batch = Batch::new(ForeignKeys::default());
        batch.push("{}", BATCH_MAX_BYTES - 10, at(1));
        assert!(batch.has_room_for("{}", 10) && !batch.has_room_for("{}", 11));
        assert!(!batch.has_room_for(&"\\u0000".repeat(700_000), 10));
        batch.push("{}", 1, at(2));
        assert_eq!(batch.into_body(), b"{\"ops\":[{},{}]}");
    }

    #[test]
    fn foreign_keys_are_turned_off_first() {
        let mut batch = Batch::new(OFF);
        for n in 1..SQL_OPS_MAX {
            assert!(batch.has_room_for("{}", 10));
            batch.push("{}", 10, at(n));
        }
        assert!(!batch.has_room_for("{}", 10));
        let mut batch = Batch::new(OFF);
        batch.push("{}", 1, at(1));
        let body = String::from_utf8(batch.into_body()).unwrap();
        assert_eq!(body, format!("{{\"ops\":[{KEYS_OFF},{{}}]}}"));
    }

    #[test]
    fn foreign_key_pragmas_stay_in_the_batch_when_possible() {
        let mut keys = ForeignKeys::default();
        keys.apply_pragma(KeyPragma::Defer(true));
        keys.apply_pragma(KeyPragma::Enforce(false));
        let mut batch = Batch::new(keys);
        assert!(
            !batch.apply_pragma(KeyPragma::Enforce(true)),
            "the batch is empty"
        );
        batch.push("{}", 1, at(1));
        assert!(
            batch.apply_pragma(KeyPragma::Enforce(true))
                && batch.apply_pragma(KeyPragma::Defer(false))
        );
        assert!(!batch.apply_pragma(KeyPragma::Enforce(false)));
        assert_eq!(
            (batch.statements, &batch.positions[..]),
            (1, &[at(1), at(1)][..])
        );
        let body = String::from_utf8(batch.into_body()).unwrap();
        assert_eq!(
            body,
            format!("{{\"ops\":[{KEYS_DEFERRED},{KEYS_OFF},{{}},{KEYS_ON}]}}")
        );
        let mut full = Batch::new(OFF);
        for n in 1..SQL_OPS_MAX {
            full.push("{}", 10, at(n));
        }
        assert!(!full.apply_pragma(KeyPragma::Enforce(true)));
    }
}
