//! Splits CSV text into rows of cells, each with the line where it begins.

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};

/// Separators that are recognised.
const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];
/// How many rows are read to find the separator.
const SAMPLE_ROWS: usize = 200;

/// A row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    /// Counted from 1.
    pub(super) line: usize,
    pub(super) cells: Vec<Cell>,
    /// Whether the row has separators, and a space follows each of them.
    pub(super) padded: bool,
}

/// A cell without its quotes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Cell {
    pub(super) text: String,
    pub(super) quoted: bool,
}

impl Record {
    /// Whether the line has only whitespace and no separator.
    pub(super) fn is_blank(&self) -> bool {
        matches!(&self.cells[..], [cell] if !cell.quoted && cell.text.trim().is_empty())
    }
}

/// A cell in this line begins with a quote that is never closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Unclosed {
    pub(super) line: usize,
}

/// Iterates over the rows of a text. A blank line is a row with one empty cell.
pub(super) struct Records<'a> {
    rest: &'a str,
    /// The line where the unread text begins.
    line: usize,
    separator: char,
    reader: Reader,
    /// A buffer for the cell that is being read.
    buffer: Vec<u8>,
}

impl<'a> Records<'a> {
    /// Reads a text with this separator, which is one byte.
    pub(super) fn new(text: &'a str, separator: char) -> Self {
        let (rest, line) = match declared_separator(text) {
            Some((_, rest)) => (rest, 2),
            None => (text, 1),
        };
        let byte = u8::try_from(separator).unwrap_or(b',');
        Self {
            rest,
            line,
            separator,
            reader: ReaderBuilder::new().delimiter(byte).build(),
            buffer: vec![0; 4096],
        }
    }

    /// Reads a cell. Returns whether it was the last of its row.
    fn cell(&mut self) -> Result<(Cell, bool), Unclosed> {
        // Hand-written files often have spaces around quotes: `1, "Ada" ,2`.
        let padding = if self.separator == ' ' { "" } else { " " };
        let unpadded = self.rest.trim_start_matches(|c| padding.contains(c));
        let quoted = unpadded.starts_with('"');
        if quoted {
            self.rest = unpadded;
        }
        let mut consumed = 0;
        let mut written = 0;
        let ends_row = loop {
            let input = self.rest.as_bytes().get(consumed..).unwrap_or_default();
            let buffer = self.buffer.get_mut(written..).unwrap_or_default();
            let (result, read, wrote) = self.reader.read_field(input, buffer);
            consumed += read;
            written += wrote;
            match result {
                ReadFieldResult::Field { record_end } => break record_end,
                ReadFieldResult::End => break true,
                ReadFieldResult::OutputFull => self.buffer.resize(self.buffer.len() * 2, 0),
                // The next call passes empty input, which ends the cell.
                ReadFieldResult::InputEmpty => {}
            }
        };
        let (read, rest) = self
            .rest
            .split_at_checked(consumed)
            .unwrap_or((self.rest, ""));
        // Inner quotes are doubled, so a closed cell has an even number of quotes.
        if quoted && rest.is_empty() && read.matches('"').count() % 2 == 1 {
            self.rest = "";
            return Err(Unclosed { line: self.line });
        }
        self.line += line_ends(read);
        // The reader stops after the CR of a CRLF.
        self.rest = if ends_row && read.ends_with('\r') {
            rest.strip_prefix('\n').unwrap_or(rest)
        } else {
            rest
        };
        let text = self.buffer.get(..written).unwrap_or_default();
        let mut text = String::from_utf8_lossy(text).into_owned();
        if quoted {
            let after_quote = read
                .rsplit('"')
                .next()
                .unwrap_or_default()
                .trim_end_matches([self.separator, '\r', '\n']);
            if !after_quote.is_empty() && after_quote.chars().all(|c| padding.contains(c)) {
                text.truncate(text.len() - after_quote.len());
            }
        }
        Ok((Cell { text, quoted }, ends_row))
    }
}

impl Iterator for Records<'_> {
    type Item = Result<Record, Unclosed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let line = self.line;
        // The reader skips blank lines, but they are rows in a single-column file.
        if let Some(rest) = after_line_end(self.rest) {
            self.rest = rest;
            self.line += 1;
            let cells = vec![Cell::default()];
            return Some(Ok(Record {
                line,
                cells,
                padded: false,
            }));
        }
        let mut cells = Vec::new();
        let mut padded = self.separator != ' ';
        loop {
            let (cell, ends_row) = match self.cell() {
                Ok(found) => found,
                Err(unclosed) => return Some(Err(unclosed)),
            };
            cells.push(cell);
            if ends_row {
                break;
            }
            padded &= self.rest.starts_with(' ');
        }
        Some(Ok(Record {
            line,
            padded: padded && cells.len() > 1,
            cells,
        }))
    }
}

/// Parses a spreadsheet's `sep=;` line. Returns the separator and the remaining text.
fn declared_separator(text: &str) -> Option<(char, &str)> {
    let declared = text
        .strip_prefix("sep=")
        .or_else(|| text.strip_prefix("SEP="))?;
    let mut chars = declared.chars();
    let separator = chars.next().filter(char::is_ascii)?;
    Some((separator, after_line_end(chars.as_str())?))
}

/// Empties the first lines, so that the others keep their numbers. A `sep=;` line stays.
pub(super) fn blank_out_lines(text: &mut String, count: usize) {
    let body = declared_separator(text).map_or(text.as_str(), |(_, rest)| rest);
    let start = text.len() - body.len();
    let mut rest = body;
    let mut blanks = String::new();
    for _ in usize::from(start > 0)..count {
        rest = rest.trim_start_matches(|c| c != '\r' && c != '\n');
        let Some(after) = after_line_end(rest) else {
            break;
        };
        rest = after;
        // A lone LF would merge with a CR before it.
        blanks.push_str("\r\n");
    }
    let end = text.len() - rest.len();
    text.replace_range(start..end, &blanks);
}

/// Detects the separator: the candidate that splits the first rows into the highest consistent number of cells. Failing
/// that, it picks a candidate that occurs in some rows, so that the user gets an error instead of one cell per row.
pub(super) fn separator(text: &str) -> char {
    if let Some((declared, _)) = declared_separator(text) {
        return declared;
    }
    let score = |separator: &char| {
        let lengths: Vec<usize> = Records::new(text, *separator)
            .map_while(Result::ok)
            .skip_while(Record::is_blank)
            .take(SAMPLE_ROWS)
            .filter(|record| !record.is_blank())
            .map(|record| record.cells.len())
            .collect();
        let max_cells = lengths.iter().copied().max().unwrap_or(0);
        let is_uniform = lengths.iter().all(|length| *length == max_cells);
        (max_cells > 1 && is_uniform, max_cells)
    };
    // Reversed, because `max_by_key` returns the last of equal candidates.
    let best = SEPARATORS.into_iter().rev().max_by_key(score);
    best.unwrap_or(',')
}

fn after_line_end(text: &str) -> Option<&str> {
    text.strip_prefix("\r\n")
        .or_else(|| text.strip_prefix(['\n', '\r']))
}

fn line_ends(text: &str) -> usize {
    let bytes = text.as_bytes();
    let is_line_end = |at: usize| match bytes[at] {
        b'\n' => true,
        b'\r' => bytes.get(at + 1) != Some(&b'\n'),
        _ => false,
    };
    (0..bytes.len()).filter(|at| is_line_end(*at)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str, separator: char) -> Vec<(usize, Vec<String>)> {
        let row = |record: Record| {
            let cells = record.cells.into_iter();
            let shown = |cell: Cell| {
                if cell.quoted {
                    format!("<{}>", cell.text)
                } else {
                    cell.text
                }
            };
            (record.line, cells.map(shown).collect())
        };
        let records = Records::new(text, separator).map(Result::unwrap);
        records.map(row).collect()
    }

    #[test]
    fn quoted_text_and_line_numbers_are_preserved() {
        for end in ["\n", "\r\n", "\r"] {
            let text = "a,\"b\n;\"\"c\"\"\",\n\n\"\",é\n,".replace('\n', end);
            assert_eq!(
                rows(&text, ','),
                [
                    (
                        1,
                        vec!["a".into(), format!("<b{end};\"c\">"), String::new()]
                    ),
                    (3, vec![String::new()]),
                    (4, vec!["<>".into(), "é".into()]),
                    (5, vec![String::new(), String::new()]),
                ],
                "{end:?}"
            );
        }
        let laid_out = "1, \"a, \"\"b \" , c \" d\n \"e\",  \"\"  ,\"f \" \n";
        assert_eq!(
            rows(laid_out, ','),
            [
                (1, vec!["1".into(), "<a, \"b >".into(), " c \" d".into()]),
                (2, vec!["<e>".into(), "<>".into(), "<f >".into()]),
            ]
        );
        let long = format!("\"{}\";b", "x\"\"".repeat(9_000));
        assert_eq!(rows(&long, ';')[0].1[0].len(), 18_002);
        let open = Records::new("a\n\"b\nc", ',').last().unwrap();
        assert_eq!(open, Err(Unclosed { line: 2 }));
    }

    #[test]
    fn the_separator_is_found() {
        for (text, found) in [
            ("a,b\n1,2", ','),
            ("a;b\n1,5;2", ';'),
            ("a;b\n\"x,y,z\";2\n\n3;4", ';'),
            ("a\tb\n1, 2, 3\t", '\t'),
            ("a|b|c\n1|2|3", '|'),
            ("sep=;\r\na,b;c,d", ';'),
            ("a\n1", ','),
            ("", ','),
            // No separator gives a consistent number of cells.
            ("a;b;c\n1;2", ';'),
            ("A title\na;b\n1;2", ';'),
        ] {
            assert_eq!(separator(text), found, "{text:?}");
        }
        assert_eq!(rows("sep=;\r\na;b", ';')[0].0, 2);
    }

    proptest::proptest! {
        #[test]
        fn quoted_cells_round_trip(cells in proptest::collection::vec("[a;,\"\r\né ]{0,6}", 1..5)) {
            let quoted: Vec<String> = cells
                .iter()
                .map(|cell| format!("\"{}\"", cell.replace('"', "\"\"")))
                .collect();
            let text = format!("{0}\r\n{0}", quoted.join(","));
            let records: Vec<Record> = Records::new(&text, ',').map(Result::unwrap).collect();
            proptest::prop_assert_eq!(records.len(), 2);
            for record in &records {
                let texts: Vec<&String> = record.cells.iter().map(|cell| &cell.text).collect();
                proptest::prop_assert_eq!(&texts, &cells.iter().collect::<Vec<_>>());
            }
            proptest::prop_assert_eq!(records[1].line, 1 + line_ends(&quoted.join(",")) + 1);
        }
    }
}
