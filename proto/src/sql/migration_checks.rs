//! The field of a log entry that makes its transaction a migration.

use super::{OpKind, SqlOp, SqlRules};

/// What every replica checks in a migration. It travels as the last op, because stored entries cannot gain a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MigrationChecks {
    /// Whether `DROP TABLE` may delete or change rows of a table that outlives the migration.
    pub allows_data_loss: bool,
}

impl MigrationChecks {
    /// The first character of the op, which begins no valid statement.
    pub const MARK: char = '\u{2}';

    /// Stored entries contain these texts, so they never change.
    const fn text(self) -> &'static str {
        if self.allows_data_loss {
            "\u{2}migration allow-data-loss"
        } else {
            "\u{2}migration"
        }
    }

    pub fn op(self) -> SqlOp {
        SqlOp {
            kind: OpKind::Exec,
            sql: self.text().to_owned(),
            args: Vec::new(),
        }
    }

    /// The checks that a transaction asks for, and its statements. Under older rules the op is a syntax error.
    pub fn of(ops: &[SqlOp], rules: SqlRules) -> (Option<Self>, &[SqlOp]) {
        if rules >= SqlRules::Migrations
            && let Some((last, statements)) = ops.split_last()
            && let Some(checks) = [false, true]
                .map(|allows_data_loss| Self { allows_data_loss })
                .into_iter()
                .find(|checks| checks.text() == last.sql)
        {
            return (Some(checks), statements);
        }
        (None, ops)
    }
}
