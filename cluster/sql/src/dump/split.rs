//! Splits SQL text into statements without parsing them.

use std::ops::Range;

use crate::tokens::in_name;

/// One statement of a longer text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SqlSpan<'a> {
    /// The line it begins in, from 1.
    pub line: usize,
    /// The statement without its semicolon and leading comments.
    pub sql: &'a str,
    /// Whether a semicolon ended it. Only the last statement can be incomplete. A shell then reads on, while a file may
    /// simply end.
    pub complete: bool,
}

impl SqlSpan<'_> {
    /// Whether it is boilerplate of `sqlite3 FILE .dump`: transaction control, `PRAGMA foreign_keys` or
    /// `writable_schema`, or statistics, which a database gets only from its own ANALYZE.
    pub fn is_dump_frame(&self) -> bool {
        let mut words = words(self.sql);
        let mut word = || words.next().unwrap_or_default().to_ascii_lowercase();
        match word().as_str() {
            "begin" | "commit" | "end" => true,
            "pragma" => matches!(word().as_str(), "foreign_keys" | "writable_schema"),
            "analyze" => matches!(word().as_str(), "sqlite_schema" | "sqlite_master"),
            "insert" => word() == "into" && word().starts_with("sqlite_stat"),
            _ => false,
        }
    }

    /// Up to `count` leading words, as written.
    pub fn words(&self, count: usize) -> impl Iterator<Item = &str> {
        words(self.sql).take(count)
    }
}

/// Whether a statement is `PRAGMA foreign_keys = OFF`, however it is written. As the first op, it disables foreign keys
/// for the transaction.
pub fn turns_foreign_keys_off(sql: &str) -> bool {
    KeyPragma::parse(sql) == Some(KeyPragma::Enforce(false))
}

/// A PRAGMA that controls when foreign keys are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyPragma {
    /// `foreign_keys`
    Enforce(bool),
    /// `defer_foreign_keys`
    Defer(bool),
}

impl KeyPragma {
    /// Parses a statement. `None` unless it is exactly such a PRAGMA with a value.
    pub fn parse(sql: &str) -> Option<Self> {
        let mut texts = Tokens::new(sql)
            .filter(|(token, _)| !matches!(token, Token::Space | Token::Semicolon))
            .map(|(_, text)| text.to_ascii_lowercase());
        let mut next = || texts.next().unwrap_or_default();
        if next() != "pragma" {
            return None;
        }
        let kind: fn(bool) -> Self = match next().as_str() {
            "foreign_keys" => Self::Enforce,
            "defer_foreign_keys" => Self::Defer,
            _ => return None,
        };
        let closing_token = match next().as_str() {
            "=" => "",
            "(" => ")",
            _ => return None,
        };
        let on = match next().as_str() {
            "on" | "1" | "true" | "yes" => true,
            "off" | "0" | "false" | "no" => false,
            _ => return None,
        };
        (next() == closing_token && next().is_empty()).then(|| kind(on))
    }
}

/// The name and value of a PRAGMA, as written. `None` for other statements.
pub(crate) fn pragma_of(sql: &str) -> Option<(&str, Option<&str>)> {
    let mut texts = Tokens::new(sql)
        .filter(|(token, _)| *token != Token::Space)
        .map(|(_, text)| text);
    let mut next = || texts.next().unwrap_or_default();
    if !next().eq_ignore_ascii_case("pragma") {
        return None;
    }
    let mut name = next();
    let mut following = next();
    if following == "." {
        name = next();
        following = next();
    }
    Some((name, matches!(following, "=" | "(").then(next)))
}

/// Like [`sql_statements`], but skips the boilerplate of `sqlite3 FILE .dump`, because an import has its own
/// transactions.
pub fn split_sql(text: &str) -> impl Iterator<Item = SqlSpan<'_>> {
    sql_statements(text).filter(|span| !span.is_dump_frame())
}

/// Splits a text into its non-empty statements. It handles strings, quoted names, comments and trigger bodies. It never
/// fails: invalid SQL is returned for SQLite to reject.
pub fn sql_statements(text: &str) -> impl Iterator<Item = SqlSpan<'_>> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut scan = Scan::default();
    // The offset up to which lines were counted, and the line at that offset.
    let mut counted_offset = 0;
    let mut line = 1;
    std::iter::from_fn(move || {
        let terminated = scan.next(text);
        let complete = terminated.is_some();
        let range = match terminated {
            Some(range) => range,
            None => scan.start.take()?..text.len(),
        };
        line += lines(text.get(counted_offset..range.start)?);
        counted_offset = range.start;
        Some(SqlSpan {
            line,
            sql: text.get(range)?.trim_end(),
            complete,
        })
    })
}

/// The first word of a statement. Like SQLite, this skips a byte-order mark and vertical tabs. [`Tokens`] does not, and
/// must not change, because replicas interpret PRAGMAs with it.
pub fn first_word(sql: &str) -> &str {
    let sql = sql.trim_start_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r', '\u{feff}']);
    words(sql).next().unwrap_or_default()
}

/// Whether a statement builds an index over existing rows.
pub fn builds_index(sql: &str) -> bool {
    let is =
        |word: Option<&str>, keyword: &str| word.is_some_and(|w| w.eq_ignore_ascii_case(keyword));
    let mut words = words(sql);
    let first = words.next();
    let mut second = words.next();
    if is(second, "unique") {
        second = words.next();
    }
    is(first, "reindex") || (is(first, "create") && is(second, "index"))
}

/// The leading words of a statement.
pub(super) fn words(sql: &str) -> impl Iterator<Item = &str> {
    Tokens::new(sql)
        .filter(|(token, _)| *token != Token::Space)
        .map_while(|(token, word)| (token == Token::Word).then_some(word))
}

/// A statement with a `?` for every value that is written into it, and without comments.
pub(crate) fn without_literals(sql: &str) -> String {
    let mut out = String::with_capacity(sql.len());
    let mut last = "";
    for (token, text) in Tokens::new(sql) {
        let is_string = text.starts_with('\'');
        let is_number = token == Token::Word && text.starts_with(|c: char| c.is_ascii_digit());
        if token == Token::Space {
            if !out.ends_with(' ') {
                out.push(' ');
            }
        } else if is_string || is_number {
            // The parts of 1.5, 'it''s' and x'00' are one value.
            if out.ends_with("?.") || (is_string && last.eq_ignore_ascii_case("x")) {
                out.pop();
            }
            if !out.ends_with('?') {
                out.push('?');
            }
        } else {
            out.push_str(text);
        }
        last = text;
    }
    out
}

/// Replaces text in double quotes with `?`, except where only a name can stand. Elsewhere SQLite takes it for a string
/// unless a column has that name.
pub(crate) fn without_quoted_strings(sql: &str) -> String {
    const BEFORE_NAMES: &str =
        ". add as column exists from index into join references set table to trigger update view";
    if !sql.contains('"') {
        return sql.to_owned();
    }
    let mut out = String::with_capacity(sql.len());
    let mut tokens = Tokens::new(sql);
    let mut last = "";
    let mut is_name = false;
    while let Some((token, text)) = tokens.next() {
        if text.starts_with('"') {
            let after = sql.get(tokens.at..).unwrap_or_default();
            if is_name || after.starts_with(['.', '(']) {
                out.push_str(text);
            } else if !out.ends_with('?') {
                out.push('?');
            }
            // A doubled quote continues the same name.
            is_name &= after.starts_with('"');
            continue;
        }
        out.push_str(text);
        if token != Token::Space {
            let mut words = BEFORE_NAMES.split(' ');
            // `IS DISTINCT FROM` compares with a value.
            is_name = words.any(|word| word.eq_ignore_ascii_case(text))
                && !last.eq_ignore_ascii_case("distinct");
            last = text;
        }
    }
    out
}

/// Whether a keyword is in a statement, outside of strings, quoted names and comments.
pub(crate) fn has_word(sql: &str, word: &str) -> bool {
    Tokens::new(sql).any(|(token, text)| token == Token::Word && text.eq_ignore_ascii_case(word))
}

/// The text that closes a trailing comment, so that a semicolon can be appended.
pub(crate) fn end_of_comment(sql: &str) -> &'static str {
    match Tokens::new(sql).last() {
        Some((Token::Space, text)) if text.starts_with("--") && !text.ends_with('\n') => "\n",
        Some((Token::Space, text))
            if text.starts_with("/*") && (text.len() < 4 || !text.ends_with("*/")) =>
        {
            "*/"
        }
        _ => "",
    }
}

/// The state of a scan, which can resume when more text arrives.
#[derive(Default)]
pub(super) struct Scan {
    /// How many bytes were read.
    pub(super) at: usize,
    /// The beginning of the open statement.
    pub(super) start: Option<usize>,
    shape: Shape,
    /// The characters that end the open string or comment.
    open: Option<&'static str>,
    /// Whether that string or comment began in the latest input.
    pub(super) opened: bool,
}

impl Scan {
    /// The next statement, without its semicolon; none when the text ends before one.
    pub(super) fn next(&mut self, text: &str) -> Option<Range<usize>> {
        let mut tokens = Tokens {
            text,
            at: self.at,
            open: self.open.take(),
        };
        let mut found = None;
        loop {
            let before = tokens.at;
            let was_open = tokens.open.is_some();
            let token = tokens.next();
            self.opened |= !was_open && tokens.open.is_some();
            match token {
                None => break,
                Some((Token::Space, _)) => {}
                Some((Token::Semicolon, _)) => match self.start {
                    None => {}
                    Some(_) if !self.shape.ends_here() => self.shape.semicolon(),
                    Some(start) => {
                        found = Some(start..before);
                        self.start = None;
                        self.shape = Shape::default();
                        break;
                    }
                },
                Some((kind, word)) => {
                    self.start.get_or_insert(before);
                    self.shape.word(if kind == Token::Word { word } else { "" });
                }
            }
        }
        self.at = tokens.at;
        self.open = tokens.open;
        found
    }

    /// Whether a string or comment has no end yet.
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some_and(|end| end != LINE_END)
    }

    /// Whether the open statement may end where the text ends.
    pub(super) fn may_end(&self) -> bool {
        !self.is_open() && self.shape.ends_here()
    }
}

pub(super) fn lines(text: &str) -> usize {
    memchr::memchr_iter(b'\n', text.as_bytes()).count()
}

/// What kind of statement it is so far: the body of a trigger has semicolons inside.
#[derive(Default)]
enum Shape {
    /// Only the words EXPLAIN, QUERY and PLAN so far.
    #[default]
    Start,
    /// After CREATE, perhaps with TEMP or TEMPORARY.
    Create,
    Plain,
    /// In the body of CREATE TRIGGER.
    Trigger,
    /// In that body, right after a semicolon.
    AfterSemicolon,
    /// In that body, after a semicolon and END.
    AfterEnd,
}

impl Shape {
    fn word(&mut self, word: &str) {
        let is = |other: &str| word.eq_ignore_ascii_case(other);
        *self = match self {
            Self::Start if is("explain") || is("query") || is("plan") => return,
            Self::Start if is("create") => Self::Create,
            Self::Create if is("temp") || is("temporary") => return,
            Self::Create if is("trigger") => Self::Trigger,
            Self::AfterSemicolon if is("end") => Self::AfterEnd,
            Self::Trigger | Self::AfterSemicolon | Self::AfterEnd => Self::Trigger,
            Self::Start | Self::Create | Self::Plain => Self::Plain,
        };
    }

    /// Whether a semicolon here ends the statement.
    fn ends_here(&self) -> bool {
        !matches!(self, Self::Trigger | Self::AfterSemicolon)
    }

    fn semicolon(&mut self) {
        *self = Self::AfterSemicolon;
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token {
    /// White space or a comment; also the rest of a string that began earlier.
    Space,
    Semicolon,
    /// A keyword or a name.
    Word,
    /// Anything else: a string, a quoted name, an operator.
    Other,
}

/// Ends a comment that begins with `--`.
const LINE_END: &str = "\n";

pub(super) struct Tokens<'a> {
    text: &'a str,
    pub(super) at: usize,
    /// The end of the string or comment that is still open at `at`.
    open: Option<&'static str>,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self {
            text,
            at: 0,
            open: None,
        }
    }

    /// The length through the next `end` at or after `from`. Without an `end`, the token takes the rest and stays open.
    /// A doubled quote yields two adjacent strings, which splits the same way.
    fn until(&mut self, text: &str, from: usize, end: &'static str) -> usize {
        let find = |rest: &str| match end.as_bytes() {
            [byte] => memchr::memchr(*byte, rest.as_bytes()),
            _ => rest.find(end),
        };
        match text.get(from..).and_then(find) {
            Some(at) => from + at + end.len(),
            None => {
                self.open = Some(end);
                text.len()
            }
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = (Token, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        let rest = self.text.get(self.at..)?;
        let bytes = rest.as_bytes();
        let first = *bytes.first()?;
        let (token, len) = match (self.open.take(), first, bytes.get(1)) {
            (Some(end), _, _) => (Token::Space, self.until(rest, 0, end)),
            (_, b';', _) => (Token::Semicolon, 1),
            (_, b' ' | b'\t' | b'\n' | b'\r' | 0x0c, _) => (Token::Space, 1),
            (_, b'-', Some(b'-')) => (Token::Space, self.until(rest, 2, LINE_END)),
            (_, b'/', Some(b'*')) => (Token::Space, self.until(rest, 2, "*/")),
            (_, b'\'', _) => (Token::Other, self.until(rest, 1, "'")),
            (_, b'"', _) => (Token::Other, self.until(rest, 1, "\"")),
            (_, b'`', _) => (Token::Other, self.until(rest, 1, "`")),
            (_, b'[', _) => (Token::Other, self.until(rest, 1, "]")),
            _ if in_name(first) => {
                let len = bytes.iter().position(|b| !in_name(*b));
                (Token::Word, len.unwrap_or(bytes.len()))
            }
            _ => (Token::Other, 1),
        };
        self.at += len;
        Some((token, rest.get(..len)?))
    }
}

#[cfg(test)]
mod tests;
