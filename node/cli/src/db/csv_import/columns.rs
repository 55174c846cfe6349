//! Converts CSV cells to SQL values by their column's type. A cell that cannot be converted losslessly becomes text or
//! is rejected.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::sql::{SqlValue, quote_identifier};

use super::dates;
use super::numbers::{ParsedNumber, is_integer, is_number, with_decimal_point};
use super::records::Cell;
use super::thousands::{self, Thousands};
use crate::args::DateOrder;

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
    /// Dates, with or without a time, and numbers.
    Time,
    /// SQLite converts texts that look like numbers. Others stay text.
    Numeric,
}

/// Maps substrings of type names to rules. The first match wins. The first eight are SQLite's affinity rules.
const BY_TYPE: [(&str, Rule); 13] = [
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
    ("DATE", Rule::Time),
    ("TIMESTAMP", Rule::Time),
];

/// A column of the target table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    /// The declared type.
    pub(super) declared: String,
    rule: Rule,
    /// Whether `""` means an empty string or BLOB instead of NULL.
    keeps_empty_strings: bool,
    /// Whether its decimals are written with a comma.
    has_decimal_commas: bool,
    /// The decimal mark, if its numbers have thousands separators.
    grouped_decimal_mark: Option<char>,
    date_order: Option<DateOrder>,
}

impl Column {
    /// Creates a column with a declared type. `keeps_empty_strings` says whether the file distinguishes an empty string
    /// from NULL.
    pub(super) fn with_type(
        name: &str,
        declared: &str,
        not_null: bool,
        keeps_empty_strings: bool,
        has_decimal_commas: bool,
    ) -> Self {
        let upper = declared.to_ascii_uppercase();
        let found = BY_TYPE.iter().find(|(part, _)| upper.contains(part));
        let rule = match found {
            Some((_, rule)) => *rule,
            None if upper.is_empty() || upper == "ANY" => Rule::Untyped,
            None => Rule::Numeric,
        };
        let accepts_strings = matches!(rule, Rule::Text | Rule::Bytes | Rule::Untyped);
        Self {
            name: name.to_owned(),
            declared: declared.to_owned(),
            rule,
            // In a NOT NULL column, `""` can only mean an empty string.
            keeps_empty_strings: accepts_strings && (keeps_empty_strings || not_null),
            has_decimal_commas,
            grouped_decimal_mark: None,
            date_order: None,
        }
    }

    /// Enables thousands separators if the column's cells use them.
    pub(super) fn with_thousands(mut self, thousands: &Thousands) -> Self {
        self.grouped_decimal_mark =
            thousands.mark(matches!(self.rule, Rule::Integer | Rule::Number));
        self
    }

    pub(super) fn with_date_order(self, date_order: Option<DateOrder>) -> Self {
        Self { date_order, ..self }
    }

    pub(super) fn holds_times(&self) -> bool {
        self.rule == Rule::Time
    }

    /// Whether the mark in a cell such as `1.200` would be taken for a decimal mark.
    pub(super) fn reads_as_decimal(&self, text: &str) -> bool {
        matches!(
            self.rule,
            Rule::Integer | Rule::Number | Rule::Untyped | Rule::Numeric
        ) && self.grouped_decimal_mark.is_none()
            && is_number(&with_decimal_point(text, self.has_decimal_commas))
    }

    /// Name and type for CREATE TABLE.
    pub(super) fn definition(&self) -> String {
        format!("{} {}", quote_identifier(&self.name), self.declared)
    }

    /// Converts a cell.
    ///
    /// # Errors
    /// The kind of value that was expected.
    pub(super) fn value(&self, cell: &Cell) -> Result<SqlValue, &'static str> {
        let text = cell.text.as_str();
        if text.is_empty() {
            return Ok(match self.rule {
                _ if !self.keeps_empty_strings || !cell.quoted => SqlValue::Null,
                Rule::Bytes => SqlValue::Blob(Vec::new()),
                _ => SqlValue::Text(String::new()),
            });
        }
        let ungrouped = self
            .grouped_decimal_mark
            .and_then(|mark| thousands::plain(text.trim(), mark));
        let number = ungrouped.map_or_else(
            || with_decimal_point(text.trim(), self.has_decimal_commas),
            Cow::Owned,
        );
        let number = number.as_ref();
        let as_text = || Ok(SqlValue::Text(text.to_owned()));
        // Numbers are sent as text, which SQLite converts as exactly as the column allows.
        let as_number = || Ok(SqlValue::Text(number.to_owned()));
        match self.rule {
            Rule::Text => as_text(),
            Rule::Integer if is_integer(number) => as_number(),
            Rule::Integer => Err("a whole number"),
            Rule::Number if is_number(number) => as_number(),
            Rule::Number => Err("a plain number, without a unit or leading zeros"),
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
            Rule::Time | Rule::Numeric => {
                let parses_as_float = number.parse::<f64>().is_ok_and(f64::is_finite);
                if !parses_as_float && self.rule == Rule::Time {
                    dates::converted(text.trim(), self.date_order).map(SqlValue::Text)
                } else if !parses_as_float {
                    as_text()
                } else if ParsedNumber::parse(number) == ParsedNumber::Text {
                    Err("stored unchanged by this type (use TEXT)")
                } else {
                    as_number()
                }
            }
        }
    }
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
        let value = |declared, not_null, keeps_empty_strings| {
            let column = Column::with_type("a", declared, not_null, keeps_empty_strings, false);
            column.value(&empty).unwrap()
        };
        let text = SqlValue::Text(String::new());
        assert_eq!(value("TEXT", false, true), text);
        assert_eq!(value("TEXT", true, false), text);
        assert_eq!(value("TEXT", false, false), SqlValue::Null);
        assert_eq!(value("INTEGER", true, true), SqlValue::Null);
    }
}
