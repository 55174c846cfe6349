//! Splits line-by-line input into statements. Every byte is scanned once, however many lines a statement spans.

use super::split::{Scan, lines};

/// A statement of [`SqlLines`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SqlStatement {
    /// The line it begins in, from 1.
    pub line: usize,
    /// Without semicolon, and without comments before it.
    pub sql: String,
}

/// A statement over the limit. The rest of it is skipped, up to its semicolon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SqlTooLong {
    /// The line it begins in, from 1.
    pub line: usize,
}

/// Collects lines until they make up statements.
pub struct SqlLines {
    /// The text from the beginning of the open statement on.
    text: String,
    scan: Scan,
    /// The longest statement, in bytes.
    limit: usize,
    /// Whether the open statement is over the limit.
    skipping: bool,
    /// The line `text` begins in.
    line: usize,
    /// The line in which the unterminated string or comment begins.
    open_line: usize,
    /// The number of lines added so far.
    line_count: usize,
}

impl SqlLines {
    /// Takes statements of at most this many bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            text: String::new(),
            scan: Scan::default(),
            limit,
            skipping: false,
            line: 1,
            open_line: 1,
            line_count: 0,
        }
    }

    /// The number of lines added so far.
    pub fn line_count(&self) -> usize {
        self.line_count
    }

    /// Whether no statement or comment is unfinished.
    pub fn is_blank(&self) -> bool {
        self.scan.start.is_none() && !self.scan.is_open()
    }

    /// Adds a line without its line break, and returns the statements that it completes.
    pub fn push(&mut self, line: &str) -> Vec<Result<SqlStatement, SqlTooLong>> {
        let line = match self.line_count {
            0 => line.strip_prefix('\u{feff}').unwrap_or(line),
            _ => line,
        };
        self.line_count += 1;
        self.text.push_str(line);
        self.text.push('\n');
        let mut statements = Vec::new();
        let mut counted_offset = 0;
        while let Some(range) = self.scan.next(&self.text) {
            self.line += lines(
                self.text
                    .get(counted_offset..range.start)
                    .unwrap_or_default(),
            );
            counted_offset = range.start;
            let sql = self.text.get(range).unwrap_or_default().trim_end();
            if std::mem::take(&mut self.skipping) {
                continue;
            }
            statements.push(if sql.len() > self.limit {
                Err(SqlTooLong { line: self.line })
            } else {
                Ok(SqlStatement {
                    line: self.line,
                    sql: sql.to_owned(),
                })
            });
        }
        if std::mem::take(&mut self.scan.opened) {
            self.open_line = self.line_count;
        }
        let keep_from = self.scan.start.unwrap_or(self.text.len());
        self.line += lines(self.text.get(counted_offset..keep_from).unwrap_or_default());
        self.forget(keep_from);
        if self.scan.start.is_some() && self.text.len() > self.limit {
            if !std::mem::replace(&mut self.skipping, true) {
                statements.push(Err(SqlTooLong { line: self.line }));
            }
            self.line += lines(&self.text);
            self.forget(self.text.len());
        }
        statements
    }

    /// Drops the first bytes of the text, which were read.
    fn forget(&mut self, bytes: usize) {
        self.text.drain(..bytes);
        self.scan.at = self.scan.at.saturating_sub(bytes);
        if let Some(start) = &mut self.scan.start {
            *start = start.saturating_sub(bytes);
        }
    }

    /// Discards unfinished input, and returns whether there was any.
    pub fn clear(&mut self) -> bool {
        let had_unfinished_input = !self.is_blank();
        self.text.clear();
        self.scan = Scan::default();
        self.skipping = false;
        self.line = self.line_count + 1;
        had_unfinished_input
    }

    /// Call this at the end of the input. Returns a final statement that lacks only its semicolon. The error is the
    /// line in which the unterminated input begins.
    ///
    /// # Errors
    /// A string, a comment or a trigger body is unterminated.
    pub fn rest(&mut self) -> Result<Option<SqlStatement>, usize> {
        let skipping = self.skipping;
        let line = match self.scan.start {
            Some(_) => self.line,
            // A comment between statements, of which nothing is kept.
            None => self.open_line,
        };
        let may_end = self.scan.may_end();
        let sql = match self.scan.start {
            Some(_) if !skipping => Some(self.text.trim_end().to_owned()),
            _ => None,
        };
        if !self.clear() || (skipping && may_end) {
            return Ok(None);
        }
        match sql {
            Some(sql) if may_end => Ok(Some(SqlStatement { line, sql })),
            _ => Err(line),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dump::sql_statements;

    type Rest = Result<Option<SqlStatement>, usize>;

    fn pushed(text: &str) -> (Vec<(usize, String)>, Rest) {
        let mut splitter = SqlLines::new(1000);
        let mut statements = Vec::new();
        for line in text.lines() {
            statements.extend(splitter.push(line).into_iter().map(Result::unwrap));
        }
        let statements = statements.into_iter().map(|s| (s.line, s.sql)).collect();
        (statements, splitter.rest())
    }

    #[test]
    fn statements_end_with_a_semicolon() {
        let (statements, rest) = pushed("SELECT 1; SELECT\n2\n; -- three\nSELECT ';\nx");
        let expected = [(1, "SELECT 1".to_owned()), (1, "SELECT\n2".to_owned())];
        assert_eq!(statements, expected);
        assert_eq!(rest, Err(4));
        let trigger = "CREATE TRIGGER t AFTER INSERT ON a BEGIN\nUPDATE a SET b = 1;\nEND";
        assert_eq!(pushed(&format!("{trigger};")).0, [(1, trigger.to_owned())]);
        assert_eq!(
            pushed(trigger).1.unwrap().map(|s| s.sql).as_deref(),
            Some(trigger)
        );
        assert_eq!(pushed(trigger.trim_end_matches("END")).1, Err(1));
        assert_eq!(pushed("\n-- a\n/* b\n").1, Err(3));
        assert_eq!(pushed("/* a */ /*\n*/ /* b\nc\n").1, Err(2));
        assert_eq!(pushed("\n-- a\n;; /* b */").1, Ok(None));
    }

    #[test]
    fn comments_do_not_start_a_statement() {
        let mut splitter = SqlLines::new(1000);
        assert!(splitter.push("-- only; words").is_empty() && splitter.is_blank());
        assert!(splitter.push("/* a;").is_empty() && !splitter.is_blank());
        let statements = splitter.push("b */ SELECT 3;");
        assert_eq!(statements[0].as_ref().unwrap().sql, "SELECT 3");
        assert!(splitter.is_blank() && !splitter.clear());
        assert!(splitter.push("SELECT '").is_empty() && splitter.clear());
        assert_eq!(splitter.push("SELECT 1;")[0].as_ref().unwrap().line, 5);
    }

    #[test]
    fn oversized_statement_is_skipped_entirely() {
        let mut splitter = SqlLines::new(110);
        assert!(splitter.push("").is_empty());
        assert!(splitter.push("INSERT INTO t VALUES('").is_empty());
        let line = "; DROP TABLE t; ".repeat(5);
        assert!(splitter.push(&line).is_empty());
        assert_eq!(splitter.push(&line), [Err(SqlTooLong { line: 2 })]);
        for _ in 0..100 {
            assert!(splitter.push(&line).is_empty());
            assert!(splitter.text.len() <= 110, "{}", splitter.text.len());
        }
        let statements = splitter.push("'); SELECT 1;");
        assert_eq!(statements[0].as_ref().unwrap().sql, "SELECT 1");
        assert_eq!(statements[0].as_ref().unwrap().line, 105);
        // This also works within one line, and the next statement is kept.
        let statements = splitter.push(&format!("SELECT '{line}{line}'; SELECT 2"));
        assert_eq!(statements, [Err(SqlTooLong { line: 106 })]);
        assert_eq!(splitter.rest().unwrap().unwrap().sql, "SELECT 2");
        // Comments are not buffered.
        splitter.push("/*");
        for _ in 0..100 {
            assert!(splitter.push(&line).is_empty() && splitter.text.is_empty());
        }
    }

    #[test]
    fn long_statement_is_scanned_in_linear_time() {
        // This is 64 MiB of work. Rescanning for every line would be 16 GiB.
        let mut splitter = SqlLines::new(usize::MAX);
        splitter.push("SELECT '");
        let line = ";".repeat(63);
        let started_at = std::time::Instant::now();
        for _ in 0..16_384 {
            assert!(splitter.push(&line).is_empty());
        }
        assert_eq!(splitter.push("';").len(), 1);
        assert!(
            started_at.elapsed().as_secs() < 10,
            "{:?}",
            started_at.elapsed()
        );
    }

    proptest::proptest! {
        #[test]
        fn line_by_line_splitting_matches_whole_text_splitting(
            text in "([a-z;'\"`\\[\\] \n/*é-]|create |trigger |end|;){0,60}"
        ) {
            let (statements, rest) = pushed(&text);
            let spans: Vec<_> = sql_statements(&text).collect();
            let complete: Vec<_> = spans.iter().filter(|p| p.complete).collect();
            proptest::prop_assert_eq!(statements.len(), complete.len());
            for ((line, sql), statement) in statements.iter().zip(complete) {
                proptest::prop_assert_eq!((*line, sql.as_str()), (statement.line, statement.sql));
            }
            let open = spans.iter().find(|p| !p.complete).map(|p| (p.line, p.sql.trim_end()));
            match rest {
                Ok(rest) => proptest::prop_assert_eq!(
                    rest.as_ref().map(|s| (s.line, s.sql.as_str())), open),
                // An unterminated comment is an error too, but not a statement.
                Err(line) => if let Some((at, _)) = open {
                    proptest::prop_assert_eq!(line, at);
                }
            }
        }
    }
}
