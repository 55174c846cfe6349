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
/// How many characters of a non-numeric cell a warning shows.
const OUTLIER_CHARS: usize = 20;
/// A column with at least this many numbers per text cell was probably meant to be numeric, and gets a warning.
const NUMBERS_PER_OUTLIER: usize = 5;

/// The values that a column accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    Text,
    /// Integers.
    Integer,
    Number,
    /// true or false, 1 or 0.
    Boolean,
    /// Base64, the format of BLOBs in query results.
    Bytes,
    /// For untyped columns: a cell that looks like a number is a number, and any other cell is text.
    Untyped,
    /// SQLite converts texts that look like numbers. Others, such as dates, stay text.
    Numeric,
}

/// Maps substrings of type names to rules. The first match wins. The first eight are SQLite's affinity rules.
const BY_TYPE: [(&str, Rule); 11] = [
    ("INT", Rule::Integer),
    ("CHAR", Rule::Text),
    ("CLOB", Rule::Text),
    ("TEXT", Rule::Text),
    ("BLOB", Rule::Bytes),
    ("REAL", Rule::Number),
    ("FLOA", Rule::Number),
    ("DOUB", Rule::Number),
    ("BOOL", Rule::Boolean),
    ("DEC", Rule::Number),
    ("NUM", Rule::Number),
];

/// A column of the target table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    /// The declared type.
    pub(super) declared: String,
    rule: Rule,
    /// Whether `""` means an empty string or BLOB instead of NULL.
    empty_texts: bool,
    /// Whether its decimals are written with a comma.
    commas: bool,
    /// The decimal mark, if its numbers have thousands separators.
    grouped_with: Option<char>,
}

impl Column {
    /// Creates a column with a declared type. `empty_texts` says whether the file distinguishes an empty string from
    /// NULL, and `commas` whether the column uses decimal commas.
    pub(super) fn with_type(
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
            None if upper.is_empty() || upper == "ANY" => Rule::Untyped,
            None => Rule::Numeric,
        };
        let texts = matches!(rule, Rule::Text | Rule::Bytes | Rule::Untyped);
        Self {
            name: name.to_owned(),
            declared: declared.to_owned(),
            rule,
            // In a NOT NULL column, `""` can only mean an empty string.
            empty_texts: texts && (empty_texts || not_null),
            commas,
            grouped_with: None,
        }
    }

    /// Enables thousands separators if the column's cells use them.
    pub(super) fn for_cells(self, stats: &CellSummary) -> Self {
        let grouped_with = stats
            .thousands
            .mark(matches!(self.rule, Rule::Integer | Rule::Number));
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
            Rule::Integer if is_integer(number) => as_number(),
            Rule::Integer => Err("a whole number"),
            Rule::Number if is_number(number) => as_number(),
            Rule::Number => Err("a number with a point and without leading zeros"),
            Rule::Boolean => match number.to_ascii_lowercase().as_str() {
                "1" | "true" => Ok(SqlValue::Integer(1)),
                "0" | "false" => Ok(SqlValue::Integer(0)),
                _ => Err("true or false"),
            },
            Rule::Bytes => match STANDARD.decode(number) {
                Ok(bytes) => Ok(SqlValue::Blob(bytes)),
                Err(_) => Err("Base64"),
            },
            Rule::Untyped => Ok(match ParsedNumber::parse(number) {
                ParsedNumber::Integer(integer) => SqlValue::Integer(integer),
                ParsedNumber::Real(real) => SqlValue::Real(real),
                ParsedNumber::Text => SqlValue::Text(text.to_owned()),
            }),
            Rule::Numeric => {
                let read = number.parse::<f64>().is_ok_and(f64::is_finite);
                match read && ParsedNumber::parse(number) == ParsedNumber::Text {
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
    Integer(i64),
    /// A decimal in any common notation: 1.5, 1.50, 123.0, 1e+05.
    Real(f64),
    Text,
}

impl ParsedNumber {
    fn parse(text: &str) -> Self {
        if let Ok(integer) = text.parse::<i64>()
            && integer.to_string() == text
        {
            return Self::Integer(integer);
        }
        // Any other string of digits is a code such as 007, or exceeds 64 bits.
        let decimal = text.contains(['.', 'e', 'E']) && is_number(text);
        match text.parse::<f64>() {
            Ok(real) if decimal => Self::Real(real),
            _ => Self::Text,
        }
    }
}

/// A non-numeric cell in a mostly numeric column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Outlier {
    pub(super) line: usize,
    pub(super) text: String,
    /// Whether it may be a number with thousands separators.
    pub(super) is_ambiguous: bool,
}

/// Statistics about the cells of a column, from which its type is inferred.
#[derive(Debug, Clone, Default)]
pub(super) struct CellSummary {
    /// The first non-numeric cell.
    text: Option<Outlier>,
    texts: usize,
    integers: usize,
    reals: usize,
    /// Whether decimals were written with a comma, and with a point.
    commas: bool,
    points: bool,
    /// Whether an integer is too large to be exact as a REAL.
    has_large_integer: bool,
    /// Whether there was an empty text in quotes.
    empties: bool,
    thousands: Thousands,
}

impl CellSummary {
    /// Adds a cell. `commas` allows a decimal comma.
    pub(super) fn cell(&mut self, line: usize, cell: &Cell, commas: bool) {
        if cell.text.is_empty() {
            self.empties |= cell.quoted;
            return;
        }
        let text = cell.text.trim();
        let shown = || cell.text.chars().take(OUTLIER_CHARS).collect();
        self.thousands.cell(line, text, shown);
        let comma = commas && text.contains(',');
        match ParsedNumber::parse(&with_point(text, comma)) {
            ParsedNumber::Integer(integer) => {
                self.integers += 1;
                self.has_large_integer |= integer.unsigned_abs() > REAL_EXACT;
            }
            ParsedNumber::Real(_) => {
                self.reals += 1;
                self.commas |= comma;
                self.points |= text.contains('.');
            }
            ParsedNumber::Text => {
                self.texts += 1;
                self.text.get_or_insert_with(|| Outlier {
                    line,
                    text: shown(),
                    is_ambiguous: false,
                });
            }
        }
    }

    /// Whether the column uses decimal commas. If it also has points, 1.234 is ambiguous, so the result is false.
    pub(super) fn has_commas(&self) -> bool {
        self.commas && !self.points
    }

    /// Infers a column type that accepts all cells. `empty_texts` says whether `""` is a string.
    pub(super) fn column(&self, name: &str, empty_texts: bool) -> Column {
        let mixed = self.commas && self.points;
        let texts = self.texts > 0 || mixed || (self.empties && empty_texts);
        let declared = match (texts, self.integers > 0, self.reals > 0) {
            _ if self.is_grouped() && !(self.empties && empty_texts) => "REAL",
            (false, _, true) if !self.has_large_integer => "REAL",
            (false, true, false) => "INTEGER",
            _ => "TEXT",
        };
        Column::with_type(name, declared, false, empty_texts, self.has_commas()).for_cells(self)
    }

    /// Whether its numbers are read with thousands separators.
    pub(super) fn is_grouped(&self) -> bool {
        self.thousands.mark(false).is_some()
    }

    /// The first non-numeric cell, if the column is mostly numeric.
    pub(super) fn outlier(&self) -> Option<Outlier> {
        let numbers = self.integers + self.reals;
        let texts_max = (numbers + self.texts) / (NUMBERS_PER_OUTLIER + 1);
        match self.thousands.obstacle(texts_max) {
            Some(((line, text), is_ambiguous)) => Some(Outlier {
                line: *line,
                text: text.clone(),
                is_ambiguous,
            }),
            None => self.text.clone().filter(|_| self.texts <= texts_max),
        }
    }
}

/// Replaces a decimal comma with a point.
fn with_point(text: &str, comma: bool) -> Cow<'_, str> {
    match comma && !text.contains('.') {
        true => Cow::Owned(text.replacen(',', ".", 1)),
        false => Cow::Borrowed(text),
    }
}

/// Whether a string is a decimal number. Leading zeros rule that out, because it may be a postal code or a phone
/// number.
fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
    let padded = matches!(digits, [b'0', b'0'..=b'9', ..]);
    let ends = [digits.first(), digits.last()].map(|end| end.is_some_and(u8::is_ascii_digit));
    ends == [true, true] && !padded && text.parse::<f64>().is_ok_and(f64::is_finite)
}

/// Whether a text is an integer. This includes 5.0, since some programs write integers like that in columns
/// with gaps.
fn is_integer(text: &str) -> bool {
    let integer = match text.split_once('.') {
        Some((integer, zeros)) if zeros.bytes().all(|digit| digit == b'0') => integer,
        _ => text,
    };
    is_number(text) && integer.parse::<i64>().is_ok()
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

    fn inferred_type(cells: &[&str]) -> String {
        let mut stats = CellSummary::default();
        for text in cells {
            stats.cell(1, &cell(text), false);
        }
        stats.column("a", true).declared
    }

    #[test]
    fn column_is_numeric_only_if_all_cells_are() {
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
            assert_eq!(inferred_type(cells), declared, "{cells:?}");
        }
    }

    #[test]
    fn decimal_comma_is_accepted_unless_ambiguous() {
        let summary = |cells: &[&str]| {
            let mut stats = CellSummary::default();
            for text in cells {
                stats.cell(1, &cell(text), true);
            }
            stats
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
            let mut stats = CellSummary::default();
            cells
                .iter()
                .for_each(|text| stats.cell(1, &cell(text), true));
            let column = stats.column("a", true);
            let found = match &column.declared[..] {
                "REAL" => Ok(column.value(&cell(cells[0])).unwrap()),
                _ => Err(stats.outlier().map(|it| it.text)),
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
            let mut stats = CellSummary::default();
            for text in cells {
                stats.cell(1, &cell(text), false);
            }
            let column = Column::with_type("a", "INTEGER", false, true, false).for_cells(&stats);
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
    fn text_in_a_mostly_numeric_column_is_reported() {
        let mut stats = CellSummary::default();
        for (at, text) in ["1.5", "2", "n/a", "3", "4", "5"].iter().enumerate() {
            stats.cell(at + 2, &cell(text), false);
        }
        let outlier = stats.outlier().unwrap();
        assert_eq!((outlier.line, outlier.text.as_str()), (4, "n/a"));
        stats.cell(9, &cell("none"), false);
        assert!(stats.outlier().is_none());
    }

    #[test]
    fn cells_are_converted_by_declared_type() {
        let value = |declared: &str, text: &str| {
            Column::with_type("a", declared, false, false, false).value(&cell(text))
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
    fn empty_quotes_become_empty_string_or_null() {
        let empty = Cell {
            text: String::new(),
            quoted: true,
        };
        let value = |declared, not_null, empty_texts| {
            let column = Column::with_type("a", declared, not_null, empty_texts, false);
            column.value(&empty).unwrap()
        };
        let text = SqlValue::Text(String::new());
        assert_eq!(value("TEXT", false, true), text);
        assert_eq!(value("TEXT", true, false), text);
        assert_eq!(value("TEXT", false, false), SqlValue::Null);
        assert_eq!(value("INTEGER", true, true), SqlValue::Null);
    }
}
