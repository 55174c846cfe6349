//! Converts CSV cells to SQL values. Column types are inferred from all cells for a new table, and taken from the
//! schema for an existing table. A cell that cannot be converted losslessly becomes text or is rejected.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::sql::SqlValue;

use super::records::Cell;
use super::staged::quoted;
use super::thousands::{self, Thousands};

/// Integers up to this are exact as a REAL.
const REAL_EXACT: u64 = 1 << 53;
/// Characters of a text that are shown where it keeps a column from having numbers.
const EXCEPTION_CHARS: usize = 20;
/// Among so many numbers a single text is worth a warning. Where there are more texts, the column is one of texts.
const NUMBERS_A_TEXT: usize = 5;

/// The values that a column accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    Text,
    /// Integers.
    Whole,
    Number,
    /// true or false, 1 or 0.
    Flag,
    /// Base64, as rows show BLOBs.
    Bytes,
    /// Numbers where they are written as such, else text, because the column has no type.
    AsWritten,
    /// SQLite converts texts that look like numbers. Others, such as dates, stay text.
    Numeric,
}

/// Rules by a part of a type's name. The first match counts, as in SQLite's own rules, which know the first
/// eight names.
const BY_TYPE: [(&str, Rule); 11] = [
    ("INT", Rule::Whole),
    ("CHAR", Rule::Text),
    ("CLOB", Rule::Text),
    ("TEXT", Rule::Text),
    ("BLOB", Rule::Bytes),
    ("REAL", Rule::Number),
    ("FLOA", Rule::Number),
    ("DOUB", Rule::Number),
    ("BOOL", Rule::Flag),
    ("DEC", Rule::Number),
    ("NUM", Rule::Number),
];

/// A column of the table that gets the rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    /// The declared type.
    pub(super) declared: String,
    rule: Rule,
    /// Whether `""` means an empty text or BLOB, instead of no value.
    empty_texts: bool,
    /// Whether its decimals are written with a comma.
    commas: bool,
    /// The decimal mark, if its numbers have thousands separators.
    grouped_with: Option<char>,
}

impl Column {
    /// A column of an existing table. `empty_texts` says whether the file distinguishes an empty text from no
    /// value, `commas` whether it writes the column's decimals with a comma.
    pub(super) fn of_table(
        name: &str,
        declared: &str,
        not_null: bool,
        empty_texts: bool,
        commas: bool,
    ) -> Self {
        let upper = declared.to_ascii_uppercase();
        let found = BY_TYPE.iter().find(|(part, _)| upper.contains(part));
        let rule = match found {
            Some((_, rule)) => *rule,
            None if upper.is_empty() || upper == "ANY" => Rule::AsWritten,
            None => Rule::Numeric,
        };
        let texts = matches!(rule, Rule::Text | Rule::Bytes | Rule::AsWritten);
        Self {
            name: name.to_owned(),
            declared: declared.to_owned(),
            rule,
            // In a column without NULL, empty quotes can only mean an empty text.
            empty_texts: texts && (empty_texts || not_null),
            commas,
            grouped_with: None,
        }
    }

    /// The same column, for cells that may have thousands separators.
    pub(super) fn for_cells(self, seen: &CellSummary) -> Self {
        let grouped_with = seen
            .thousands
            .mark(matches!(self.rule, Rule::Whole | Rule::Number));
        Self {
            grouped_with,
            ..self
        }
    }

    /// Name and type for CREATE TABLE.
    pub(super) fn definition(&self) -> String {
        format!("{} {}", quoted(&self.name), self.declared)
    }

    /// Converts a cell.
    ///
    /// # Errors
    /// The kind of value that was expected.
    pub(super) fn value(&self, cell: &Cell) -> Result<SqlValue, &'static str> {
        let text = cell.text.as_str();
        if text.is_empty() {
            return Ok(match self.rule {
                _ if !self.empty_texts || !cell.quoted => SqlValue::Null,
                Rule::Bytes => SqlValue::Blob(Vec::new()),
                _ => SqlValue::Text(String::new()),
            });
        }
        let ungrouped = self
            .grouped_with
            .and_then(|mark| thousands::plain(text.trim(), mark));
        let number = ungrouped.map_or_else(|| with_point(text.trim(), self.commas), Cow::Owned);
        let number = number.as_ref();
        let as_text = || Ok(SqlValue::Text(text.to_owned()));
        // Numbers are sent as text, which SQLite converts as exactly as the column allows.
        let as_number = || Ok(SqlValue::Text(number.to_owned()));
        match self.rule {
            Rule::Text => as_text(),
            Rule::Whole if is_whole(number) => as_number(),
            Rule::Whole => Err("a whole number"),
            Rule::Number if is_number(number) => as_number(),
            Rule::Number => Err("a number with a point and without leading zeros"),
            Rule::Flag => match number.to_ascii_lowercase().as_str() {
                "1" | "true" => Ok(SqlValue::Integer(1)),
                "0" | "false" => Ok(SqlValue::Integer(0)),
                _ => Err("true or false"),
            },
            Rule::Bytes => match STANDARD.decode(number) {
                Ok(bytes) => Ok(SqlValue::Blob(bytes)),
                Err(_) => Err("Base64"),
            },
            Rule::AsWritten => Ok(match ParsedNumber::of(number) {
                ParsedNumber::Whole(whole) => SqlValue::Integer(whole),
                ParsedNumber::Real(real) => SqlValue::Real(real),
                ParsedNumber::Text => SqlValue::Text(text.to_owned()),
            }),
            Rule::Numeric => {
                let read = number.parse::<f64>().is_ok_and(f64::is_finite);
                match read && ParsedNumber::of(number) == ParsedNumber::Text {
                    true => Err("stored unchanged by this type (use TEXT)"),
                    false if read => as_number(),
                    false => as_text(),
                }
            }
        }
    }
}

/// A cell as a number.
#[derive(Debug, Clone, Copy, PartialEq)]
enum ParsedNumber {
    /// An integer that is printed exactly like the cell.
    Whole(i64),
    /// A decimal, in any form in which programs write them: 1.5, 1.50, 123.0, 1e+05.
    Real(f64),
    Text,
}

impl ParsedNumber {
    fn of(text: &str) -> Self {
        if let Ok(whole) = text.parse::<i64>()
            && whole.to_string() == text
        {
            return Self::Whole(whole);
        }
        // Digits alone are a code, such as 007, or more than 64 bits.
        let decimal = text.contains(['.', 'e', 'E']) && is_number(text);
        match text.parse::<f64>() {
            Ok(real) if decimal => Self::Real(real),
            _ => Self::Text,
        }
    }
}

/// A cell that is no number, in a column that has some.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Exception {
    pub(super) line: usize,
    pub(super) text: String,
    /// Whether it may be a number with thousands separators.
    pub(super) is_ambiguous: bool,
}

/// What the cells of a column have had in common so far.
#[derive(Debug, Clone, Default)]
pub(super) struct CellSummary {
    /// The first text, and how many there are.
    text: Option<Exception>,
    texts: usize,
    wholes: usize,
    reals: usize,
    /// Whether decimals were written with a comma, and with a point.
    commas: bool,
    points: bool,
    /// Whether there was an integer that a REAL would change.
    long: bool,
    /// Whether there was an empty text in quotes.
    empties: bool,
    thousands: Thousands,
}

impl CellSummary {
    /// Adds a cell. `commas` says whether a comma may stand before decimals.
    pub(super) fn cell(&mut self, line: usize, cell: &Cell, commas: bool) {
        if cell.text.is_empty() {
            self.empties |= cell.quoted;
            return;
        }
        let text = cell.text.trim();
        let shown = || cell.text.chars().take(EXCEPTION_CHARS).collect();
        self.thousands.cell(line, text, shown);
        let comma = commas && text.contains(',');
        match ParsedNumber::of(&with_point(text, comma)) {
            ParsedNumber::Whole(whole) => {
                self.wholes += 1;
                self.long |= whole.unsigned_abs() > REAL_EXACT;
            }
            ParsedNumber::Real(_) => {
                self.reals += 1;
                self.commas |= comma;
                self.points |= text.contains('.');
            }
            ParsedNumber::Text => {
                self.texts += 1;
                self.text.get_or_insert_with(|| Exception {
                    line,
                    text: shown(),
                    is_ambiguous: false,
                });
            }
        }
    }

    /// Whether decimals have a comma. One that has points too is not understood: 1.234 may be either.
    pub(super) fn has_commas(&self) -> bool {
        self.commas && !self.points
    }

    /// The type of column that takes all cells. `empty_texts` says whether `""` is a text.
    pub(super) fn column(&self, name: &str, empty_texts: bool) -> Column {
        let mixed = self.commas && self.points;
        let texts = self.texts > 0 || mixed || (self.empties && empty_texts);
        let declared = match (texts, self.wholes > 0, self.reals > 0) {
            _ if self.is_grouped() && !(self.empties && empty_texts) => "REAL",
            (false, _, true) if !self.long => "REAL",
            (false, true, false) => "INTEGER",
            _ => "TEXT",
        };
        Column::of_table(name, declared, false, empty_texts, self.has_commas()).for_cells(self)
    }

    /// Whether its numbers are read with thousands separators.
    pub(super) fn is_grouped(&self) -> bool {
        self.thousands.mark(false).is_some()
    }

    /// The first text of a column that has hardly any besides its numbers.
    pub(super) fn exception(&self) -> Option<Exception> {
        let numbers = self.wholes + self.reals;
        let texts_max = (numbers + self.texts) / (NUMBERS_A_TEXT + 1);
        match self.thousands.obstacle(texts_max) {
            Some(((line, text), is_ambiguous)) => Some(Exception {
                line: *line,
                text: text.clone(),
                is_ambiguous,
            }),
            None => self.text.clone().filter(|_| self.texts <= texts_max),
        }
    }
}

/// A number as SQL has it: with a point before its decimals.
fn with_point(text: &str, comma: bool) -> Cow<'_, str> {
    match comma && !text.contains('.') {
        true => Cow::Owned(text.replacen(',', ".", 1)),
        false => Cow::Borrowed(text),
    }
}

/// Whether a text is a decimal number. One with leading zeros is not, because it may be a postal code or a
/// phone number.
fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
    let padded = matches!(digits, [b'0', b'0'..=b'9', ..]);
    let ends = [digits.first(), digits.last()].map(|end| end.is_some_and(u8::is_ascii_digit));
    ends == [true, true] && !padded && text.parse::<f64>().is_ok_and(f64::is_finite)
}

/// Whether a text is an integer. This includes 5.0, since some programs write integers like that in columns
/// with gaps.
fn is_whole(text: &str) -> bool {
    let whole = match text.split_once('.') {
        Some((whole, zeros)) if zeros.bytes().all(|digit| digit == b'0') => whole,
        _ => text,
    };
    is_number(text) && whole.parse::<i64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cell(text: &str) -> Cell {
        Cell {
            text: text.to_owned(),
            quoted: false,
        }
    }

    fn made(cells: &[&str]) -> String {
        let mut seen = CellSummary::default();
        for text in cells {
            seen.cell(1, &cell(text), false);
        }
        seen.column("a", true).declared
    }

    #[test]
    fn a_column_has_numbers_if_all_cells_are_some() {
        for (cells, declared) in [
            (&["7", "", "-12", "0"][..], "INTEGER"),
            (&["1.5", "2", "-0.25"], "REAL"),
            (&[""], "TEXT"),
            (&["7", "n/a"], "TEXT"),
            (&["01234"], "TEXT"),
            (&["+49123"], "TEXT"),
            // Python, R and spreadsheets.
            (&["123.0", "9999.99", "-1.5e-07"], "REAL"),
            (&["1e+05", "2"], "REAL"),
            (&["1.23E+05", "1.50"], "REAL"),
            (&[" 7", "8 "], "INTEGER"),
            (&["1,5"], "TEXT"),
            (&["-0"], "TEXT"),
            (&["1.2.3"], "TEXT"),
            (&["00.5"], "TEXT"),
            (&["true"], "TEXT"),
            (&["9223372036854775808"], "TEXT"),
            (&["9007199254740993"], "INTEGER"),
            (&["9007199254740993", "0.5"], "TEXT"),
        ] {
            assert_eq!(made(cells), declared, "{cells:?}");
        }
    }

    #[test]
    fn a_comma_is_a_point_where_nothing_says_otherwise() {
        let summary = |cells: &[&str]| {
            let mut seen = CellSummary::default();
            for text in cells {
                seen.cell(1, &cell(text), true);
            }
            seen
        };
        let prices = summary(&["1,50", "-2", "1000,00"]).column("a", true);
        assert_eq!(prices.declared, "REAL");
        assert_eq!(
            prices.value(&cell("1,50")),
            Ok(SqlValue::Text("1.50".into()))
        );
        for unclear in [&["1,5", "1.234"][..], &["1,234,567"]] {
            assert_eq!(summary(unclear).column("a", true).declared, "TEXT");
        }
    }

    #[test]
    fn thousands_separators_give_a_number_or_a_warning() {
        for (cells, expected) in [
            (&["1,200", "1,200.25"][..], Ok("1200")),
            (&["-1.200,25", "7,5", "3"], Ok("-1200.25")),
            (&["1 200,25", "1\u{202f}000"], Ok("1200.25")),
            (&["1'200'300.5"], Ok("1200300.5")),
            (&["7", "1,200,300"], Err(Some("1,200,300"))),
            (&["1,5", "1.200"], Err(Some("1.200"))),
            (&["1,200.25", "1", "2", "3", "4", "n/a"], Err(Some("n/a"))),
            (&["10.200.30.1", "Ada"], Err(None)),
        ] {
            let mut seen = CellSummary::default();
            cells
                .iter()
                .for_each(|text| seen.cell(1, &cell(text), true));
            let column = seen.column("a", true);
            let found = match &column.declared[..] {
                "REAL" => Ok(column.value(&cell(cells[0])).unwrap()),
                _ => Err(seen.exception().map(|it| it.text)),
            };
            let expected = expected.map(|number| SqlValue::Text(number.into()));
            assert!(
                found == expected.map_err(|text| text.map(String::from)),
                "{cells:?}: {found:?}"
            );
        }
    }

    #[test]
    fn a_numeric_column_accepts_several_thousands_separators() {
        let first_of = |cells: &[&str]| {
            let mut seen = CellSummary::default();
            for text in cells {
                seen.cell(1, &cell(text), false);
            }
            let column = Column::of_table("a", "INTEGER", false, true, false).for_cells(&seen);
            column.value(&cell(cells[0]))
        };
        assert_eq!(
            first_of(&["1,200", "2,500,000"]),
            Ok(SqlValue::Text("1200".into()))
        );
        assert_eq!(
            first_of(&["1.200", "2.500.000"]),
            Ok(SqlValue::Text("1200".into()))
        );
        assert_eq!(first_of(&["1,200"]), Err("a whole number"));
    }

    #[test]
    fn a_text_among_numbers_is_remembered() {
        let mut seen = CellSummary::default();
        for (at, text) in ["1.5", "2", "n/a", "3", "4", "5"].iter().enumerate() {
            seen.cell(at + 2, &cell(text), false);
        }
        let exception = seen.exception().unwrap();
        assert_eq!((exception.line, exception.text.as_str()), (4, "n/a"));
        seen.cell(9, &cell("none"), false);
        assert!(seen.exception().is_none());
    }

    #[test]
    fn cells_suit_the_columns_that_there_are() {
        let value = |declared: &str, text: &str| {
            Column::of_table("a", declared, false, false, false).value(&cell(text))
        };
        let text = |text: &str| Ok(SqlValue::Text(text.to_owned()));
        for (declared, cell, expected) in [
            ("INTEGER", "7", text("7")),
            ("bigint", " 5.0", text("5.0")),
            ("INTEGER", "", Ok(SqlValue::Null)),
            ("VARCHAR(9)", "007", text("007")),
            ("REAL", "1.50", text("1.50")),
            ("DECIMAL(10,2)", "-1e3", text("-1e3")),
            ("BOOLEAN", "True", Ok(SqlValue::Integer(1))),
            ("BLOB", "AP8=", Ok(SqlValue::Blob(vec![0, 255]))),
            ("", "7", Ok(SqlValue::Integer(7))),
            ("", "1.5", Ok(SqlValue::Real(1.5))),
            ("", "1.50", Ok(SqlValue::Real(1.5))),
            ("", "1.5.0", text("1.5.0")),
            ("DATETIME", "2024-01-02", text("2024-01-02")),
            ("DATETIME", "2024", text("2024")),
        ] {
            assert_eq!(value(declared, cell), expected, "{declared} {cell}");
        }
        for (declared, cell) in [
            ("INTEGER", "1.5"),
            ("INTEGER", "007"),
            ("INTEGER", "9223372036854775808"),
            ("INTEGER", "n/a"),
            ("REAL", "1,5"),
            ("REAL", "inf"),
            ("REAL", "1."),
            ("BOOLEAN", "yes"),
            ("BLOB", "a"),
            ("STRING", "007"),
        ] {
            assert!(value(declared, cell).is_err(), "{declared} {cell}");
        }
    }

    #[test]
    fn quotes_with_nothing_in_them_may_be_a_text() {
        let empty = Cell {
            text: String::new(),
            quoted: true,
        };
        let value = |declared, not_null, told| {
            let column = Column::of_table("a", declared, not_null, told, false);
            column.value(&empty).unwrap()
        };
        let text = SqlValue::Text(String::new());
        assert_eq!(value("TEXT", false, true), text);
        assert_eq!(value("TEXT", true, false), text);
        assert_eq!(value("TEXT", false, false), SqlValue::Null);
        assert_eq!(value("INTEGER", true, true), SqlValue::Null);
    }
}
