//! Reads dotenv files.

use std::collections::BTreeMap;
use std::path::PathBuf;

use encoding_rs::Encoding;
use orama_proto::SecretName;
use orama_proto::limits::{MIB, SECRET_VALUE_MAX_BYTES};
use zeroize::Zeroizing;

use crate::error::{CliError, Result};
use crate::prompt::file_bytes;
use crate::text::{DecodeError, into_text};

pub(super) const DEV_VARS: &str = ".dev.vars";
const FILE_MAX_BYTES: usize = MIB;

/// Whose rules a file follows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// Those of npm's dotenv, as in `wrangler dev`.
    Wrangler,
    /// Any tool may have read it, so a value must mean the same to all of them.
    Unknown,
}

/// Why a line is rejected. No error quotes it, because it may hold a secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Problem {
    #[error(
        "expected NAME=VALUE, with a valid name, closed quotes and at most {SECRET_VALUE_MAX_BYTES} bytes"
    )]
    Syntax,
    #[error(
        "tools disagree about the {0} in this value; write the value itself in single quotes, or use `orama secrets set`"
    )]
    Ambiguous(&'static str),
}

/// The secrets of the files, of which later ones take precedence.
pub(super) fn read(
    files: &[PathBuf],
    encoding: &'static Encoding,
    describe: fn(&DecodeError) -> String,
    dialect: Dialect,
) -> Result<BTreeMap<String, Zeroizing<String>>> {
    let mut secrets = BTreeMap::new();
    for file in files {
        let text = into_text(file_bytes(file, FILE_MAX_BYTES)?, encoding)
            .map(Zeroizing::new)
            .map_err(|error| CliError::in_file(file, describe(&error)))?;
        let is_wranglers = file
            .file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(DEV_VARS));
        let parsed = parse(&text, dialect, is_wranglers).map_err(|(line, problem)| {
            let file = file.display();
            CliError::Failed(format!("{file}:{line}: {problem}; nothing was imported"))
        })?;
        secrets.extend(
            parsed
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value)),
        );
    }
    Ok(secrets)
}

/// Parses the dialect of npm's dotenv, which Wrangler uses. Rust's dotenv crates would expand a `$` in a secret. An
/// error has its line.
fn parse(
    text: &str,
    dialect: Dialect,
    is_wranglers: bool,
) -> Result<BTreeMap<&str, Zeroizing<String>>, (usize, Problem)> {
    let mut secrets = BTreeMap::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        if !rest.starts_with('#') {
            let line = || text[..text.len() - rest.len()].split('\n').count();
            let (name, value, after) = assignment(rest).ok_or_else(|| (line(), Problem::Syntax))?;
            let assigned = &rest[..rest.len() - after.len()];
            let is_cut = after.starts_with('#') && !assigned.ends_with([' ', '\t']);
            // A cut is a mistake even in a file of Wrangler.
            let ambiguous = is_cut
                .then_some("#")
                .or(ambiguity(assigned).filter(|_| !is_wranglers));
            if let Some(what) = ambiguous.filter(|_| dialect == Dialect::Unknown) {
                return Err((line(), Problem::Ambiguous(what)));
            }
            secrets.insert(name, value);
            rest = after;
        }
        rest = rest
            .trim_start_matches(|c| c != '\n' && c != '\r')
            .trim_start();
    }
    Ok(secrets)
}

/// What godotenv, python-dotenv, Compose or a shell would read differently in an assignment without its closing quote.
fn ambiguity(assigned: &str) -> Option<&'static str> {
    let written = assigned.split_once(['=', ':'])?.1.trim();
    let has_escape = match written.chars().next()? {
        '`' => return Some("backticks"),
        '\'' if written.contains("\\'") || written.contains("\\\\") => return Some("backslash"),
        '\'' => return (written.matches('\'').count() > 2).then_some("quote"),
        '"' => written
            .split('\\')
            .skip(1)
            .any(|after| !after.starts_with(['n', 'r'])),
        _ => written.contains("\\ "),
    };
    let has_variable = written
        .split('$')
        .skip(1)
        .any(|after| !after.starts_with(' '));
    has_variable
        .then_some("$")
        .or(has_escape.then_some("backslash"))
}

/// The name and value at the start of the text, and the text after them.
fn assignment(text: &str) -> Option<(&str, Zeroizing<String>, &str)> {
    fn before_comment(text: &str) -> &str {
        text.split(['#', '\r', '\n'])
            .next()
            .unwrap_or_default()
            .trim()
    }
    let (name, text) = text.trim_start_matches("export ").split_once(['=', ':'])?;
    let name = name.trim();
    let text = text.trim_start_matches([' ', '\t']);
    let (value, rest) = match text.split_at_checked(1) {
        Some((quote @ ("\"" | "'" | "`"), text)) => {
            let mut ends = text.match_indices(quote).map(|(at, _)| at);
            let end = ends.find(|at| before_comment(&text[at + 1..]).is_empty())?;
            let value = &text[..end];
            // A quote that is not closed must not swallow the assignments after it.
            if value.contains('\n') && value.replace(&format!("\\{quote}"), "").contains(quote) {
                return None;
            }
            (value, &text[end..])
        }
        _ => (
            before_comment(text),
            text.trim_start_matches(|c| !matches!(c, '#' | '\r' | '\n')),
        ),
    };
    let mut value = Zeroizing::new(value.replace("\r\n", "\n"));
    if text.starts_with('"') {
        value = Zeroizing::new(value.replace("\\n", "\n").replace("\\r", "\r"));
    }
    let is_valid = SecretName::parse(name).is_ok() && value.len() <= SECRET_VALUE_MAX_BYTES;
    is_valid.then_some((name, value, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(text: &str) -> Result<BTreeMap<&str, Zeroizing<String>>, usize> {
        super::parse(text, Dialect::Wrangler, true).map_err(|(line, _)| line)
    }

    #[test]
    fn a_value_that_tools_read_differently_is_rejected() {
        let problem = |line: &str, is_wranglers| {
            super::parse(&format!("Z=1\n{line}"), Dialect::Unknown, is_wranglers).err()
        };
        for (line, what) in [
            ("A=pa#ss", "#"),
            ("A=#fff", "#"),
            (r#"A="pa\$\$word""#, "$"),
            ("A=${OTHER}/x", "$"),
            ("A=$2a$10$hash", "$"),
            (r#"A="a\"b""#, "backslash"),
            (r#"A="C:\\new""#, "backslash"),
            ("A=`a`", "backticks"),
            (r#"A='it'"'"'s'"#, "quote"),
            (r"A='a\\b'", "backslash"),
            (r"A=a\ b", "backslash"),
        ] {
            assert_eq!(
                problem(line, false),
                Some((2, Problem::Ambiguous(what))),
                "{line}"
            );
            assert_eq!(problem(line, true).is_some(), what == "#", "{line}");
        }
        for line in [
            "A=x # $why",
            "A='a#$b'#c",
            "A= # none",
            r#"A="a\nb""#,
            r"A=C:\x",
            "#A=$B",
        ] {
            assert_eq!(problem(line, false), None, "{line}");
        }
    }

    #[test]
    fn values_follow_the_rules_of_dotenv() {
        for (text, value) in [
            ("# A=0\nexport A = two words # why", "two words"),
            ("A=$HOME=x:y", "$HOME=x:y"),
            ("A=1\rA=é", "é"),
            ("A=\nB=1", ""),
            (r##"A="#a\nb" # "c""##, "#a\nb"),
            (r"A='a\nb'", r"a\nb"),
            (r#"A="{"a":1}""#, r#"{"a":1}"#),
            ("A=`a\r\nB=b`\r\n", "a\nB=b"),
        ] {
            assert_eq!(*parse(text).unwrap()["A"], value, "{text}");
        }
        let long = format!("B={}", "x".repeat(SECRET_VALUE_MAX_BYTES + 1));
        for line in ["word", "a b=1", "B=\"open", "B='open", long.as_str()] {
            assert_eq!(parse(&format!("A=1\n{line}\nC=\"3\"")).err(), Some(2));
        }
    }

    proptest! {
        #[test]
        fn quoted_values_are_read_back(
            secrets in prop::collection::btree_map("[A-Z_]{1,5}", "[a-cé\"#$= \n]{0,12}", 0..6),
            noise in "[Aé=:'\"#\\\\ \r\n]{0,20}",
        ) {
            let text = String::from_iter(secrets.iter().map(|(name, value)| format!("{name}='{value}' # x\n")));
            let parsed = parse(&text).unwrap().into_iter().map(|(name, value)| (name.to_owned(), value.to_string()));
            prop_assert_eq!(parsed.collect::<BTreeMap<_, _>>(), secrets);
            prop_assert!(parse(&noise).err().is_none_or(|line| line <= noise.split('\n').count()));
        }
    }
}
