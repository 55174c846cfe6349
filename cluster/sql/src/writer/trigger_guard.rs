//! Fails a migration after which a table or view lacks a trigger that no `DROP TRIGGER` names.
//!
//! SQLite drops the triggers with their table, and tools that rebuild a table do not know of them.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::sql::{SqlCode, SqlError, quote_identifier};

use crate::connection::{Connection, Failure, SchemaObject};
use crate::dump::end_of_comment;
use crate::error_kind::LOST_TRIGGERS;
use crate::tokens::{Token, Tokens};

/// An error lists further triggers only while it is below this size.
const LISTED_MAX_BYTES: usize = 64 << 10;

/// All names are in lower case.
pub(super) struct TriggerGuard {
    /// The triggers that existed at the start. For each, the tables that it has been on since its last `DROP TRIGGER`.
    triggers: BTreeMap<String, Vec<Attachment>>,
}

struct Attachment {
    trigger: SchemaObject,
    /// The identity of its table or view.
    table: Identity,
}

/// An object's kind, its name and its table.
type Identity = (String, String, String);

impl TriggerGuard {
    pub(super) fn begin(conn: &Connection) -> Result<Self, Failure> {
        let objects = conn.schema_objects()?;
        let names = objects.iter().filter(|object| is_trigger(object));
        let names = names.map(|trigger| (trigger.name.to_ascii_lowercase(), Vec::new()));
        let mut guard = Self {
            triggers: names.collect(),
        };
        guard.record(objects);
        Ok(guard)
    }

    /// Call it before each statement. A trigger may have moved with a rename, or been created again, before its table is
    /// dropped.
    pub(super) fn before(&mut self, conn: &Connection, sql: &str) -> Result<(), Failure> {
        let mut tokens = Tokens(sql.as_bytes()).filter(|token| !matches!(token, Token::Other(_)));
        if self.triggers.is_empty() || !tokens.next().is_some_and(|first| first.is(b"drop")) {
            return Ok(());
        }
        let kind = tokens.next();
        if kind.as_ref().is_some_and(|kind| kind.is(b"trigger")) {
            // With `IF EXISTS`, it may be gone already.
            if let Some(name) = tokens.last().as_ref().and_then(Token::name)
                && let Some(attachments) = self.triggers.get_mut(&*String::from_utf8_lossy(name))
            {
                attachments.clear();
            }
        } else if kind.is_some_and(|kind| kind.among(&[b"table", b"view"])) {
            self.record(conn.schema_objects()?);
        }
        Ok(())
    }

    fn record(&mut self, objects: Vec<SchemaObject>) {
        let (triggers, tables): (Vec<_>, Vec<_>) = objects.into_iter().partition(is_trigger);
        let tables = tables
            .iter()
            .map(|it| (it.name.to_ascii_lowercase(), identity(it)));
        let tables = BTreeMap::from_iter(tables);
        for trigger in triggers {
            if let Some(attachments) = self.triggers.get_mut(&trigger.name.to_ascii_lowercase())
                && let Some(table) = tables.get(&trigger.table.to_ascii_lowercase()).cloned()
            {
                // Only the first and the latest are kept, so that renames do not multiply the schema.
                attachments.truncate(1);
                attachments.retain(|it| it.table != table);
                attachments.push(Attachment { trigger, table });
            }
        }
    }

    pub(super) fn end(self, conn: &Connection) -> Result<(), Failure> {
        let after = conn.schema_objects()?;
        let identities = BTreeSet::from_iter(after.iter().map(identity));
        let is_lost = |it: &&Attachment| {
            identities.contains(&it.table) && !identities.contains(&identity(&it.trigger))
        };
        let lost = self
            .triggers
            .values()
            .filter_map(|all| all.iter().find(is_lost));
        let lost = Vec::from_iter(lost.map(|it| &it.trigger));
        if lost.is_empty() {
            return Ok(());
        }
        Err(error(&lost, &after).into())
    }
}

fn is_trigger(object: &SchemaObject) -> bool {
    object.kind == "trigger"
}

fn identity(object: &SchemaObject) -> Identity {
    let name = object.name.to_ascii_lowercase();
    (object.kind.clone(), name, object.table.to_ascii_lowercase())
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
