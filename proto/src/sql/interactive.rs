//! What the entry of an interactive transaction holds beside its statements. It travels as ops, because stored entries
//! cannot gain a field. Stored entries contain these texts, so they never change.

use super::{OpKind, SqlOp, SqlRules, SqlValue};
use crate::Timestamp;

/// The last op of an interactive transaction. Every replica runs the statements again with this clock and seed, and
/// commits only if their results have this digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitCheck {
    /// The leader's clock when the transaction began.
    pub clock: Timestamp,
    /// The seed of `random()`. It also identifies the transaction to the database's lock.
    pub seed: [u8; 16],
    /// The SHA-256 of the results that the function has seen.
    pub digest: [u8; 32],
}

impl CommitCheck {
    /// The text of its op, whose arguments are the seed, the clock and the digest.
    pub const TEXT: &str = "\u{2}commit";

    pub fn op(&self) -> SqlOp {
        SqlOp {
            kind: OpKind::Exec,
            sql: Self::TEXT.to_owned(),
            args: vec![
                SqlValue::Blob(self.seed.to_vec()),
                SqlValue::Integer(self.clock.0.cast_signed()),
                SqlValue::Blob(self.digest.to_vec()),
            ],
        }
    }

    /// The check that a transaction ends with, and the ops before it. Under older rules its op is a syntax error.
    pub fn of(ops: &[SqlOp], rules: SqlRules) -> Option<(Self, &[SqlOp])> {
        let (last, others) = ops.split_last()?;
        if rules < SqlRules::Interactive || last.sql != Self::TEXT {
            return None;
        }
        let [
            SqlValue::Blob(seed),
            SqlValue::Integer(clock),
            SqlValue::Blob(digest),
        ] = &last.args[..]
        else {
            return None;
        };
        let check = Self {
            clock: Timestamp(clock.cast_unsigned()),
            seed: seed.as_slice().try_into().ok()?,
            digest: digest.as_slice().try_into().ok()?,
        };
        Some((check, others))
    }
}

/// An operation on the innermost savepoint of an interactive transaction. The tenant's names never reach SQLite, where
/// they could capture the writer's own savepoints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SavepointOp {
    Create,
    Release,
    /// It keeps the savepoint.
    RollBack,
}

impl SavepointOp {
    fn text(self) -> &'static str {
        match self {
            Self::Create => "\u{2}savepoint",
            Self::Release => "\u{2}release",
            Self::RollBack => "\u{2}roll-back",
        }
    }

    pub fn op(self) -> SqlOp {
        SqlOp {
            kind: OpKind::Exec,
            sql: self.text().to_owned(),
            args: Vec::new(),
        }
    }

    pub fn of(op: &SqlOp) -> Option<Self> {
        let all = [Self::Create, Self::Release, Self::RollBack];
        all.into_iter().find(|known| known.text() == op.sql)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_is_read_only_at_the_end_and_under_its_rules() {
        let check = CommitCheck {
            clock: Timestamp(u64::MAX),
            seed: [1; 16],
            digest: [2; 32],
        };
        let ops = [SavepointOp::Create.op(), check.op()];
        let read = CommitCheck::of(&ops, SqlRules::Interactive);
        assert_eq!(read, Some((check, &ops[..1])));
        assert_eq!(CommitCheck::of(&ops, SqlRules::Cascades), None);
        let reversed = [check.op(), SavepointOp::Create.op()];
        assert_eq!(CommitCheck::of(&reversed, SqlRules::Interactive), None);
    }
}
