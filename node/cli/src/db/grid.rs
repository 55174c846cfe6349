//! Converts SQL results to tables, with numbers aligned right and `NULL` for missing values. Each value is put on one
//! line and limited in length, so that one long value does not widen every row.

use std::io::IsTerminal;

use serde_json::value::RawValue;
use unicode_width::UnicodeWidthChar;

use super::response::{Items, Text};
use crate::output::is_misleading;
use crate::table::{ELLIPSIS, Table};

/// Longest value that is shown, also without a terminal.
pub(super) const CELL_MAX: usize = 1_000;
const NULL: &str = "NULL";

/// Builds the table of a result set.
pub(super) fn table(result: &Items<'_>) -> Table {
    let columns = result.columns();
    let mut is_numeric = vec![!result.items.is_empty(); columns.len()];
    let mut rows = Vec::new();
    for row in &result.items {
        let mut cells = Vec::new();
        for (index, name) in columns.iter().enumerate() {
            let (text, is_number) = row.value(index, name).map(cell).unwrap_or_default();
            is_numeric[index] &= is_number;
            cells.push(text);
        }
        rows.push(cells);
    }
    let head = columns.iter().map(|name| single_line(name)).collect();
    Table::underlined(head, rows, is_numeric)
}

/// The text of a value, and whether it fits into a column of numbers.
fn cell(value: &RawValue) -> (String, bool) {
    let json = value.get();
    match json.as_bytes().first() {
        Some(b'n') => (NULL.into(), true),
        Some(b'"') => match serde_json::from_str::<Text<'_>>(json) {
            // Quote a string that could be mistaken for NULL.
            Ok(Text(text)) if text.trim_matches('\'') == NULL => {
                (format!("'{}'", text.replace('\'', "''")), false)
            }
            Ok(Text(text)) => (single_line(&text), false),
            Err(_) => (single_line(json), false),
        },
        _ => (single_line(json), true),
    }
}

/// Puts a text on one line, removes control characters, and shortens it.
fn single_line(text: &str) -> String {
    let mut line = String::new();
    let mut width = 0;
    for c in text.chars() {
        // Combining marks have no width, but must count towards the limit.
        width += c.width().unwrap_or(0).max(1);
        if width > CELL_MAX {
            line.push(ELLIPSIS);
            break;
        }
        if is_misleading(c) {
            line.extend(c.escape_default());
        } else {
            line.push(c);
        }
    }
    line
}

/// The width of the terminal; `None` when stdout is not one.
pub(super) fn terminal_width() -> Option<usize> {
    let stdout = std::io::stdout();
    if !stdout.is_terminal() {
        return None;
    }
    rustix::termios::tcgetwinsize(&stdout)
        .ok()
        .map(|size| usize::from(size.ws_col))
        .filter(|columns| *columns > 0)
}

#[cfg(test)]
mod tests {
    use unicode_width::UnicodeWidthStr;

    use super::*;

    fn lines(json: &str, width: Option<usize>) -> Vec<String> {
        let items: Items<'_> = serde_json::from_str(json).unwrap();
        table(&items).lines(width).collect()
    }

    #[test]
    fn columns_keep_their_order_and_numbers_align_right() {
        let json = r#"{"items":[{"z":1,"a":"x\ny","n":null},{"z":9223372036854775807,"a":null,"n":1.0}],
            "columns":["z","a","n"]}"#;
        assert_eq!(
            lines(json, None),
            [
                "                  z  a        n",
                "-------------------  ----  ----",
                "                  1  x\\ny  NULL",
                "9223372036854775807  NULL   1.0",
            ]
        );
        // Without a column list, the first row supplies the columns.
        assert_eq!(
            lines(r#"{"items":[{"b":"1","a":2}]}"#, None),
            ["b  a", "-  -", "1  2"]
        );
        assert_eq!(lines(r#"{"items":[]}"#, None), [""; 0]);
        assert_eq!(
            lines(r#"{"items":[],"columns":["a","b"]}"#, None),
            ["a  b", "-  -"]
        );
    }

    #[test]
    fn long_values_are_cut_to_the_terminal() {
        let json = format!(
            r#"{{"items":[{{"id":1,"t":"{}","u":"{}"}}]}}"#,
            "日本".repeat(40),
            "x".repeat(12)
        );
        let rendered = lines(&json, Some(40));
        for line in &rendered {
            assert!(line.width() <= 40, "{line}");
        }
        // Only the long column is truncated.
        assert!(rendered[2].ends_with(&"x".repeat(12)), "{rendered:?}");
        assert!(rendered[2].contains('…'), "{rendered:?}");
        assert!(!lines(&json, None)[2].contains('…'));
        // Columns keep a minimum width, even if the table then overflows.
        let many: Vec<String> = (0..20)
            .map(|n| format!("\"c{n}\":\"{}\"", "y".repeat(30)))
            .collect();
        let rendered = lines(
            &format!(r#"{{"items":[{{{}}}]}}"#, many.join(",")),
            Some(40),
        );
        assert!(
            rendered[2].starts_with("yyyyyyy…  yyyyyyy…"),
            "{}",
            rendered[2]
        );
    }

    #[test]
    fn control_characters_are_escaped() {
        let rendered = lines(r#"{"items":[{"a\u202eb":"\u001b[2J"}]}"#, None);
        assert_eq!(rendered[0], "a\\u{202e}b");
        assert_eq!(rendered[2], "\\u{1b}[2J");
        // A newline in a value does not start a new line.
        let rendered = lines(r#"{"items":[{"a":"x\n1  root\t\u2028y"}]}"#, None);
        assert_eq!(rendered.len(), 3);
        assert_eq!(rendered[2], "x\\n1  root\\t\\u{2028}y");
    }

    #[test]
    fn null_differs_from_the_string_null() {
        let json = r#"{"items":[{"a":null},{"a":"NULL"},{"a":"'NULL'"},{"a":"null"},{"a":""}]}"#;
        assert_eq!(
            lines(json, None)[2..],
            ["NULL", "'NULL'", "'''NULL'''", "null", ""]
        );
    }

    #[test]
    fn columns_align_on_the_screen() {
        let json = r#"{"items":[{"a":"日本","b":1},{"a":"e\u0301","b":22},{"a":"abcd","b":3}]}"#;
        assert_eq!(
            lines(json, None),
            [
                "a      b",
                "----  --",
                "日本   1",
                "e\u{301}     22",
                "abcd   3"
            ]
        );
    }

    #[test]
    fn a_long_value_does_not_make_all_rows_long() {
        let json = format!(
            r#"{{"items":[{{"a":"{}","b":1}},{{"a":"{}","b":2}}]}}"#,
            "x".repeat(1 << 20),
            "\u{301}".repeat(1 << 18)
        );
        for line in lines(&json, None) {
            assert!(line.len() < 4 * CELL_MAX, "{}", line.len());
        }
        assert!(lines(&json, None)[2].contains("x…  1"));
    }
}
