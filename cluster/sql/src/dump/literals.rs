//! Turns long literals of an INSERT into arguments, which do not count against the statement size limit.

use orama_proto::sql::SqlValue;

use super::split::{Token, Tokens, first_word};

/// Shorter literals stay where they are.
const LITERAL_MIN_BYTES: usize = 64;

/// Replaces the longest text and BLOB literals of an INSERT or REPLACE with equivalent arguments, until the text has at
/// most `limit` bytes. Returns `None` for other statements, for statements with parameters, and if more than `max_args`
/// arguments are needed.
pub fn with_arguments(sql: &str, limit: usize, max_args: usize) -> Option<(String, Vec<SqlValue>)> {
    let verb = first_word(sql);
    if !verb.eq_ignore_ascii_case("insert") && !verb.eq_ignore_ascii_case("replace") {
        return None;
    }
    let mut candidates = literals(sql)?;
    candidates.sort_by_key(|literal| std::cmp::Reverse(literal.len));
    let mut text_bytes = sql.len();
    let mut extracted = 0;
    while text_bytes > limit {
        text_bytes -= candidates.get(extracted)?.len - 1;
        extracted += 1;
    }
    if extracted > max_args {
        return None;
    }
    candidates.truncate(extracted);
    candidates.sort_by_key(|literal| literal.at);
    let mut text = String::with_capacity(text_bytes);
    let mut args = Vec::new();
    let mut at = 0;
    for literal in candidates {
        text.push_str(sql.get(at..literal.at)?);
        text.push('?');
        at = literal.at + literal.len;
        args.push(literal.value(sql)?);
    }
    text.push_str(sql.get(at..)?);
    Some((text, args))
}

struct Literal {
    at: usize,
    len: usize,
    blob: bool,
}

impl Literal {
    fn value(&self, sql: &str) -> Option<SqlValue> {
        let text = sql.get(self.at..self.at + self.len)?;
        let inner = text
            .trim_start_matches(['x', 'X'])
            .strip_prefix('\'')?
            .strip_suffix('\'')?;
        if !self.blob {
            return Some(SqlValue::Text(inner.replace("''", "'")));
        }
        let digit = |b: &u8| {
            char::from(*b)
                .to_digit(16)
                .and_then(|d| u8::try_from(d).ok())
        };
        let bytes: Option<Vec<u8>> = inner
            .as_bytes()
            .chunks(2)
            .map(|pair| match pair {
                [high, low] => Some(digit(high)? << 4 | digit(low)?),
                _ => None,
            })
            .collect();
        bytes.map(SqlValue::Blob)
    }
}

/// The long literals of a statement; none when it has parameters.
fn literals(sql: &str) -> Option<Vec<Literal>> {
    let mut tokens = Tokens::new(sql);
    let mut candidates: Vec<Literal> = Vec::new();
    // The literal that ended with the previous token.
    let mut last: Option<Literal> = None;
    let mut previous_token = "";
    loop {
        let at = tokens.at;
        let token = tokens.next();
        if let Some((Token::Other, text)) = token
            && text.starts_with('\'')
        {
            match &mut last {
                // A doubled quote.
                Some(open) if open.at + open.len == at => open.len += text.len(),
                _ => {
                    candidates.extend(last.take());
                    let blob = previous_token.eq_ignore_ascii_case("x");
                    let from = if blob { at - 1 } else { at };
                    last = Some(Literal {
                        at: from,
                        len: at + text.len() - from,
                        blob,
                    });
                }
            }
            previous_token = "";
            continue;
        }
        candidates.extend(last.take());
        let Some((kind, text)) = token else { break };
        if kind == Token::Other && text.starts_with(['?', ':', '@', '#']) {
            return None;
        }
        if kind == Token::Word && text.starts_with('$') {
            return None;
        }
        previous_token = text;
    }
    candidates.retain(|literal| {
        // Leave literals with a NUL and malformed BLOBs in the text, so that SQLite still rejects them.
        let text = sql.get(literal.at..literal.at + literal.len);
        literal.len >= LITERAL_MIN_BYTES
            && text.is_some_and(|text| text.ends_with('\'') && !text.contains('\0'))
            && (!literal.blob || literal.value(sql).is_some())
    });
    Some(candidates)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extracted(sql: &str, limit: usize) -> Option<(String, Vec<SqlValue>)> {
        with_arguments(sql, limit, 3)
    }

    #[test]
    fn only_the_longest_literals_become_arguments() {
        let long = "it''s; ?".repeat(20);
        let longer = "00Ff".repeat(60);
        let sql =
            format!("/* x */ INSERT INTO \"t\"(\"a?\") VALUES('short', '{long}',\n x'{longer}')");
        let (text, args) = extracted(&sql, 250).unwrap();
        assert_eq!(
            text,
            format!("/* x */ INSERT INTO \"t\"(\"a?\") VALUES('short', '{long}',\n ?)")
        );
        assert_eq!(args, [SqlValue::Blob([0, 255].repeat(60))]);
        let (text, args) = extracted(&sql, 100).unwrap();
        assert_eq!(
            text,
            "/* x */ INSERT INTO \"t\"(\"a?\") VALUES('short', ?,\n ?)"
        );
        assert_eq!(args[0], SqlValue::Text("it's; ?".repeat(20)));
        let unchanged = extracted(&sql, 100_000).unwrap();
        assert_eq!(unchanged, (sql, Vec::new()));
    }

    #[test]
    fn unsupported_statements_are_not_rewritten() {
        let long = "a".repeat(200);
        for sql in [
            format!("UPDATE t SET a = '{long}'"),
            format!("INSERT INTO t VALUES('{long}', ?)"),
            format!("INSERT INTO t VALUES('{long}', :a)"),
            format!("INSERT INTO t VALUES('{long}', $a)"),
            format!("INSERT INTO t VALUES('{long}"),
            format!("INSERT INTO t VALUES('{long}\0')"),
            format!("INSERT INTO t VALUES(x'{long}a')"),
            format!("INSERT INTO t VALUES(x'{long}g0')"),
            format!("INSERT INTO {long} VALUES(1)"),
            format!("INSERT INTO t VALUES({})", format!("'{long}',").repeat(4)),
            format!("CREATE TABLE t(a DEFAULT '{long}')"),
        ] {
            assert_eq!(extracted(&sql, 100), None, "{sql}");
        }
    }

    #[test]
    fn rewritten_insert_stores_the_same_row() {
        // Before SQLite is used for the first time, in whatever order tests run.
        crate::raw::register().unwrap();
        let conn = rusqlite::Connection::open_in_memory().unwrap();
        conn.execute_batch("CREATE TABLE t(a TEXT, b INTEGER, c, d BLOB, e REAL)")
            .unwrap();
        let digits = "1".repeat(LITERAL_MIN_BYTES);
        let sql = format!(
            "insert into t values('{0}''é{0}', '{0}', replace('{0}1\\n', '\\n', char(10)), X'{1}', '{0}')",
            digits,
            "0aF0".repeat(40)
        );
        conn.execute(&sql, []).unwrap();
        let (text, args) = with_arguments(&sql, 80, 9).unwrap();
        assert_eq!(args.len(), 5);
        let args = args.into_iter().map(|arg| match arg {
            SqlValue::Text(text) => rusqlite::types::Value::from(text),
            SqlValue::Blob(blob) => blob.into(),
            other => panic!("{other:?}"),
        });
        conn.execute(&text, rusqlite::params_from_iter(args))
            .unwrap();
        let (distinct_rows, distinct_types): (i64, i64) = conn
            .query_row(
                "SELECT count(DISTINCT a || b || c || hex(d) || e), \
                 count(DISTINCT typeof(a) || typeof(b) || typeof(c) || typeof(d) || typeof(e)) FROM t",
                [],
                |row| Ok((row.get(0)?, row.get(1)?)),
            )
            .unwrap();
        assert_eq!((distinct_rows, distinct_types), (1, 1));
    }
}
