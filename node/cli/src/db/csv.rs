//! Writes rows as CSV (RFC 4180): complete values, NULL as an empty field and an empty text as `""`.
//!
//! A row whose only field is NULL is therefore an empty line: by the grammar of RFC 4180 that is a record with
//! one empty field, and PostgreSQL's COPY reads it that way. Quoting the field would make it an empty string.

use super::response::{Items, Text};
use crate::csv_cell::{csv_cell, is_formula};
use crate::error::Result;
use crate::output::{Output, printable};

/// Buffered lines are flushed at this size.
const FLUSH_BYTES: usize = 64 << 10;

/// Writes a line of column names and the rows, which may come in parts. On a terminal, control characters are escaped.
#[derive(Default)]
pub(super) struct CsvWriter {
    /// Whether formulas are written as they are.
    verbatim: bool,
    has_header: bool,
}

impl CsvWriter {
    pub(super) fn new(verbatim: bool) -> Self {
        Self {
            verbatim,
            ..Self::default()
        }
    }

    fn text(&self, out: &Output, text: &str) -> String {
        let text = if out.is_terminal() {
            &printable(text)
        } else {
            text
        };
        if self.verbatim || !is_formula(text) {
            return field(text);
        }
        csv_cell(text).into_owned()
    }

    pub(super) fn write(&mut self, out: &mut Output, rows: &Items<'_>) -> Result<()> {
        let columns = rows.columns();
        if columns.is_empty() {
            return Ok(());
        }
        let mut lines = String::new();
        if !std::mem::replace(&mut self.has_header, true) {
            let header: Vec<String> = columns.iter().map(|name| self.text(out, name)).collect();
            lines = format!("{}\r\n", header.join(","));
        }
        for row in &rows.items {
            let line = &mut lines;
            for (index, name) in columns.iter().enumerate() {
                if index > 0 {
                    line.push(',');
                }
                let json = row.value(index, name).map_or("null", |value| value.get());
                match serde_json::from_str::<Text<'_>>(json) {
                    Ok(Text(text)) => line.push_str(&self.text(out, &text)),
                    Err(_) if json == "null" => {}
                    Err(_) if out.is_terminal() => line.push_str(&field(&printable(json))),
                    Err(_) => line.push_str(&field(json)),
                }
            }
            line.push_str("\r\n");
            if line.len() >= FLUSH_BYTES {
                out.raw(line.as_bytes())?;
                line.clear();
            }
        }
        out.raw(lines.as_bytes())
    }
}

/// Whether a field needs quotes. Spreadsheets also split at semicolons or tabs, depending on the locale.
pub(super) fn needs_quotes(text: &str) -> bool {
    let has_outer_space = text.starts_with(' ') || text.ends_with(' ');
    text.is_empty() || has_outer_space || text.contains(['"', ',', ';', '\t', '\r', '\n'])
}

fn field(text: &str) -> String {
    if needs_quotes(text) {
        return format!("\"{}\"", text.replace('"', "\"\""));
    }
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::SharedBuffer;

    fn csv(json: &str) -> String {
        written(json, |out| out)
    }

    fn written(json: &str, configure: impl FnOnce(Output) -> Output) -> String {
        let out = SharedBuffer::default();
        let err = SharedBuffer::default();
        let rows: Items<'_> = serde_json::from_str(json).unwrap();
        let mut output = configure(Output::to(false, out.clone(), err));
        CsvWriter::new(true).write(&mut output, &rows).unwrap();
        out.text()
    }

    #[test]
    fn formulas_are_escaped_unless_verbatim() {
        let json =
            r#"{"columns":["=a","b"],"items":[{"=a":"@SUM(1)","b":-5},{"=a":"x;=1","b":"-5"}]}"#;
        let out = SharedBuffer::default();
        let err = SharedBuffer::default();
        let mut output = Output::to(false, out.clone(), err.clone());
        let rows = serde_json::from_str(json).unwrap();
        CsvWriter::new(false).write(&mut output, &rows).unwrap();
        assert_eq!(
            out.text(),
            "\"'=a\",b\r\n\"'@SUM(1)\",-5\r\n\"x;=1\",\"'-5\"\r\n"
        );
        assert_eq!(err.text(), "");
        assert_eq!(csv(json), "=a,b\r\n@SUM(1),-5\r\n\"x;=1\",-5\r\n");
    }

    /// Reads CSV by the grammar of RFC 4180. An empty field without quotes is NULL.
    fn read(csv: &str) -> Vec<Vec<Option<String>>> {
        let mut records = Vec::new();
        let mut rest = csv;
        while !rest.is_empty() {
            let mut record = Vec::new();
            loop {
                let mut text = String::new();
                let quoted = rest.starts_with('"');
                while let Some(inside) = rest.strip_prefix('"') {
                    let end = inside.find('"').unwrap();
                    text.push_str(&inside[..end]);
                    rest = &inside[end + 1..];
                    if rest.starts_with('"') {
                        text.push('"');
                    }
                }
                if !quoted {
                    let end = rest.find([',', '\r']).unwrap();
                    text.push_str(&rest[..end]);
                    rest = &rest[end..];
                }
                record.push((quoted || !text.is_empty()).then_some(text));
                match rest.strip_prefix(',') {
                    Some(next) => rest = next,
                    None => break,
                }
            }
            rest = rest.strip_prefix("\r\n").unwrap();
            records.push(record);
        }
        records
    }

    #[test]
    fn fields_are_quoted_only_when_needed() {
        let long = "x".repeat(5000);
        let json = format!(
            r#"{{"items":[{{"a,b":1,"c":"say \"hi\"\n","d":null}},{{"a,b":1.50,"c":"","d":"{long}"}}],"columns":["a,b","c","d"]}}"#
        );
        assert_eq!(
            csv(&json),
            format!("\"a,b\",c,d\r\n1,\"say \"\"hi\"\"\n\",\r\n1.50,\"\",{long}\r\n")
        );
        assert_eq!(csv(r#"{"items":[],"columns":["a"]}"#), "a\r\n");
        assert_eq!(csv(r#"{"items":[]}"#), "");
    }

    #[test]
    fn null_differs_from_empty_string() {
        let one = csv(r#"{"items":[{"a":null},{"a":""},{"a":"\""},{"a":null},{"a":0}]}"#);
        assert_eq!(one, "a\r\n\r\n\"\"\r\n\"\"\"\"\r\n\r\n0\r\n");
        let texts = |texts: &[Option<&str>]| -> Vec<_> {
            texts
                .iter()
                .map(|text| vec![text.map(str::to_owned)])
                .collect()
        };
        assert_eq!(
            read(&one),
            texts(&[Some("a"), None, Some(""), Some("\""), None, Some("0")])
        );
        let two = csv(r#"{"items":[{"a":null,"b":null},{"a":"","b":"x,\r\ny"}]}"#);
        let row =
            |a: Option<&str>, b: Option<&str>| vec![a.map(str::to_owned), b.map(str::to_owned)];
        assert_eq!(
            read(&two)[1..],
            [row(None, None), row(Some(""), Some("x,\r\ny"))]
        );
    }

    #[test]
    fn control_characters_are_escaped_on_a_terminal() {
        let json = r#"{"items":[{"a\u009b":"\u001b[2J,\r\n\tx","b":[{"c":"\u202e"}],"d":null}]}"#
            .replace("\\u202e", "\u{202e}");
        assert_eq!(
            written(&json, Output::on_terminal),
            "a\\u{9b},b,d\r\n\"\\u{1b}[2J,\\r\n\tx\",\"[{\"\"c\"\":\"\"\\u{202e}\"\"}]\",\r\n"
        );
        // Output to a file is not escaped.
        assert!(csv(&json).contains("\"\u{1b}[2J,\r\n\tx\""));
    }
}
