//! Infers the type of a CSV column from all its cells.

use super::columns::Column;
use super::dates::Dates;
use super::numbers::{ParsedNumber, with_decimal_point};
use super::records::Cell;
use super::thousands::Thousands;
use crate::args::DateOrder;

/// Integers up to this are exact as a REAL.
const EXACT_REAL_MAX: u64 = 1 << 53;
/// How many characters of a non-numeric cell a warning shows.
const OUTLIER_CHARS: usize = 20;
/// A column with at least this many numbers per text cell was probably meant to be numeric, and gets a warning.
const NUMBERS_PER_OUTLIER: usize = 5;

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
    text_count: usize,
    integer_count: usize,
    real_count: usize,
    /// Whether any cell has a decimal comma. `saw_point` is the same for a decimal point.
    saw_comma: bool,
    saw_point: bool,
    /// Whether an integer is too large to be exact as a REAL.
    has_large_integer: bool,
    /// Whether there was an empty text in quotes.
    has_quoted_empty: bool,
    pub(super) thousands: Thousands,
    pub(super) dates: Dates,
}

impl CellSummary {
    pub(super) fn new(decimal_mark: Option<char>, date_order: Option<DateOrder>) -> Self {
        Self {
            thousands: Thousands::new(decimal_mark),
            dates: Dates::new(date_order),
            ..Self::default()
        }
    }

    /// Adds a cell. `allows_comma` allows a decimal comma.
    pub(super) fn cell(&mut self, line: usize, cell: &Cell, allows_comma: bool) {
        self.dates.cell(cell.text.trim());
        if cell.text.is_empty() {
            self.has_quoted_empty |= cell.quoted;
            return;
        }
        let text = cell.text.trim();
        let excerpt = || cell.text.chars().take(OUTLIER_CHARS).collect();
        self.thousands.cell(line, text, excerpt);
        let has_comma = allows_comma && text.contains(',');
        match ParsedNumber::parse(&with_decimal_point(text, has_comma)) {
            ParsedNumber::Integer(integer) => {
                self.integer_count += 1;
                self.has_large_integer |= integer.unsigned_abs() > EXACT_REAL_MAX;
            }
            ParsedNumber::Real(_) => {
                self.real_count += 1;
                self.saw_comma |= has_comma;
                self.saw_point |= text.contains('.');
            }
            ParsedNumber::Text => {
                self.text_count += 1;
                self.text.get_or_insert_with(|| Outlier {
                    line,
                    text: excerpt(),
                    is_ambiguous: false,
                });
            }
        }
    }

    /// Whether the column uses decimal commas. If it also has points, 1.234 is ambiguous, so the result is false.
    pub(super) fn has_commas(&self) -> bool {
        self.saw_comma && !self.saw_point
    }

    /// Infers a column type that accepts all cells. `keeps_empty_strings` says whether `""` is a string.
    pub(super) fn column(&self, name: &str, keeps_empty_strings: bool) -> Column {
        let has_mixed_marks = self.saw_comma && self.saw_point;
        let has_text = self.text_count > 0
            || has_mixed_marks
            || (self.has_quoted_empty && keeps_empty_strings);
        let declared = match (has_text, self.integer_count > 0, self.real_count > 0) {
            _ if self.is_grouped() && !(self.has_quoted_empty && keeps_empty_strings) => "REAL",
            (false, _, true) if !self.has_large_integer => "REAL",
            (false, true, false) => "INTEGER",
            _ => "TEXT",
        };
        let commas = self.has_commas();
        Column::with_type(name, declared, false, keeps_empty_strings, commas)
            .with_thousands(&self.thousands)
    }

    /// Whether its numbers are read with thousands separators.
    fn is_grouped(&self) -> bool {
        self.thousands.mark(false).is_some()
    }

    /// The first non-numeric cell, if the column is mostly numeric.
    pub(super) fn outlier(&self) -> Option<Outlier> {
        let numbers = self.integer_count + self.real_count;
        let texts_max = (numbers + self.text_count) / (NUMBERS_PER_OUTLIER + 1);
        match self.thousands.obstacle(texts_max) {
            Some(((line, text), is_ambiguous)) => Some(Outlier {
                line: *line,
                text: text.clone(),
                is_ambiguous,
            }),
            None => self.text.clone().filter(|_| self.text_count <= texts_max),
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::sql::SqlValue;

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
    fn thousands_separators_are_parsed_unless_ambiguous() {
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
            let column = Column::with_type("a", "INTEGER", false, true, false)
                .with_thousands(&stats.thousands);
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
}
