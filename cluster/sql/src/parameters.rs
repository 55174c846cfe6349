//! Makes a numbered parameter take the argument of its number.
//!
//! SQLite does so only for `?2`. It takes `$2`, `:2` and `@2` for names, which it numbers in the order of their first use.

use std::collections::HashSet;

use crate::tokens::{in_name, tokens_and_comments};

/// Rewrites `$2`, `:2` and `@2` as `?2`. A suffix such as PostgreSQL's `::text`, which SQLite would ignore, becomes a
/// syntax error.
pub fn number_parameters(sql: &mut String) {
    if !sql.as_bytes().windows(2).any(is_numbered) {
        return;
    }
    let mut numbered = String::with_capacity(sql.len());
    for (at, token) in tokens_and_comments(sql) {
        if is_numbered(token.as_bytes()) {
            numbered.push_str(&sql[numbered.len()..at]);
            numbered.push('?');
        }
    }
    numbered.push_str(&sql[numbered.len()..]);
    *sql = numbered;
}

/// The parameters of one statement, after [`number_parameters`].
#[derive(Debug, PartialEq, Eq)]
pub struct Parameters {
    /// How many arguments SQLite expects.
    pub count: usize,
    /// Whether each has a number.
    pub are_numbered: bool,
}

impl Parameters {
    pub fn of(sql: &str) -> Self {
        let mut count = 0_usize;
        let mut are_numbered = true;
        let mut names = HashSet::new();
        let is_parameter = |token: &&str| token.starts_with(['?', '$', ':', '@']);
        for token in tokens_and_comments(sql).map(|it| it.1).filter(is_parameter) {
            if let Some(Ok(number)) = token.strip_prefix('?').map(str::parse) {
                count = count.max(number);
            } else if token == "?" || names.insert(token) {
                count = count.saturating_add(1);
                are_numbered = false;
            }
        }
        Self {
            count,
            are_numbered,
        }
    }
}

fn is_numbered(token: &[u8]) -> bool {
    let [b'$' | b':' | b'@', rest @ ..] = token else {
        return false;
    };
    let mut name = rest.iter().take_while(|byte| in_name(**byte)).peekable();
    name.peek().is_some() && name.all(u8::is_ascii_digit)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn numbered(sql: &str) -> String {
        let mut sql = sql.to_owned();
        number_parameters(&mut sql);
        sql
    }

    #[test]
    fn only_numbered_parameters_change() {
        let others = "'$1', \"$1\", [:2], `@3`, a$1, $1a, :é1, ?4, '12:30' /* $1 */ -- $2";
        assert_eq!(numbered(others), others);
        assert_eq!(numbered("é=$12+:2,@1::text"), "é=?12+?2,?1::text");
    }

    proptest! {
        #[test]
        fn the_count_is_that_of_sqlite(
            columns in prop::collection::vec(r"\?|[?$][1-5]|[:@$][ab]|'\?:a'|1/\*\?\*/", 1..8),
        ) {
            let sql = numbered(&format!("SELECT {}", columns.join(",")));
            let connection = rusqlite::Connection::open_in_memory().unwrap();
            let expected = connection.prepare(&sql).unwrap().parameter_count();
            prop_assert_eq!(Parameters::of(&sql).count, expected);
        }

        #[test]
        fn each_parameter_gets_the_argument_of_its_number(
            parameters in prop::collection::vec(("[?$:@]0?", 1..6i64, "( |/\\*\\$1\\*/|--:2\n)?"), 1..8),
        ) {
            let columns = parameters.iter().map(|(sigil, number, space)| format!("{sigil}{number}{space}"));
            let sql = numbered(&format!("SELECT {}", Vec::from_iter(columns).join(",")));
            let numbers = Vec::from_iter(parameters.iter().map(|(_, number, _)| *number));
            let args = rusqlite::params_from_iter(1..=*numbers.iter().max().unwrap());
            let connection = rusqlite::Connection::open_in_memory().unwrap();
            let read = |row: &rusqlite::Row<'_>| (0..numbers.len()).map(|at| row.get(at)).collect();
            let values: Vec<i64> = connection.query_row(&sql, args, read).unwrap();
            prop_assert_eq!(values, numbers);
        }
    }
}
