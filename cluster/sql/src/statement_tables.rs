//! Finds the tables that the text of a statement refers to.

use std::collections::BTreeSet;

use crate::dump::external_content;
use crate::tokens::{Token, Tokens};

/// The keywords that end a `FROM` clause.
const AFTER_FROM: &[&[u8]] = &[b"where", b"group", b"order", b"limit", b"window", b"select"];

/// The table that a statement of the history writes, alters or drops, with ASCII letters in lower case.
pub fn target_table(sql: &str) -> Option<String> {
    let mut depth = 0_usize;
    let is_outside_parentheses = |token: &Token<'_>| {
        let was_outside = depth == 0;
        match token {
            Token::Other(b'(') => depth += 1,
            Token::Other(b')') => depth = depth.saturating_sub(1),
            _ => {}
        }
        was_outside && !matches!(token, Token::Other(b';'))
    };
    let tokens = Vec::from_iter(Tokens(sql.as_bytes()).filter(is_outside_parentheses));
    let mut statement = &tokens[..];
    let has_with = statement.first()?.is(b"with");
    if has_with {
        // Each common table expression ends in a parenthesis, and the verb follows the last one.
        let before_verb = statement.windows(2).position(|pair| {
            matches!(pair, [Token::Other(b'('), Token::Word(_)]) && !pair[1].is(b"as")
        });
        statement = &statement[before_verb? + 1..];
    }
    let name_and_rest = match statement {
        [verb, rest @ ..] if verb.is(b"update") => rest,
        [verb, or, _, _into, rest @ ..] if verb.is(b"insert") && or.is(b"or") => rest,
        [verb, _, rest @ ..] if verb.among(&[b"insert", b"replace", b"delete"]) => rest,
        [verb, table, rest @ ..] if verb.among(&[b"alter", b"drop"]) && table.is(b"table") => {
            match rest {
                [word, exists, rest @ ..] if word.is(b"if") && exists.is(b"exists") => rest,
                _ => rest,
            }
        }
        _ => return None,
    };
    let (name, rest) = table_at(name_and_rest)?;
    // The history cuts a long statement, so a name after a long `WITH` may be incomplete.
    let may_be_cut = has_with && rest.is_empty();
    (!may_be_cut).then_some(name)
}

/// The tables that a trigger or a view reads or writes, or that a full-text index takes its content from.
pub(crate) fn used_tables(sql: &str) -> BTreeSet<String> {
    let tokens = Vec::from_iter(Tokens(sql.as_bytes()));
    if tokens.get(1).is_some_and(|token| token.is(b"virtual")) {
        return BTreeSet::from_iter(external_content(&sql.to_ascii_lowercase()));
    }
    let mut tables = BTreeSet::new();
    // For each open parenthesis, whether a comma in it separates tables.
    let mut in_from = vec![false];
    for (position, token) in tokens.iter().enumerate() {
        match token {
            Token::Other(b'(') => in_from.push(false),
            Token::Other(b')') => drop(in_from.pop()),
            _ => {}
        }
        let Some(is_in_from) = in_from.last_mut() else {
            break;
        };
        let is_comparison = position > 0 && tokens[position - 1].is(b"distinct");
        if token.is(b"from") && is_comparison {
            continue;
        }
        if token.is(b"from") {
            *is_in_from = true;
        } else if token.among(AFTER_FROM) || matches!(token, Token::Other(b';')) {
            *is_in_from = false;
        }
        let is_separator = *is_in_from && matches!(token, Token::Other(b','));
        if is_separator || token.among(&[b"into", b"update", b"from", b"join"]) {
            tables.extend(table_at(&tokens[position + 1..]).map(|(name, _)| name));
        }
    }
    tables
}

/// The table that the tokens begin with, after any `OR REPLACE` or schema, and the tokens after it.
fn table_at<'a, 'b>(tokens: &'a [Token<'b>]) -> Option<(String, &'a [Token<'b>])> {
    let tokens = match tokens {
        [or, _, rest @ ..] if or.is(b"or") => rest,
        _ => tokens,
    };
    let (name, rest) = match tokens {
        [_schema, Token::Other(b'.'), rest @ ..] => rest.split_first()?,
        _ => tokens.split_first()?,
    };
    Some((String::from_utf8(name.name()?.to_vec()).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn other_statements_and_lost_names_have_no_target() {
        for sql in [
            "",
            "CREATE TABLE users(id)",
            "DROP INDEX users",
            "RESTORE users",
            "DELETE FROM ?",
            "WITH a AS (SELECT * FROM users",
            "WITH a AS (SELECT ?) DELETE FROM use",
        ] {
            assert_eq!(target_table(sql), None, "{sql}");
        }
    }

    #[test]
    fn triggers_and_indexes_name_the_tables_that_they_use() {
        let trigger =
            "CREATE TRIGGER t AFTER INSERT ON posts BEGIN INSERT INTO \"Search\" VALUES (1); END";
        let index = "CREATE VIRTUAL TABLE search USING fts5(body, content='Posts')";
        assert_eq!(Vec::from_iter(used_tables(trigger)), ["search"]);
        assert_eq!(Vec::from_iter(used_tables(index)), ["posts"]);
        let view = "CREATE VIEW v AS SELECT x, y FROM a, main.b JOIN (SELECT x, y FROM c) ON f(x, y), d ORDER BY x, y";
        assert_eq!(Vec::from_iter(used_tables(view)), ["a", "b", "c", "d"]);
        assert_eq!(
            Vec::from_iter(used_tables("UPDATE OR REPLACE s SET a = 1, b = 2")),
            ["s"]
        );
    }

    proptest! {
        #[test]
        fn the_target_is_found_however_it_is_written(
            name in "[a-cA-Cü \"(.;]{1,6}",
            with in prop::sample::select(vec![
                "",
                "; WITH a AS (SELECT 1 FROM b) ",
                "WITH RECURSIVE replace(x) AS NOT MATERIALIZED (SELECT (1) FROM b), c AS (SELECT 2) ",
            ]),
            (before, after) in prop::sample::select(vec![
                ("DELETE FROM", "WHERE ?"),
                ("update or ignore", "SET a = ? FROM b"),
                ("UPDATE", "AS b SET a = ?"),
                ("INSERT OR REPLACE INTO", "(a) SELECT a FROM b"),
                ("REPLACE INTO", "VALUES (?)"),
                ("DROP TABLE IF EXISTS", "; x"),
                ("ALTER TABLE", "RENAME TO b"),
            ]),
            schema in prop::sample::select(vec!["", "main.", "\"main\" . "]),
        ) {
            let quoted = orama_proto::sql::quote_identifier(&name);
            let sql = format!("{with}{before} {schema}{quoted} {after}");
            prop_assert_eq!(target_table(&sql), Some(name.to_ascii_lowercase()));
        }
    }
}
