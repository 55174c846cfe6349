//! Fails a migration after which a table or view lacks a trigger that no `DROP TRIGGER` names.
//!
//! SQLite drops the triggers with their table, and tools that rebuild a table do not know of them.

use std::collections::BTreeSet;

use orama_proto::sql::{SqlCode, SqlError, quote_identifier};

use crate::connection::{Connection, Failure, SchemaObject};
use crate::dump::end_of_comment;
use crate::error_kind::LOST_TRIGGERS;
use crate::tokens::{Token, Tokens};

/// An error lists further triggers only while it is below this size.
const LISTED_MAX_BYTES: usize = 64 << 10;

pub(super) struct TriggerGuard {
    before: Vec<SchemaObject>,
}

impl TriggerGuard {
    pub(super) fn begin(conn: &Connection) -> Result<Self, Failure> {
        let before = conn.schema_objects()?;
        Ok(Self { before })
    }

    pub(super) fn end<'a>(
        self,
        conn: &Connection,
        statements: impl Iterator<Item = &'a str>,
    ) -> Result<(), Failure> {
        let after = conn.schema_objects()?;
        let dropped = BTreeSet::from_iter(statements.filter_map(dropped_trigger));
        let identities = BTreeSet::from_iter(after.iter().map(identity));
        let is_kept = |object: &SchemaObject| identities.contains(&identity(object));
        let kept_tables = self
            .before
            .iter()
            .filter(|object| !is_trigger(object) && is_kept(object));
        let kept_tables = BTreeSet::from_iter(kept_tables.map(|it| it.name.to_ascii_lowercase()));
        let lost = Vec::from_iter(self.before.iter().filter(|object| {
            is_trigger(object)
                && !is_kept(object)
                && kept_tables.contains(&object.table.to_ascii_lowercase())
                && !dropped.contains(object.name.to_ascii_lowercase().as_bytes())
        }));
        if lost.is_empty() {
            return Ok(());
        }
        Err(error(&lost, &after).into())
    }
}

fn is_trigger(object: &SchemaObject) -> bool {
    object.kind == "trigger"
}

fn identity(object: &SchemaObject) -> (&str, String, String) {
    let name = object.name.to_ascii_lowercase();
    (&object.kind, name, object.table.to_ascii_lowercase())
}

/// The first line names the triggers, and the other lines are the statements that create them again.
fn error(lost: &[&SchemaObject], after: &[SchemaObject]) -> SqlError {
    let mut names = Vec::new();
    let mut statements = String::new();
    for trigger in lost {
        if statements.len() >= LISTED_MAX_BYTES {
            names.push(format!("and {} more", lost.len() - names.len()));
            break;
        }
        let name = trigger.name.escape_debug();
        names.push(format!("{name} on {}", trigger.table.escape_debug()));
        // It has moved with a table that was renamed.
        if after
            .iter()
            .any(|it| is_trigger(it) && it.name.eq_ignore_ascii_case(&trigger.name))
        {
            statements += &format!("\nDROP TRIGGER {};", quote_identifier(&trigger.name));
        }
        statements += &format!("\n{}{};", trigger.sql, end_of_comment(&trigger.sql));
    }
    let message = format!("{LOST_TRIGGERS}: {}{statements}", names.join(", "));
    SqlError::new(SqlCode::ConstraintViolation, message)
}

/// The trigger that a valid statement drops, in lower case. With `IF EXISTS`, it may be gone already.
fn dropped_trigger(sql: &str) -> Option<Vec<u8>> {
    let mut tokens = Tokens(sql.as_bytes()).filter(|token| !matches!(token, Token::Other(_)));
    if !tokens.next()?.is(b"drop") || !tokens.next()?.is(b"trigger") {
        return None;
    }
    tokens.last()?.name().map(<[u8]>::to_vec)
}
