//! Recognises the inserts that most of a dump consists of, and merges consecutive ones. A node takes several times as
//! long for a statement as for one more row of a statement.

use orama_proto::limits::KIB;
use orama_proto::sql::SqlOp;
use orama_sql::tokens_and_comments;

use super::batch::{StatementPosition, size};

/// Equal statements are compiled only once, so the number of rows usually ends one before its size does.
const ROWS_MAX: usize = 250;
const MERGED_MAX_BYTES: usize = 128 * KIB;
/// The words that dumps have among values. None gives a result that depends on earlier rows.
const CONSTANT_WORDS: [&str; 6] = ["null", "x", "e", "replace", "char", "unistr"];

/// Finds the start of an insert, up to `VALUES`. It remembers the last one, which the next statement usually has too.
#[derive(Default)]
pub(super) struct InsertStart(String);

impl InsertStart {
    /// The length of the start, if the statement is `INSERT INTO … VALUES` on a table that is not SQLite's own.
    pub(super) fn length_in(&mut self, sql: &str) -> Option<usize> {
        let rest = sql.strip_prefix(&self.0).filter(|_| !self.0.is_empty());
        if !rest.is_some_and(|rest| rest.starts_with(['(', ' '])) {
            sql[..end_of_start(sql)?].clone_into(&mut self.0);
        }
        Some(self.0.len())
    }
}

fn end_of_start(sql: &str) -> Option<usize> {
    let mut tokens = tokens_and_comments(sql);
    for word in ["insert", "into"] {
        tokens.next().filter(|it| it.1.eq_ignore_ascii_case(word))?;
    }
    for (offset, token) in tokens {
        let name = token.trim_start_matches(['"', '\'', '`', '[']);
        let is_own = name
            .get(..7)
            .is_some_and(|it| it.eq_ignore_ascii_case("sqlite_"));
        if is_own || token.eq_ignore_ascii_case("select") {
            return None;
        } else if token.eq_ignore_ascii_case("values") {
            return Some(offset + token.len());
        }
    }
    None
}

/// Whether the text after `VALUES` is only rows of constants and parameters without numbers.
fn are_constant_rows(text: &str) -> bool {
    let mut rest = text.as_bytes();
    let mut depth = 0_usize;
    while let [first, after @ ..] = rest {
        let length = match (first, after.first()) {
            (b'(', _) => {
                depth += 1;
                1
            }
            (b' ' | b',', _) => 1,
            _ if depth == 0 => return false,
            (b')', _) => {
                depth -= 1;
                1
            }
            (b'-', Some(b'-')) | (b'?', Some(b'0'..=b'9')) => return false,
            (b'0'..=b'9' | b'.' | b'+' | b'-' | b'?', _) => 1,
            (b'\'', _) => match memchr::memchr(b'\'', after) {
                Some(end) => end + 2,
                None => return false,
            },
            _ => {
                let word = &rest[..rest
                    .iter()
                    .take_while(|it| it.is_ascii_alphabetic())
                    .count()];
                if !CONSTANT_WORDS
                    .iter()
                    .any(|it| it.as_bytes().eq_ignore_ascii_case(word))
                {
                    return false;
                }
                word.len()
            }
        };
        rest = &rest[length..];
    }
    depth == 0 && text.ends_with(')')
}

/// One statement of the file, or several inserts as one.
pub(super) struct Merged {
    pub(super) op: SqlOp,
    pub(super) first: StatementPosition,
    pub(super) last: StatementPosition,
    /// The length of the start that further inserts must have. `None` if none may follow.
    start: Option<usize>,
    bytes: usize,
}

impl Merged {
    /// `start` is the result of [`InsertStart::length_in`].
    pub(super) fn new(position: StatementPosition, op: SqlOp, start: Option<usize>) -> Self {
        Self {
            first: position,
            last: position,
            start: start.filter(|start| are_constant_rows(&op.sql[*start..])),
            bytes: size(&op),
            op,
        }
    }

    pub(super) fn statements(&self) -> usize {
        self.last.number - self.first.number + 1
    }

    /// Takes the rows of the next statement, or returns it.
    pub(super) fn append(&mut self, next: Self) -> Option<Self> {
        let Some(start) = self.start.filter(|_| next.start == self.start) else {
            return Some(next);
        };
        let bytes = self.bytes + next.bytes - start + 1;
        let has_room = self.statements() < ROWS_MAX && bytes <= MERGED_MAX_BYTES;
        if !has_room || self.op.sql[..start] != next.op.sql[..start] {
            return Some(next);
        }
        self.op.sql.extend([",", &next.op.sql[start..]]);
        self.op.args.extend(next.op.args);
        self.last = next.last;
        self.bytes = bytes;
        None
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::sql::OpKind;
    use proptest::prelude::*;

    use super::*;

    fn merge(statements: &[impl AsRef<str>]) -> Vec<String> {
        let mut start = InsertStart::default();
        let mut merged = Vec::<Merged>::new();
        for (number, sql) in statements.iter().map(AsRef::as_ref).enumerate() {
            let op = SqlOp {
                kind: OpKind::Exec,
                sql: sql.to_owned(),
                args: Vec::new(),
            };
            let position = StatementPosition { number, line: None };
            let next = Merged::new(position, op, start.length_in(sql));
            let next = match merged.last_mut() {
                Some(last) => last.append(next),
                None => Some(next),
            };
            merged.extend(next);
        }
        merged.into_iter().map(|it| it.op.sql).collect()
    }

    #[test]
    fn only_constant_rows_of_one_table_are_merged() {
        let row = "INSERT INTO t VALUES(-1.5e+3,NULL,X'00',replace('a''--)','\\n',char(10)),?)";
        assert_eq!(merge(&[row, row]), [format!("{row},{}", &row[20..])]);
        for other in [
            "INSERT INTO u VALUES(1)",
            "INSERT INTO t VALUES(last_insert_rowid())",
            "INSERT INTO t VALUES((SELECT max(a) FROM t))",
            "INSERT INTO t VALUES(?1)",
            "INSERT INTO t VALUES(1) ON CONFLICT DO NOTHING",
            "INSERT INTO t VALUES(1) -- )",
            "INSERT INTO t VALUES((1)",
            "INSERT INTO t VALUES(1),",
            "INSERT INTO t VALUESX(1)",
            "INSERT INTO t SELECT 1 UNION VALUES(1)",
        ] {
            assert_eq!(merge(&[row, other, row]), [row, other, row]);
        }
        for alone in [
            "INSERT INTO \"sqlite_sequence\" VALUES('t',1)",
            "INSERT INTO t DEFAULT VALUES",
        ] {
            assert_eq!(merge(&[alone, alone]), [alone, alone]);
        }
        assert_eq!(merge(&[row; ROWS_MAX + 1]).len(), 2);
    }

    proptest! {
        /// A merged statement may also fail, because the import then continues without merging.
        #[test]
        fn merging_stores_the_same_rows_and_hides_no_error(
            statements in prop::collection::vec(
                r"INSERT INTO t VALUES ?(\((1|2\.0|-1e2|'1'|NULL|x'00')\)|\(([(),'1 -]|char){0,4}\)?)",
                1..5,
            ),
            declared in "|TEXT|REAL|INTEGER",
        ) {
            let run = |statements: &[String]| {
                let database = rusqlite::Connection::open_in_memory().unwrap();
                database.execute(&format!("CREATE TABLE t(a {declared})"), []).unwrap();
                statements.iter().try_for_each(|sql| database.execute(sql, []).map(drop)).ok()?;
                let rows = "SELECT group_concat(rowid || quote(a)) FROM t";
                Some(database.query_row(rows, [], |row| row.get::<_, String>(0)).unwrap())
            };
            let merged = run(&merge(&statements));
            prop_assert!(merged.is_none() || merged == run(&statements));
        }
    }
}
