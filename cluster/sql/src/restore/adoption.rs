//! The log entry that replaces a database with the file from a backup. It executes no row, so every database that a
//! cluster held can come back, with the same pages and statistics.

use orama_proto::sql::{OpKind, SqlOp, SqlTransaction, SqlValue};

use super::RestoreFile;

/// The platform's statement that adopts a file. It is alone in its transaction. Since
/// [`SqlRules::Adoption`](orama_proto::sql::SqlRules::Adoption).
pub(crate) const ADOPT: &str = "ADOPT";

/// The arguments of an adoption entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Adoption {
    pub file: RestoreFile,
    /// The database's applied index. With any other, the entry is rejected, so a late duplicate erases no write.
    pub after: u64,
}

impl Adoption {
    /// The only op of the entry's transaction.
    pub fn op(&self) -> SqlOp {
        let mut args = self.file.args();
        args.push(SqlValue::Integer(self.after.cast_signed()));
        SqlOp {
            kind: OpKind::Own,
            sql: ADOPT.to_owned(),
            args,
        }
    }

    /// The inverse of [`Self::op`].
    pub(crate) fn from_op(op: &SqlOp) -> Option<Self> {
        let (file, [SqlValue::Integer(after)]) = RestoreFile::split_args(&op.args)? else {
            return None;
        };
        let after = after.cast_unsigned();
        Some(Self { file, after })
    }
}

/// Whether a transaction is an adoption entry.
pub(crate) fn adopts(transaction: &SqlTransaction) -> bool {
    matches!(&transaction.ops[..], [op] if op.kind == OpKind::Own && op.sql == ADOPT)
}
