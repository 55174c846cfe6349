//! The tokens of a statement, to recognise the few kinds that imports and migrations treat specially.

use orama_sql::{is_comment, tokens_and_comments, unquoted};

/// The tokens of a statement in lower case, with their offsets.
pub(super) fn tokens(sql: &str) -> impl Iterator<Item = (usize, String)> {
    tokens_and_comments(sql)
        .filter(|(_, token)| !is_comment(token))
        .map(|(offset, token)| (offset, token.to_ascii_lowercase()))
}

/// Up to `count` leading tokens, in lower case and without quotes.
pub(super) fn leading_words(sql: &str, count: usize) -> Vec<String> {
    tokens(sql)
        .take(count)
        .map(|(_, token)| unquoted(&token))
        .collect()
}
