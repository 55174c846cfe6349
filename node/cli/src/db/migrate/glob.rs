//! Matches paths against a `migrations_pattern`, which Wrangler reads with npm's minimatch.

use globset::{GlobBuilder, GlobMatcher};

use crate::error::{CliError, Result};

/// Syntax of minimatch that globset would take literally: groups, named classes and ranges in braces.
const UNSUPPORTED: [&str; 7] = ["!(", "@(", "?(", "+(", "*(", "[:", ".."];

pub(super) struct Pattern(GlobMatcher);

impl Pattern {
    pub(super) fn new(pattern: &str) -> Result<Self> {
        let invalid = |problem: String| {
            CliError::Failed(format!("migrations_pattern {pattern:?}: {problem}"))
        };
        if let Some(syntax) = UNSUPPORTED.iter().find(|syntax| pattern.contains(**syntax)) {
            return Err(invalid(format!(
                "`{syntax}` is not supported; use *, **, ?, a class such as [0-9], or choices such as {{a,b}}"
            )));
        }
        if is_hidden(pattern) {
            return Err(invalid(
                "names that begin with a dot are never migrations".into(),
            ));
        }
        let glob = GlobBuilder::new(pattern)
            .literal_separator(true)
            .empty_alternates(true)
            .build()
            .map_err(|error| invalid(error.kind().to_string()))?;
        Ok(Self(glob.compile_matcher()))
    }

    /// Whether a relative path matches.
    pub(super) fn matches(&self, path: &str) -> bool {
        !is_hidden(path) && self.0.is_match(path)
    }
}

fn is_hidden(path: &str) -> bool {
    path.split('/').any(|name| name.starts_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_minimatch() {
        for (text, matching, others) in [
            ("*.sql", "1.sql é.sql", "1.SQL .1.sql a/1.sql"),
            ("[0-9]*.sql", "0_a.sql 9.sql", "reset_dev.sql"),
            ("[!rs]?.sql", "ab.sql", "rb.sql a.sql"),
            ("*/migration.sql", "a/migration.sql", "a/b/migration.sql"),
            ("**/*.sql", "1.sql a/b/1.sql", ".a/1.sql a/1.txt"),
            ("a/**", "a/1 a/b/1", "a b/1 a/.1"),
            ("{a,b/{c,d}}{,.up}.sql", "a.sql b/d.up.sql", "b.sql"),
        ] {
            let pattern = Pattern::new(text).unwrap();
            for path in matching.split(' ') {
                assert!(pattern.matches(path), "{text} {path}");
            }
            for path in others.split(' ') {
                assert!(!pattern.matches(path), "{text} {path}");
            }
        }
    }

    #[test]
    fn other_syntax_is_rejected() {
        for text in [
            "!(reset*).sql",
            "+([0-9]).sql",
            "{1..3}.sql",
            "[[:digit:]]*",
            ".a/*.sql",
            "[0-9.sql",
        ] {
            assert!(Pattern::new(text).is_err(), "{text}");
        }
    }
}
