//! What a statement says in a prefix of its text, because stored log entries cannot gain a field.

use super::SqlRules;

/// How the rows of a statement are encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowFormat {
    /// A JSON object per row. BLOBs are base64 strings, and infinities are the strings `Infinity` and `-Infinity`.
    Objects,
    /// A JSON array per row, in which types stay distinct: BLOBs are `{"blob":"BASE64"}`, and infinities are `1e999`
    /// and `-1e999`. Columns keep their names even if they are equal.
    Arrays,
    /// Like `Arrays`, but a REAL always has a fraction or an exponent, and each column has its declared type.
    TypedArrays,
    /// Like `Objects`, with the values of `TypedArrays`.
    TypedObjects,
}

impl RowFormat {
    /// The prefix of a statement that asks for arrays. Releases before 0.2.13 reject every statement with a NUL, so
    /// they cannot misread it.
    pub const ARRAYS_PREFIX: char = '\0';

    /// In [`Self::TypedArrays`], this separates a column's name from its declared type. No name contains it.
    pub const TYPE_SEPARATOR: char = '\0';

    /// What a statement begins with to ask for this format.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Objects => "",
            Self::Arrays => "\0",
            Self::TypedArrays => "\0\0",
            Self::TypedObjects => "\0\0\0",
        }
    }

    /// The format that a statement asks for, and its text without the prefix.
    pub fn of(sql: &str) -> (Self, &str) {
        Self::under(SqlRules::NEWEST, sql)
    }

    /// Like [`Self::of`]. A prefix that the rules do not know stays in the text.
    pub fn under(rules: SqlRules, sql: &str) -> (Self, &str) {
        for (format, since) in [
            (Self::TypedObjects, SqlRules::Cascades),
            (Self::TypedArrays, SqlRules::DeclaredTypes),
            (Self::Arrays, SqlRules::ArrayRows),
        ] {
            if let Some(sql) = sql.strip_prefix(format.prefix()).filter(|_| rules >= since) {
                return (format, sql);
            }
        }
        (Self::Objects, sql)
    }
}

/// The values of `last_insert_rowid()` and `changes()` after an invocation's earlier calls. They are sent as a prefix
/// of the statement's text, after the [`RowFormat`] prefix. Older releases reject it as a syntax error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SessionState {
    /// The value of `last_insert_rowid()` until the transaction inserts a row.
    pub rowid: i64,
    /// The value of `changes()`; `None` if an earlier statement of the same transaction determines it.
    pub changes: Option<u64>,
}

impl SessionState {
    /// The first character of the prefix, which begins no valid statement.
    pub const MARK: char = '\u{1}';

    pub fn prefix(self) -> String {
        let changes = self.changes.map(|count| count.to_string());
        let mark = Self::MARK;
        let rowid = self.rowid;
        let changes = changes.unwrap_or_default();
        format!("{mark}{rowid},{changes}{mark}")
    }

    /// The state that a statement carries, and its text without the prefix.
    pub fn of(sql: &str) -> (Option<Self>, &str) {
        let parse = || {
            let (prefix, rest) = sql.strip_prefix(Self::MARK)?.split_once(Self::MARK)?;
            let (rowid, changes) = prefix.split_once(',')?;
            let rowid = rowid.parse().ok()?;
            let changes = changes.parse().ok();
            Some((Some(Self { rowid, changes }), rest))
        };
        parse().unwrap_or((None, sql))
    }
}
