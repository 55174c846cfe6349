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
    pub(super) fn statements(&self) -> usize {
        self.last.number - self.first.number + 1
    }

    fn start(&self) -> Option<&str> {
        self.start.map(|length| &self.op.sql[..length])
    }

    /// Takes the rows of an insert with the same start, or returns it if they do not fit.
    fn append(&mut self, next: Self) -> Option<Self> {
        let rows = &next.op.sql[next.start.unwrap_or(0)..];
        let bytes = self.bytes + next.bytes - next.op.sql.len() + rows.len() + 1;
        if self.statements() == ROWS_MAX || bytes > MERGED_MAX_BYTES {
            return Some(next);
        }
        self.op.sql.extend([",", rows]);
        self.op.args.extend(next.op.args);
        self.last = next.last;
        self.bytes = bytes;
        None
    }
}

/// Holds statements back until it knows whether they can be merged.
#[derive(Default)]
pub(super) struct Merger {
    start: InsertStart,
    earlier: Option<Merged>,
    /// The last insert of a series stays alone, so that `changes()` in the next statement counts only its rows.
    latest: Option<Merged>,
}

impl Merger {
    /// Returns the statements that are complete.
    pub(super) fn push(
        &mut self,
        position: StatementPosition,
        op: SqlOp,
        may_merge: bool,
    ) -> [Option<Merged>; 2] {
        let start = may_merge.then(|| self.start.length_in(&op.sql)).flatten();
        let next = Merged {
            first: position,
            last: position,
            start: start.filter(|start| are_constant_rows(&op.sql[*start..])),
            bytes: size(&op),
            op,
        };
        let continues =
            |latest: &mut Merged| next.start.is_some() && latest.start() == next.start();
        let complete = match (self.latest.take_if(continues), &mut self.earlier) {
            (Some(latest), Some(earlier)) => {
                let rest = earlier.append(latest);
                [rest.and_then(|rest| self.earlier.replace(rest)), None]
            }
            (Some(latest), None) => [self.earlier.replace(latest), None],
            (None, _) => self.take(),
        };
        self.latest = Some(next);
        complete
    }

    /// Returns the statements that it holds.
    pub(super) fn take(&mut self) -> [Option<Merged>; 2] {
        [self.earlier.take(), self.latest.take()]
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::sql::OpKind;
    use proptest::prelude::*;

    use super::*;

    fn merge(statements: &[impl AsRef<str>]) -> Vec<String> {
        let mut merger = Merger::default();
        let mut merged = Vec::new();
        for (number, sql) in statements.iter().map(AsRef::as_ref).enumerate() {
            let op = SqlOp {
                kind: OpKind::Exec,
                sql: sql.to_owned(),
                args: Vec::new(),
            };
            let position = StatementPosition { number, line: None };
            merged.extend(merger.push(position, op, true));
        }
        merged.extend(merger.take());
        merged.into_iter().flatten().map(|it| it.op.sql).collect()
    }

    #[test]
    fn only_constant_rows_of_one_table_are_merged() {
        let row = "INSERT INTO t VALUES(-1.5e+3,NULL,X'00',replace('a''--)','\\n',char(10)),?)";
        assert_eq!(merge(&[row; 3]), [&format!("{row},{}", &row[20..]), row]);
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
            assert_eq!(merge(&[row, other, other, row]), [row, other, other, row]);
        }
        for alone in [
            "INSERT INTO \"sqlite_sequence\" VALUES('t',1)",
            "INSERT INTO t DEFAULT VALUES",
        ] {
            assert_eq!(merge(&[alone; 3]), [alone; 3]);
        }
        assert_eq!(merge(&[row; ROWS_MAX + 2]).len(), 3);
    }

    proptest! {
        /// A merged statement may also fail, because the import then continues without merging.
        #[test]
        fn merging_stores_the_same_rows_and_hides_no_error(
            statements in prop::collection::vec(
                r"INSERT INTO t VALUES ?(\((1|2\.0|-1e2|'1'|NULL|x'00'|changes\(\))\)|\(([(),'1 -]|char){0,4}\)?)",
                1..8,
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
