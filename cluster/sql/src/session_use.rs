//! Detects from a statement's text which session state it reads and writes.

use crate::tokens::{Token, Tokens};

const WRITES: [&[u8]; 4] = [b"insert", b"replace", b"update", b"delete"];

/// A statement's use of `last_insert_rowid()`, `changes()` and `total_changes()`. Calls in views, triggers and
/// defaults are not seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SessionUse {
    pub reads_rowid: bool,
    pub reads_changes: bool,
    pub reads_total_changes: bool,
    /// It is an INSERT or a REPLACE.
    pub sets_rowid: bool,
    /// It is an INSERT, REPLACE, UPDATE or DELETE.
    pub sets_changes: bool,
}

impl SessionUse {
    pub fn from_sql(sql: &str) -> Self {
        let mut tokens = Tokens(sql.as_bytes());
        let mut verb = tokens.next();
        let is_verb = |verb: &Option<Token<'_>>, words: &[&[u8]]| {
            verb.as_ref().is_some_and(|it| it.among(words))
        };
        if is_verb(&verb, &[b"with"]) {
            let mut depth = 0;
            verb = tokens.find(|token| {
                depth += i32::from(matches!(token, Token::Other(b'(')));
                depth -= i32::from(matches!(token, Token::Other(b')')));
                depth == 0 && (token.among(&WRITES) || token.among(&[b"select", b"values"]))
            });
        }
        let mut usage = Self {
            sets_rowid: is_verb(&verb, &WRITES[..2]),
            sets_changes: is_verb(&verb, &WRITES),
            ..Self::default()
        };
        // Skip tokenizing for schema definitions, and for the many statements that contain no `()`.
        let mut closing_parens = memchr::memchr_iter(b')', sql.as_bytes());
        if is_verb(&verb, &[b"create", b"alter"])
            || !closing_parens.any(|at| sql[..at].trim_ascii_end().ends_with('('))
        {
            return usage;
        }
        let mut last_two = [Token::Other(b' '), Token::Other(b' ')];
        for token in Tokens(sql.as_bytes()) {
            if let ([name, Token::Other(b'(')], Token::Other(b')')) = (&last_two, &token) {
                usage.reads_rowid |= name.name() == Some(b"last_insert_rowid");
                usage.reads_changes |= name.name() == Some(b"changes");
                usage.reads_total_changes |= name.name() == Some(b"total_changes");
            }
            last_two[0] = std::mem::replace(&mut last_two[1], token);
        }
        usage
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn calls_and_writes_are_found_outside_of_strings_and_definitions() {
        for (sql, expected) in [
            ("SELECT LAST_INSERT_ROWID ( ), \"changes\"()", "rc"),
            (
                "SELECT 'changes()', changes, random() -- last_insert_rowid()",
                "",
            ),
            (
                "/* a */ insert into changes(a) values (total_changes())",
                "tRC",
            ),
            ("WITH a(n) AS (SELECT changes()) DELETE FROM t", "cC"),
            ("WITH a AS (SELECT 1) SELECT replace('a', 'b', 'c')", ""),
            (
                "CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT changes(); END",
                "",
            ),
        ] {
            let usage = SessionUse::from_sql(sql);
            let flags = [
                usage.reads_rowid,
                usage.reads_changes,
                usage.reads_total_changes,
                usage.sets_rowid,
                usage.sets_changes,
            ];
            let letters = "rctRC".chars().zip(flags).filter(|(_, is_set)| *is_set);
            assert_eq!(
                String::from_iter(letters.map(|(letter, _)| letter)),
                expected,
                "{sql}"
            );
        }
    }

    proptest! {
        #[test]
        fn calls_inside_string_literals_are_ignored(text in "(changes|last_insert_rowid|insert|[()é' \n])*") {
            let sql = format!("SELECT random(), '{}'", text.replace('\'', "''"));
            prop_assert_eq!(SessionUse::from_sql(&sql), SessionUse::default());
            SessionUse::from_sql(&text);
        }
    }
}
