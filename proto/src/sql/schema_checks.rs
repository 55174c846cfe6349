//! What a migration or an import asks every replica to do beside its statements. It travels as the last ops, because
//! stored entries cannot gain a field.

use super::{OpKind, SqlOp, SqlRules};

// Stored entries contain these texts in this order, so they never change.
const MIGRATION: &str = "\u{2}migration";
const MIGRATION_WITH_DATA_LOSS: &str = "\u{2}migration allow-data-loss";
const NO_CASCADES: &str = "\u{2}no-cascades";
const KEEP_TRIGGERS: &str = "\u{2}keep-triggers";
const KEEP_COUNTERS: &str = "\u{2}keep-counters";
const DEFER_COUNTERS: &str = "\u{2}defer-counters";

/// An ordinary transaction has none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SchemaChecks {
    pub migration: Option<MigrationChecks>,
    pub counters: Option<Counters>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MigrationChecks {
    /// Whether `DROP TABLE` may delete or change rows of a table that outlives the migration.
    pub allows_data_loss: bool,
    /// Whether such a table may lose a trigger that no `DROP TRIGGER` names.
    pub allows_trigger_loss: bool,
    /// Whether the first rule also holds for the actions of foreign keys in other statements.
    pub rejects_cascades: bool,
}

/// What becomes of an `AUTOINCREMENT` counter that a transaction lowers, or drops with its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Counters {
    /// It is raised again at the end of the transaction, or of the next one with `keep` after which its table exists.
    Keep,
    /// It is raised again by the next transaction with `keep`. Until then, new rows get the IDs that SQLite would give.
    Defer,
}

impl SchemaChecks {
    /// The first character of each op, which begins no valid statement.
    pub const MARK: char = '\u{2}';

    pub fn ops(self) -> impl Iterator<Item = SqlOp> {
        let migration = self.migration.map(|checks| {
            if checks.allows_data_loss {
                MIGRATION_WITH_DATA_LOSS
            } else {
                MIGRATION
            }
        });
        let cascades = self
            .migration
            .filter(|checks| checks.rejects_cascades)
            .map(|_| NO_CASCADES);
        let triggers = self
            .migration
            .filter(|checks| !checks.allows_trigger_loss)
            .map(|_| KEEP_TRIGGERS);
        let counters = self.counters.map(|counters| match counters {
            Counters::Keep => KEEP_COUNTERS,
            Counters::Defer => DEFER_COUNTERS,
        });
        [migration, cascades, triggers, counters]
            .into_iter()
            .flatten()
            .map(|text| SqlOp {
                kind: OpKind::Exec,
                sql: text.to_owned(),
                args: Vec::new(),
            })
    }

    /// The checks that a transaction asks for, and its statements. An op that the rules lack is a syntax error.
    pub fn of(mut ops: &[SqlOp], rules: SqlRules) -> (Self, &[SqlOp]) {
        let mut take = |text: &str, since: SqlRules| match ops.split_last() {
            Some((last, others)) if rules >= since && last.sql == text => {
                ops = others;
                true
            }
            _ => false,
        };
        let counters = if take(KEEP_COUNTERS, SqlRules::KeptCounters) {
            Some(Counters::Keep)
        } else {
            take(DEFER_COUNTERS, SqlRules::KeptCounters).then_some(Counters::Defer)
        };
        let allows_trigger_loss = !take(KEEP_TRIGGERS, SqlRules::KeptCounters);
        let rejects_cascades = take(NO_CASCADES, SqlRules::Cascades);
        let allows_data_loss = take(MIGRATION_WITH_DATA_LOSS, SqlRules::Migrations);
        let is_migration = allows_data_loss || take(MIGRATION, SqlRules::Migrations);
        let migration = is_migration.then_some(MigrationChecks {
            allows_data_loss,
            allows_trigger_loss,
            rejects_cascades,
        });
        (
            Self {
                migration,
                counters,
            },
            ops,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_are_read_as_they_were_written() {
        let mut migrations = vec![None];
        for allows_data_loss in [false, true] {
            migrations.extend([false, true].map(|allows_trigger_loss| {
                Some(MigrationChecks {
                    allows_data_loss,
                    allows_trigger_loss,
                    rejects_cascades: false,
                })
            }));
        }
        for migration in migrations {
            for counters in [None, Some(Counters::Keep), Some(Counters::Defer)] {
                let checks = SchemaChecks {
                    migration,
                    counters,
                };
                let ops = Vec::from_iter(checks.ops());
                let (read, statements) = SchemaChecks::of(&ops, SqlRules::KeptCounters);
                assert_eq!((read, statements.len()), (checks, 0));
                // The older rules know only a migration that may lose triggers.
                let is_older =
                    counters.is_none() && migration.is_none_or(|it| it.allows_trigger_loss);
                let (read, statements) = SchemaChecks::of(&ops, SqlRules::Migrations);
                assert_eq!(read == checks && statements.is_empty(), is_older);
            }
        }
    }
}
