//! Recognises the statements that begin and end transactions and savepoints.

use orama_proto::sql::SqlError;

use crate::tokens::{Token, Tokens};

/// A statement of SQLite's transaction control. Names are in lower case, because SQLite compares them so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionControl {
    /// `DEFERRED`, `IMMEDIATE` and `EXCLUSIVE` make no difference here.
    Begin,
    Commit,
    Rollback,
    Savepoint(String),
    Release(String),
    RollbackTo(String),
}

const FIRST_WORDS: [&[u8]; 6] = [
    b"begin",
    b"commit",
    b"end",
    b"rollback",
    b"savepoint",
    b"release",
];

impl TransactionControl {
    /// Parses one statement; `None` if it is of another kind.
    ///
    /// # Errors
    /// If it begins like transaction control, and continues otherwise.
    pub fn parse(sql: &str) -> Result<Option<Self>, SqlError> {
        let is_semicolon = |token: &Token<'_>| matches!(token, Token::Other(b';'));
        let mut tokens = Tokens(sql.as_bytes()).skip_while(is_semicolon);
        let Some(first) = tokens.next().filter(|first| first.among(&FIRST_WORDS)) else {
            return Ok(None);
        };
        let mut rest = Vec::from_iter(tokens);
        while rest.pop_if(|token| is_semicolon(token)).is_some() {}
        match Self::from_tokens(&first, &rest) {
            Some(control) => Ok(Some(control)),
            None => Err(SqlError::invalid(format!(
                "syntax error in {}",
                String::from_utf8_lossy(first.name().unwrap_or_default()).to_uppercase()
            ))),
        }
    }

    fn from_tokens(first: &Token<'_>, mut rest: &[Token<'_>]) -> Option<Self> {
        if first.is(b"savepoint") {
            return only_name(rest).map(Self::Savepoint);
        }
        if first.is(b"release") {
            skip(&mut rest, &[b"savepoint"]);
            return only_name(rest).map(Self::Release);
        }
        if first.is(b"begin") {
            skip(&mut rest, &[b"deferred", b"immediate", b"exclusive"]);
        }
        // SQLite ignores a transaction's name.
        if skip(&mut rest, &[b"transaction"])
            && let [name, others @ ..] = rest
            && name.name().is_some()
            && !name.is(b"to")
        {
            rest = others;
        }
        if first.is(b"rollback") && skip(&mut rest, &[b"to"]) {
            skip(&mut rest, &[b"savepoint"]);
            return only_name(rest).map(Self::RollbackTo);
        }
        rest.is_empty().then(|| match first {
            _ if first.is(b"begin") => Self::Begin,
            _ if first.is(b"rollback") => Self::Rollback,
            _ => Self::Commit,
        })
    }
}

/// Removes the first token if it is one of these keywords.
fn skip(tokens: &mut &[Token<'_>], words: &[&[u8]]) -> bool {
    let is_there = tokens.first().is_some_and(|first| first.among(words));
    if is_there {
        *tokens = &tokens[1..];
    }
    is_there
}

fn only_name(tokens: &[Token<'_>]) -> Option<String> {
    match tokens {
        [token] => Some(String::from_utf8_lossy(token.name()?).into_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;
    use proptest::prelude::*;
    use rusqlite::hooks::{AuthAction, AuthContext, Authorization, TransactionOperation};

    use super::*;

    /// What SQLite's own parser makes of a text; `None` for a syntax error or another statement.
    fn by_sqlite(sql: &str) -> Option<TransactionControl> {
        crate::raw::register().unwrap();
        let mut conn = rusqlite::Connection::open_in_memory().unwrap();
        let seen = Arc::new(Mutex::new(None));
        let found = Arc::clone(&seen);
        let observe = move |context: AuthContext<'_>| {
            *found.lock() = match context.action {
                AuthAction::Transaction { operation } => Some(match operation {
                    TransactionOperation::Begin => TransactionControl::Begin,
                    TransactionOperation::Rollback => TransactionControl::Rollback,
                    _ => TransactionControl::Commit,
                }),
                AuthAction::Savepoint {
                    operation,
                    savepoint_name,
                } => {
                    let name = savepoint_name.to_ascii_lowercase();
                    Some(match operation {
                        TransactionOperation::Begin => TransactionControl::Savepoint(name),
                        TransactionOperation::Rollback => TransactionControl::RollbackTo(name),
                        _ => TransactionControl::Release(name),
                    })
                }
                _ => None,
            };
            Authorization::Allow
        };
        conn.authorizer(Some(observe)).unwrap();
        conn.prepare(sql).ok()?;
        seen.lock().take()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn agrees_with_sqlite(
            first in prop::sample::select(&["BEGIN", "commit", "End", "ROLLBACK", "SAVEPOINT", "release", "SELECT"][..]),
            words in prop::collection::vec(
                prop::sample::select(&[
                    "IMMEDIATE", "deferred", "TRANSACTION", "TO", "SAVEPOINT", "sp1", "Sp_Ä", "\"a \"\"b\"", "[c]", "'d'",
                    "/* ; */", "-- x\n", "1", "(",
                ][..]),
                0..5,
            ),
            end in prop::sample::select(&["", ";", " ; -- done"][..]),
        ) {
            let sql = format!("{first} {}{end}", words.join(" "));
            let ours = TransactionControl::parse(&sql).ok().flatten();
            let theirs = by_sqlite(&sql);
            // We also accept the reserved words as names.
            let has_reserved_name = theirs.is_none() && words.iter().any(|word| ["TRANSACTION", "TO"].contains(word));
            prop_assert!(ours == theirs || has_reserved_name, "{sql}: {ours:?}, {theirs:?}");
        }

        #[test]
        fn accepts_any_text(sql in "(begin|rollback|release)?\\PC{0,20}") {
            let _ = TransactionControl::parse(&sql);
        }
    }
}
