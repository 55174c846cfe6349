//! Reads the comments with which migration tools divide a file, above all into an up and a down part.

use orama_sql::{is_comment, sql_statements, tokens_and_comments};

/// The words with which other tools and conventions begin a down part. Nothing else identifies those, so such a file is
/// rejected.
const OTHER_DOWN_MARKERS: [&str; 6] = [
    "create above drop below",
    "down",
    "down migration",
    "downs",
    "migrate down",
    "migration down",
];
/// The same for words that as often introduce statements in a comment.
const UNDO_HEADINGS: [&str; 3] = ["revert", "rollback", "undo"];

/// A tool that keeps both parts in one file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tool {
    Goose,
    Dbmate,
    SqlMigrate,
}

enum Marker {
    Up(Tool),
    Down(Tool),
    /// Ends a statement, also without a semicolon.
    Separator,
    /// Concerns only transactions, linting or the splitting of statements.
    Harmless,
    /// Changes the statements in a way that is not supported.
    Unsupported,
    Unknown,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum MarkerError {
    #[error("line {0}: the marker `{1}` is not supported")]
    Unsupported(usize, String),
    #[error(
        "line {0}: `{1}` seems to begin a down part; write `-- migrate:up` and `-- migrate:down`, or reword it"
    )]
    OtherDown(usize, String),
    #[error("line {0}: a marker must begin its line, outside of strings and comments")]
    Misplaced(usize),
    #[error("line {0}: the file has a second up part, or markers of two tools")]
    Repeated(usize),
    #[error("statements must follow a marker of the up part")]
    BeforeUp,
}

/// A file, divided by its markers.
#[derive(Debug, Default)]
pub(super) struct Parts {
    pub(super) tool: Option<Tool>,
    /// The text without its down part, with the same line numbers.
    pub(super) up: String,
    pub(super) has_down_statements: bool,
    /// Why `up` must not run.
    pub(super) error: Option<MarkerError>,
}

impl Parts {
    pub(super) fn of(text: &str) -> Self {
        let mut parts = Self::default();
        let mut is_down = false;
        let mut has_up = false;
        let mut hidden_marker = None;
        let mut copied = 0;
        let mut line = 1;
        let mut counted = 0;
        for (offset, token) in tokens_and_comments(text) {
            line += line_ends(&text[counted..offset]);
            counted = offset;
            let Some(marker) = marker(token) else {
                if token
                    .lines()
                    .skip(1)
                    .map(marker)
                    .any(|it| matches!(it, Some(Marker::Down(_))))
                {
                    hidden_marker.get_or_insert(line);
                }
                continue;
            };
            let begins_line = offset == 0 || text[..offset].ends_with('\n');
            let mut error = None;
            match marker {
                Marker::Up(tool) | Marker::Down(tool) => {
                    let is_up = matches!(marker, Marker::Up(_));
                    parts.add(&text[copied..offset], is_down);
                    copied = offset;
                    if !begins_line {
                        error = Some(MarkerError::Misplaced(line));
                    } else if parts.tool.is_none() && has_statements(&parts.up) {
                        error = Some(MarkerError::BeforeUp);
                    } else if parts.tool.is_some_and(|first| first != tool)
                        || is_up && has_up && tool != Tool::SqlMigrate
                    {
                        error = Some(MarkerError::Repeated(line));
                    }
                    parts.tool = Some(tool);
                    has_up |= is_up;
                    is_down = !is_up;
                }
                Marker::Separator if !is_down => {
                    parts.up.extend([&text[copied..offset], ";"]);
                    copied = offset;
                }
                Marker::Unsupported if is_down => {}
                Marker::Unsupported | Marker::Unknown => {
                    error = Some(MarkerError::Unsupported(line, token.trim().to_owned()))
                }
                Marker::Separator | Marker::Harmless => {}
            }
            parts.error = parts.error.or(error);
        }
        parts.add(&text[copied..], is_down);
        if parts.tool.is_some() {
            // The tools read line by line, and would obey it.
            parts.error = parts.error.or(hidden_marker.map(MarkerError::Misplaced));
            parts.error = parts.error.or((!has_up).then_some(MarkerError::BeforeUp));
        } else if let Some((offset, comment)) = other_down_marker(text) {
            parts.has_down_statements = true;
            parts.error = Some(MarkerError::OtherDown(
                1 + line_ends(&text[..offset]),
                comment.trim().to_owned(),
            ));
        }
        parts
    }

    fn add(&mut self, text: &str, is_down: bool) {
        if is_down {
            self.has_down_statements |= has_statements(text);
            self.up += &"\n".repeat(line_ends(text));
        } else {
            self.up += text;
        }
    }
}

/// Whether a marker begins a down part with statements. It does not copy the text.
pub(super) fn has_down_part(text: &str) -> bool {
    let contains = |start: &str| memchr::memmem::find(text.as_bytes(), start.as_bytes()).is_some();
    let begins_part = |(offset, token): (usize, &str)| {
        matches!(marker(token), Some(Marker::Down(_))) && has_statements(&text[offset..])
    };
    // A marker is a comment, and most dumps have none.
    (contains("--") || contains("/*"))
        && (other_down_marker(text).is_some() || tokens_and_comments(text).any(begins_part))
}

/// The first comment between two statements that reads like the start of a down part, with its offset.
fn other_down_marker(text: &str) -> Option<(usize, &str)> {
    let mut follows_statement = false;
    let mut found = None;
    // Whether `found` only counts if a statement follows it directly.
    let mut is_heading = false;
    for (offset, token) in tokens_and_comments(text) {
        if !is_comment(token) {
            if found.is_some() && token != ";" {
                return found;
            }
            follows_statement = token == ";";
        } else if follows_statement && (found.is_none() || is_heading) {
            let words = token
                .split(|c: char| !c.is_alphanumeric())
                .filter(|word| !word.is_empty());
            let words = Vec::from_iter(words).join(" ").to_lowercase();
            if !words.is_empty() {
                is_heading = UNDO_HEADINGS.contains(&words.as_str());
                found = (is_heading || OTHER_DOWN_MARKERS.contains(&words.as_str()))
                    .then_some((offset, token));
            }
        }
    }
    None
}

fn has_statements(text: &str) -> bool {
    sql_statements(text).next().is_some()
}

fn line_ends(text: &str) -> usize {
    text.matches('\n').count()
}

fn marker(comment: &str) -> Option<Marker> {
    let text = comment.strip_prefix("--")?;
    // goose finds its marker also behind further dashes.
    let undashed = text
        .trim_start_matches(|c: char| c == '-' || c.is_whitespace())
        .to_ascii_lowercase();
    if let Some(command) = undashed.strip_prefix("+goose") {
        return Some(match command.trim() {
            "up" => Marker::Up(Tool::Goose),
            "down" => Marker::Down(Tool::Goose),
            "statementend" => Marker::Separator,
            "statementbegin" | "no transaction" | "envsub off" => Marker::Harmless,
            "envsub on" => Marker::Unsupported,
            _ => Marker::Unknown,
        });
    }
    Some(match Vec::from_iter(text.split_whitespace())[..] {
        ["migrate:up"] | ["migrate:up", "transaction:false" | "transaction:true"] => {
            Marker::Up(Tool::Dbmate)
        }
        ["migrate:down", ..] => Marker::Down(Tool::Dbmate),
        ["+migrate", "Up"] | ["+migrate", "Up", "notransaction"] => Marker::Up(Tool::SqlMigrate),
        ["+migrate", "Down", ..] => Marker::Down(Tool::SqlMigrate),
        ["+migrate", "StatementEnd"] | [">", "statement-breakpoint"] | ["bun:split"] => {
            Marker::Separator
        }
        ["+migrate", "StatementBegin"] | ["atlas:txmode" | "atlas:nolint" | "atlas:sum", ..] => {
            Marker::Harmless
        }
        ["liquibase", "formatted", "sql", ..] => Marker::Unknown,
        [first, ..] if is_directive(&first.to_ascii_lowercase()) => Marker::Unknown,
        _ => return None,
    })
}

/// Whether a word has the form of a tool's marker. With a space after the colon, it begins an ordinary comment.
fn is_directive(word: &str) -> bool {
    word == "+migrate"
        || matches!(word.split_once(':'), Some(("migrate" | "atlas" | "bun", name)) if !name.is_empty())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn statements(parts: &Parts) -> Vec<(usize, &str)> {
        sql_statements(&parts.up)
            .map(|it| (it.line, it.sql))
            .collect()
    }

    #[test]
    fn only_the_up_part_stays_with_its_line_numbers() {
        for (text, line) in [
            ("-- +goose Up\nA;\n-- +goose Down\nB;", 2),
            (
                "-- why\r\n--+goose NO TRANSACTION\r\n-- +goose up\r\nA;\r\n-- +goose DOWN\r\nB;\r\n",
                4,
            ),
            (
                "-- +goose Up\n-- +goose StatementBegin\nA\n-- +goose StatementEnd\n-- +goose Down\n-- +goose ENVSUB ON\nB;",
                3,
            ),
            (
                "-- migrate:up transaction:false\nA;\n-- migrate:down\nB;",
                2,
            ),
            ("-- +migrate Down\nB;\n-- +migrate Up notransaction\nA;", 4),
        ] {
            let parts = Parts::of(text);
            assert_eq!(statements(&parts), [(line, "A")], "{text}");
            assert!(parts.has_down_statements && has_down_part(text), "{text}");
            assert_eq!(parts.error, None, "{text}");
        }
    }

    #[test]
    fn a_marker_that_cannot_be_obeyed_is_an_error() {
        for (text, words) in [
            (
                "-- +goose Up\n-- +goose ENVSUB ON\nA;",
                "line 2: the marker `-- +goose ENVSUB ON`",
            ),
            ("-- +goose Up\nA;\n-- +goose Dwon\nB;", "line 3: the marker"),
            (
                "-- +migrate Up\nA;\n-- +migrate down\nB;",
                "line 3: the marker",
            ),
            (
                "-- migrate:up\nA;\n-- migrate:Down\nB;",
                "line 3: the marker",
            ),
            ("-- atlas:checkpoint\n\nA;", "line 1: the marker"),
            (
                "-- migrate:up\nA;\n  -- migrate:down\nB;",
                "must begin its line",
            ),
            ("-- +goose Up\nA; -- +goose Down\nB;", "must begin its line"),
            (
                "-- +goose Up\nA '\n-- +goose Down\n';",
                "outside of strings",
            ),
            ("A;\n-- +goose Up\nB;", "must follow"),
            ("-- +goose Down\nB;", "must follow"),
            (
                "-- migrate:up\nA;\n-- migrate:down\n-- migrate:up\nB;",
                "second up part",
            ),
            ("-- +goose Up\nA;\n-- migrate:down\nB;", "two tools"),
            (
                "-- Up\nA;\n-- Down\nB;",
                "line 3: `-- Down` seems to begin a down part",
            ),
            ("A;\n  -- ==== DOWN ====\n-- why\nB;", "seems to begin"),
            ("A;\n/* Down */ B;", "seems to begin"),
            ("A;\n-- migrate: down\nB;", "seems to begin"),
            ("A;\n-- Rollback:\n-- ------\nB;", "seems to begin"),
            (
                "A;\n---- create above / drop below ----\nB;",
                "seems to begin a down part",
            ),
        ] {
            let error = Parts::of(text).error.map(|it| it.to_string());
            assert!(
                error.as_ref().is_some_and(|it| it.contains(words)),
                "{text}: {error:?}"
            );
        }
    }

    #[test]
    fn ordinary_comments_and_strings_are_no_markers() {
        for text in [
            "-- migrate: the prices\n-- down with the index\nA;\n-- Down\n-- B;",
            "INSERT INTO docs VALUES('\n-- +goose Down\n');",
            "-- Down: see the wiki\n-- Rollback\nA;\n-- Rollback:\n-- DROP TABLE a;\nB;",
            "CREATE TABLE votes(\nno, -- down\nyes);",
        ] {
            let parts = Parts::of(text);
            assert_eq!((parts.up.as_str(), parts.error), (text, None));
            assert!(!has_down_part(text));
        }
    }

    #[test]
    fn dbmates_marker_can_be_commented_out() {
        let parts = Parts::of("-- migrate:up\nA;\n-- -- migrate:down\nB;");
        assert_eq!(statements(&parts), [(2, "A"), (4, "B")]);
    }

    proptest! {
        #[test]
        fn nothing_after_a_down_marker_runs(
            up in "(A;|\n| |'é;'|/\\*;\\*/|-- a\n){0,8}",
            down in "(B;|\n|'|/\\*|--|é|-- \\+goose StatementEnd\n){0,8}",
        ) {
            let alone = format!("-- +goose Up\n{up};\n");
            let parts = Parts::of(&format!("{alone}-- +goose Down\n{down}"));
            let expected = Vec::from_iter(sql_statements(&alone).map(|it| (it.line, it.sql)));
            prop_assert_eq!(statements(&parts), expected);
        }
    }
}
