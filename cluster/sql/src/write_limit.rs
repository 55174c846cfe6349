//! Rewrites `DELETE` and `UPDATE` with `LIMIT` into a subquery, before they are proposed. SQLite accepts that syntax
//! only with another parser, which replicas of older releases would not have.

use std::collections::HashMap;

use orama_proto::sql::{SqlError, SqlOutcome};

use crate::SqlErrorKind;
use crate::tokens::{Token, Tokens};

/// The tokens of a statement, each with its range of bytes.
fn spans(sql: &str) -> impl Iterator<Item = (Token<'_>, usize, usize)> {
    let mut tokens = Tokens(sql.as_bytes());
    std::iter::from_fn(move || {
        tokens.skip_space();
        let start = sql.len() - tokens.0.len();
        Some((tokens.next()?, start, sql.len() - tokens.0.len()))
    })
}

/// Rewrites a `DELETE` or `UPDATE` with `LIMIT`, and returns whether the statement was one.
pub fn rewrite_limit(sql: &mut String) -> Result<bool, SqlError> {
    let verb = Tokens(sql.as_bytes()).next();
    let mut windows = sql.as_bytes().windows(5);
    if !verb.is_some_and(|verb| verb.among(&[b"delete", b"update", b"with"]))
        || !windows.any(|word| word.eq_ignore_ascii_case(b"limit"))
    {
        return Ok(false);
    }
    let rewritten = with_subquery(sql, false).transpose()?;
    Ok(rewritten.map(|rewritten| *sql = rewritten).is_some())
}

/// Explains the error of a rewritten statement whose table has no usable rowid.
pub fn explain_limit_failure(outcome: &mut SqlOutcome) {
    if let SqlOutcome::RolledBack { error, .. } = outcome
        && SqlErrorKind::of(&error.message) == Some(SqlErrorKind::UnusableRowid)
    {
        *error = unsupported("on a view, a WITHOUT ROWID table or a table with a column _rowid_");
    }
}

fn unsupported(case: &str) -> SqlError {
    SqlError::invalid(format!(
        "DELETE and UPDATE cannot have a LIMIT {case}: write WHERE id IN (SELECT id FROM … LIMIT …)"
    ))
}

/// `None` leaves the statement to SQLite, which also reports its syntax errors.
fn with_subquery(sql: &str, is_numbered: bool) -> Option<Result<String, SqlError>> {
    // The tokens outside of parentheses, from the verb on.
    let mut outer = Vec::new();
    let mut depth = 0u32;
    let mut end = 0;
    for (token, start, stop) in spans(sql).take_while(|it| !matches!(it.0, Token::Other(b';'))) {
        end = stop;
        match token {
            Token::Other(b'(') => depth += 1,
            Token::Other(b')') => depth = depth.checked_sub(1)?,
            _ if depth > 0 => {}
            _ if token.among(&[b"select", b"values", b"group", b"having"]) => return None,
            _ if outer.is_empty() && !token.among(&[b"delete", b"update"]) => {}
            _ => outer.push((token, start)),
        }
    }
    let find = |word: &[u8]| outer.iter().find(|it| it.0.is(word)).map(|it| it.1);
    let limit = find(b"limit")?;
    let order = find(b"order").unwrap_or(limit).min(limit);
    let returning = find(b"returning").unwrap_or(order);
    let filter = find(b"where").unwrap_or(returning);
    let name = match &outer.get(1)?.0 {
        second if second.is(b"from") => 2,
        second if second.is(b"or") => 3,
        _ => 1,
    };
    let mut pairs = outer.get(name..)?.windows(2);
    if pairs.any(|pair| pair[1].0.is(b"from") && !pair[0].0.is(b"distinct")) {
        return Some(Err(unsupported("with UPDATE … FROM")));
    }
    // Qualify the table, because a CTE of the same name would hide it in the subquery.
    let is_qualified = matches!(outer.get(name + 1)?.0, Token::Other(b'.'));
    let schema = if is_qualified { "" } else { "main." };
    let table = sql.get(outer.get(name)?.1..find(b"set").unwrap_or(filter))?;
    let head = sql.get(..filter)?;
    let filter = sql.get(filter..returning)?;
    let returning = sql.get(returning..order)?;
    let order = sql.get(order..end)?;
    // RETURNING moves behind LIMIT, which must not change the order of their parameters.
    let has_parameter = |text: &str| spans(text).any(|it| matches!(it.0, Token::Other(b'?')));
    if !is_numbered && has_parameter(returning) && has_parameter(order) {
        return with_subquery(&number_parameters(sql)?, true);
    }
    // The second subquery is ambiguous, and so fails to compile, if a column hides the rowid.
    Some(Ok(format!(
        "{head} WHERE _rowid_ IN (SELECT _rowid_ FROM {schema}{table} {filter} {order}) AND NOT EXISTS \
         (SELECT _rowid_ FROM {schema}{table}, (SELECT 0 AS _rowid_) LIMIT 0) {returning}{}",
        sql.get(end..)?
    )))
}

/// Replaces every parameter with the number that SQLite gives it.
fn number_parameters(sql: &str) -> Option<String> {
    let mut text = String::new();
    let mut copied = 0;
    let mut highest = 0u64;
    let mut names = HashMap::new();
    for (_, start, end) in spans(sql).filter(|it| matches!(it.0, Token::Other(b'?'))) {
        let name = sql.get(start..end)?;
        let number = match name.strip_prefix('?') {
            Some("") => highest + 1,
            Some(digits) => u64::from(digits.parse::<u32>().ok()?),
            None => *names.entry(name).or_insert(highest + 1),
        };
        text += &format!("{}?{number}", sql.get(copied..start)?);
        copied = end;
        highest = highest.max(number);
    }
    Some(text + sql.get(copied..)?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;
    use rusqlite::{Connection, params_from_iter};

    use super::*;

    fn column(conn: &Connection, sql: &str, args: &[i64]) -> Vec<i64> {
        let mut statement = conn.prepare(sql).unwrap();
        let rows = statement.query_map(params_from_iter(args), |row| row.get(0));
        let mut values: Vec<i64> = rows.unwrap().map(Result::unwrap).collect();
        values.sort_unstable();
        values
    }

    #[test]
    fn other_statements_are_unchanged() {
        for text in [
            "SELECT * FROM t LIMIT 1",
            "DELETE FROM t WHERE id IN (SELECT id FROM t LIMIT 1)",
            "UPDATE t SET \"limit\" = 'limit 1' -- limit 1",
            "WITH a AS (SELECT 1) INSERT INTO t SELECT * FROM a LIMIT 1 ON CONFLICT DO UPDATE SET n = 1",
            "DELETE FROM t; SELECT 1 LIMIT 1",
            "DELETE FROM t LIMIT 1) OR (1",
            "DELETE FROM t WHERE 0 UNION SELECT 1 LIMIT 1",
            "DELETE FROM t LIMIT 1 WHERE 0",
        ] {
            let mut sql = text.to_owned();
            assert!(!rewrite_limit(&mut sql).unwrap(), "{sql}");
            assert_eq!(sql, text);
        }
    }

    proptest! {
        #[test]
        fn rewritten_statement_changes_the_rows_that_a_model_selects(
            values in prop::collection::vec(0..6i64, 0..12),
            with in select(vec!["", "WITH t(id) AS (SELECT 1 LIMIT 1) "]),
            verb in select(vec!["DELETE FROM %", "update % set hit=1", "UPDATE OR IGNORE % SET (hit) = 1 IS DISTINCT FROM 2"]),
            table in select(vec!["t", "\"t\"", "main . [t] AS `limit`", "t NOT INDEXED", "t AS a INDEXED BY i"]),
            marks in select(vec![["?"; 4], ["?1", "?", "?3", "?"], [":a", "@b", "?", "$c"]]),
            (space, end) in (select(vec![" ", "/* limit ?) */", "-- é;\n"]), select(vec!["", ";", "--", "/* "])),
            (min, limit, offset) in (0..4i64, -1..5i64, 0..3i64),
        ) {
            let conn = Connection::open_in_memory().unwrap();
            conn.execute_batch("CREATE TABLE t(id, n, hit, rowid DEFAULT 7); CREATE INDEX i ON t(n)").unwrap();
            let mut rows: Vec<(i64, i64)> = values.into_iter().zip(0..).collect();
            for row in &rows {
                conn.execute("INSERT INTO t(n, id) VALUES (?, ?)", *row).unwrap();
            }
            let [a, b, c, d] = marks;
            let verb = verb.replace('%', table);
            let mut sql = format!("{with}{verb} WHERE n >= {a} OR 0 RETURNING id + {b} ORDER BY n, id LIMIT {c} OFFSET {d}").replace(' ', space) + end;
            prop_assert!(rewrite_limit(&mut sql).unwrap());

            rows.sort_unstable();
            let mut chosen: Vec<i64> = rows.iter().filter(|row| row.0 >= min).skip(offset as usize).take(limit as usize).map(|row| row.1 + 100).collect();
            chosen.sort_unstable();
            let others: Vec<i64> = (100..).take(rows.len()).filter(|id| !chosen.contains(id)).collect();
            prop_assert_eq!(column(&conn, &sql, &[min, 100, limit, offset]), chosen);
            prop_assert_eq!(column(&conn, "SELECT id + 100 FROM t WHERE hit IS NULL", &[]), others);
        }

        #[test]
        fn malformed_text_is_rewritten_or_left_alone(
            mut sql in "(delete|update|with)( (from|or|set|where|returning|order|limit|[té()?:;.])){0,12}",
        ) {
            let original = sql.clone();
            let has_changed = rewrite_limit(&mut sql).unwrap_or(false);
            prop_assert_eq!(has_changed, sql != original);
        }
    }
}
