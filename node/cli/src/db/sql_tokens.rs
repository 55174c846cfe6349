//! Splits a statement into tokens, to recognise the few kinds that imports and migrations treat specially.

/// The words, quoted texts, symbols and comments of a text, with their offsets.
pub(super) fn tokens_and_comments(sql: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut start = 0;
    std::iter::from_fn(move || {
        let rest = sql[start..].trim_ascii_start();
        let token = &rest[..token_length(rest)?];
        let offset = sql.len() - rest.len();
        start = offset + token.len();
        Some((offset, token))
    })
}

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

pub(super) fn is_comment(token: &str) -> bool {
    token.starts_with("--") || token.starts_with("/*")
}

pub(super) fn unquoted(token: &str) -> String {
    let inner = token
        .get(1..token.len().saturating_sub(1))
        .unwrap_or_default();
    match token.get(..1) {
        Some("[") => inner.to_owned(),
        Some(quote @ ("\"" | "'" | "`")) => inner.replace(&quote.repeat(2), quote),
        _ => token.to_owned(),
    }
}

fn token_length(rest: &str) -> Option<usize> {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '$') || !c.is_ascii();
    let through = |from: usize, end: &str| {
        rest[from..]
            .find(end)
            .map_or(rest.len(), |at| from + at + end.len())
    };
    let first = rest.chars().next()?;
    Some(match first {
        '-' if is_comment(rest) => through(2, "\n"),
        '/' if is_comment(rest) => through(2, "*/"),
        '[' => through(1, "]"),
        '"' | '\'' | '`' => {
            // A doubled quote continues the text.
            let mut length = 0;
            while rest[length..].starts_with(first) {
                length = through(length + 1, &rest[..1]);
            }
            length
        }
        _ if is_in_name(first) => rest.find(|c| !is_in_name(c)).unwrap_or(rest.len()),
        _ => 1,
    })
}
