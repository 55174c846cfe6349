//! Escapes the cells of CSV reports, which users open in spreadsheets.

use std::borrow::Cow;

/// Whether a spreadsheet would evaluate the text. A formula after apostrophes counts too, so that [`unescaped`] is exact.
pub(crate) fn is_formula(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    text.starts_with(['\t', '\r', '\n']) || text.trim_start().starts_with(['=', '+', '-', '@'])
}

/// The formula, if the text is one with the `'` of [`csv_cell`].
pub(crate) fn unescaped(text: &str) -> Option<&str> {
    text.strip_prefix('\'').filter(|rest| is_formula(rest))
}

/// Quotes the text as RFC 4180 requires. A formula gets a leading `'`.
pub(crate) fn csv_cell(text: &str) -> Cow<'_, str> {
    let is_formula = is_formula(text);
    // Spreadsheets also split at semicolons or tabs, depending on the locale.
    if !is_formula && !text.contains(['"', ',', ';', '\t', '\r', '\n']) {
        return Cow::Borrowed(text);
    }
    let prefix = if is_formula { "'" } else { "" };
    Cow::Owned(format!("\"{prefix}{}\"", text.replace('"', "\"\"")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_are_quoted_and_formulas_are_escaped() {
        for (text, cell) in [
            ("my-shop", "my-shop"),
            ("", ""),
            ("a,\"b\"\n", "\"a,\"\"b\"\"\n\""),
            ("a;b", "\"a;b\""),
            ("=1+1", "\"'=1+1\""),
            (" @SUM(A1)", "\"' @SUM(A1)\""),
            ("-1", "\"'-1\""),
            ("\tx", "\"'\tx\""),
        ] {
            assert_eq!(csv_cell(text), cell);
        }
    }
}
