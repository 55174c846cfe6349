//! Reads a file of SQL as the one transaction of a migration.

use orama_proto::sql::{OpKind, SqlOp};
use orama_sql::KeyPragma;

use super::batch::{Batch, ForeignKeys, KEYS_DEFERRED, KEYS_ON, StatementPosition, encoded};
use super::operation::encode_checked;
use super::source::{FilePart, ReadError, Reading, Source};

pub(in crate::db) const TOO_LARGE: &str = "the migration exceeds the size of one transaction here: split the file, and load data with \
    `orama db import`";

/// A statement of a migration, or a PRAGMA about foreign keys.
pub(in crate::db) struct Step {
    pub(in crate::db) position: StatementPosition,
    pub(in crate::db) op: SqlOp,
}

/// The statements of a migration, with each PRAGMA about foreign keys where it stands.
#[derive(Default)]
pub(in crate::db) struct Script {
    pub(in crate::db) steps: Vec<Step>,
    /// The lines of statements that only tune SQLite, and are left out.
    pub(in crate::db) tuning_lines: Vec<usize>,
    /// Whether it begins by turning foreign keys on or off.
    pub(in crate::db) sets_foreign_keys: bool,
}

impl Script {
    /// Reads text whose line ends are converted. Blocks.
    ///
    /// # Errors
    /// When a statement cannot be obeyed, or the statements do not fit into one transaction.
    pub(in crate::db) fn read(text: String, assumes_keys_off: bool) -> Result<Self, ReadError> {
        let mut script = Self::default();
        let mut keys = ForeignKeys::default();
        // The PRAGMAs since the last statement.
        let mut pragmas = Vec::new();
        let mut batch = Batch::with_max_size(keys);
        Source::from_text(text)?.each(Reading::Migration { assumes_keys_off }, |part| {
            match part {
                FilePart::Tuning(line) => script.tuning_lines.push(line),
                FilePart::ForeignKeys(pragma) => {
                    script.sets_foreign_keys |=
                        script.steps.is_empty() && matches!(pragma, KeyPragma::Enforce(_));
                    let before = keys;
                    keys.apply_pragma(pragma);
                    pragmas.extend(pragma_op(pragma).filter(|_| keys != before));
                }
                FilePart::Statement(position, op) => {
                    for op in pragmas.drain(..).chain([op]) {
                        let (json, bytes) = encode_checked(position, &op)?;
                        if !batch.has_room_for(&json, bytes) {
                            return Err(ReadError::Rejected(position, TOO_LARGE.into()));
                        }
                        batch.push(&json, bytes, position);
                        script.steps.push(Step { position, op });
                    }
                }
            }
            Ok(())
        })?;
        Ok(script)
    }
}

fn pragma_op(pragma: KeyPragma) -> Option<SqlOp> {
    let sql = match pragma {
        KeyPragma::Enforce(false) => "PRAGMA foreign_keys=OFF",
        KeyPragma::Enforce(true) => "PRAGMA foreign_keys=ON",
        KeyPragma::Defer(true) => "PRAGMA defer_foreign_keys=ON",
        // Deferred keys are checked at commit anyway.
        KeyPragma::Defer(false) => return None,
    };
    Some(SqlOp {
        kind: OpKind::Exec,
        sql: sql.to_owned(),
        args: Vec::new(),
    })
}

/// The text whose hash identifies a migration: its statements, without the comments between them. Databases have
/// recorded such hashes since the first release, so this form never changes, although it is no longer what is sent.
pub(in crate::db) fn digested_form(text: String) -> Result<String, ReadError> {
    let mut keys = ForeignKeys::default();
    let mut ops = Vec::new();
    Source::from_text(text)?.each(Reading::Digest, |part| {
        match part {
            FilePart::Statement(_, op) => ops.push(encoded(&op).0),
            FilePart::ForeignKeys(pragma)
                if ops.is_empty() || pragma == KeyPragma::Enforce(false) =>
            {
                keys.apply_pragma(pragma);
            }
            FilePart::ForeignKeys(KeyPragma::Enforce(_)) => ops.push(KEYS_ON.to_owned()),
            FilePart::ForeignKeys(KeyPragma::Defer(true)) => ops.push(KEYS_DEFERRED.to_owned()),
            FilePart::ForeignKeys(KeyPragma::Defer(false)) | FilePart::Tuning(_) => {}
        }
        Ok(())
    })?;
    let all = Vec::from_iter(keys.ops().map(str::to_owned).chain(ops));
    Ok(format!("{{\"ops\":[{}", all.join(",")))
}
