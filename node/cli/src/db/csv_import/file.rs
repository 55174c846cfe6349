//! Parses a CSV file: detects the delimiter and the columns, and validates every row. All of this happens before
//! anything is sent.

use encoding_rs::{Encoding, UTF_8};
use orama_proto::limits::SQL_REQUEST_MAX_BYTES;
use orama_proto::sql::SqlValue;

use super::columns::Column;
use super::inference::{CellSummary, Outlier};
use super::records::{Cell, Record, Records, Unclosed, blank_out_lines, separator};
use crate::args::{ColumnType, DateOrder, Times};
use crate::csv_cell::unescaped;
use crate::db::csv::needs_quotes;
use crate::db::go_times;
use crate::text::{DecodeError, into_text, with_encoding_hint};

/// The size limit of a row: the transaction limit, minus room for the SQL and the per-value overhead.
const ROW_MAX_BYTES: usize = SQL_REQUEST_MAX_BYTES - (64 << 10);
/// The separator of spreadsheets in countries that write decimals with a comma.
const DECIMAL_COMMA_SEPARATOR: char = ';';
/// Characters of a cell that an error shows.
const SHOWN_CHARS: usize = 60;
/// An error within this many rows may come from a title above the header.
const TITLE_ROWS_MAX: usize = 30;

/// Why a file cannot be imported.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CsvError {
    #[error("{}", with_encoding_hint(.0))]
    NotText(DecodeError),
    #[error("it is a workbook; save it as CSV")]
    Workbook,
    #[error("it is JSON, which is not supported; convert it to CSV or SQL")]
    Json,
    #[error("it has no header; the first line must name the columns")]
    Empty,
    #[error("line {0}: a quoted cell has no closing quote")]
    Unclosed(usize),
    #[error(
        "line {line}: it has {cells} cells, separated by {separator:?}, where line {header_line} has {columns}"
    )]
    Length {
        line: usize,
        cells: usize,
        separator: char,
        header_line: usize,
        columns: usize,
    },
    #[error("line {line}: it has {bytes} bytes, the limit is {ROW_MAX_BYTES}")]
    RowTooLarge { line: usize, bytes: usize },
    #[error(
        "line {line}: cell {cell} has a value, but its column has no name in line {header_line}"
    )]
    UnnamedColumn {
        line: usize,
        cell: usize,
        header_line: usize,
    },
    #[error("line {line}: two columns are called {name:?} (SQL names are case-insensitive)")]
    DuplicateColumn { line: usize, name: String },
    #[error("line {line}: the table has no column {name:?}; it has {known}")]
    Unknown {
        line: usize,
        name: String,
        known: String,
    },
    #[error("{0}; if a title precedes the header, skip its lines with --skip-lines N")]
    MaybeTitle(Box<CsvError>),
    #[error("--types names column {name:?}, which line {line} does not have")]
    NoColumn { line: usize, name: String },
    #[error(
        "line {line}: {cell:?} in column {name:?} may have a thousands separator or a decimal mark; name the file's \
         decimal mark with --decimal-mark point or --decimal-mark comma"
    )]
    AmbiguousNumber {
        line: usize,
        cell: String,
        name: String,
    },
    #[error("line {0}: {1:?} does not fit --decimal-mark")]
    OtherMark(usize, String),
    #[error("line {0}: {1}")]
    GoTime(usize, String),
    #[error("line {line}: {cell:?} is not {expected}, as column {name:?} requires ({declared})")]
    Cell {
        line: usize,
        cell: String,
        expected: &'static str,
        name: String,
        declared: String,
    },
}

impl CsvError {
    fn with_title_hint(self) -> Self {
        match self {
            Self::RowTooLarge { .. } => self,
            _ => Self::MaybeTitle(Box::new(self)),
        }
    }
}

impl From<Unclosed> for CsvError {
    fn from(unclosed: Unclosed) -> Self {
        Self::Unclosed(unclosed.line)
    }
}

/// A column of an existing table.
#[derive(Debug, Clone, serde::Deserialize)]
pub(super) struct TableColumn {
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) declared: String,
    pub(super) notnull: i64,
}

/// The user's options for reading a CSV file.
#[derive(Debug, Clone, Default)]
pub(super) struct CsvOptions {
    pub(super) encoding: Option<&'static Encoding>,
    pub(super) separator: Option<char>,
    /// The cell text that means NULL, in addition to an empty cell.
    pub(super) null: Option<String>,
    /// The first line to import.
    pub(super) from: usize,
    /// How many lines above the header are ignored.
    pub(super) skip_lines: usize,
    pub(super) decimal_mark: Option<char>,
    pub(super) date_order: Option<DateOrder>,
    /// Whether the `'` before a formula is data.
    pub(super) verbatim: bool,
    pub(super) times: Option<Times>,
}

/// A CSV file whose rows all match its header.
#[derive(Debug, Default)]
pub(super) struct CsvFile {
    text: String,
    options: CsvOptions,
    separator: char,
    /// The line number of the header.
    header_line: usize,
    /// The names of the columns; empty for a column without one.
    names: Vec<String>,
    /// The cell statistics of each column.
    stats: Vec<CellSummary>,
    /// Whether `""` means an empty string rather than NULL. True if the file quotes cells only where necessary.
    keeps_empty_strings: bool,
    /// Whether the header has a space after every separator. Spaces around unquoted cells are then not data.
    padded: bool,
    /// The first line with an unquoted cell whose leading space is data.
    pub(super) leading_space: Option<usize>,
    pub(super) rows: usize,
    /// The line where the last row begins.
    pub(super) last_line: usize,
    /// Rows with only empty cells.
    pub(super) empty_rows: usize,
}

impl CsvFile {
    /// Reads and checks a whole file.
    ///
    /// # Errors
    /// Returns the first problem in the file.
    pub(super) fn parse(bytes: Vec<u8>, options: CsvOptions) -> Result<Self, CsvError> {
        // Detect workbooks by their magic bytes: ZIP for .xlsx and .ods, OLE for .xls.
        if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
            return Err(CsvError::Workbook);
        }
        let encoding = options.encoding.unwrap_or(UTF_8);
        let mut text = into_text(bytes, encoding).map_err(CsvError::NotText)?;
        blank_out_lines(&mut text, options.skip_lines);
        if is_json(&text) {
            return Err(CsvError::Json);
        }
        let separator = options.separator.unwrap_or_else(|| separator(&text));
        let mut csv_file = Self {
            options,
            separator,
            keeps_empty_strings: true,
            last_line: 1,
            ..Self::default()
        };
        for record in Records::new(&text, separator) {
            let record = record?;
            let is_needlessly_quoted = |cell: &Cell| {
                let needed = needs_quotes(&cell.text)
                    || cell.text.contains(separator)
                    || unescaped(&cell.text).is_some();
                cell.quoted && !needed
            };
            csv_file.keeps_empty_strings &= !record.cells.iter().any(is_needlessly_quoted);
            if csv_file.names.is_empty() {
                csv_file
                    .read_header(&record)
                    .map_err(CsvError::with_title_hint)?;
            } else if !csv_file.is_skipped(&record) {
                let record = csv_file.cleaned(record);
                match csv_file.add(&record) {
                    Err(error) if csv_file.rows < TITLE_ROWS_MAX => {
                        return Err(error.with_title_hint());
                    }
                    result => result?,
                }
            }
        }
        if csv_file.names.is_empty() {
            return Err(CsvError::Empty);
        }
        csv_file.text = text;
        Ok(csv_file)
    }

    /// Reads the names of the columns.
    fn read_header(&mut self, record: &Record) -> Result<(), CsvError> {
        if record.is_blank() {
            return Ok(());
        }
        let names: Vec<String> = record
            .cells
            .iter()
            .map(|cell| {
                self.formula_in(cell)
                    .unwrap_or(&cell.text)
                    .trim()
                    .to_owned()
            })
            .collect();
        for (index, name) in names.iter().enumerate() {
            let before = names.get(..index).unwrap_or_default();
            if !name.is_empty() && before.iter().any(|other| other.eq_ignore_ascii_case(name)) {
                return Err(CsvError::DuplicateColumn {
                    line: record.line,
                    name: name.clone(),
                });
            }
        }
        if names.iter().all(String::is_empty) {
            return Err(CsvError::Empty);
        }
        self.header_line = record.line;
        self.padded = record.padded;
        self.stats =
            vec![CellSummary::new(self.options.decimal_mark, self.options.date_order); names.len()];
        self.names = names;
        Ok(())
    }

    /// Whether to skip a record: it precedes `--from`, or is blank. In a single-column file, a blank line is a NULL row
    /// and is kept.
    fn is_skipped(&self, record: &Record) -> bool {
        record.line < self.options.from || (record.is_blank() && self.names.len() > 1)
    }

    /// The text of a cell that an export has kept from running as a formula.
    fn formula_in<'a>(&self, cell: &'a Cell) -> Option<&'a str> {
        unescaped(&cell.text).filter(|_| !self.options.verbatim)
    }

    /// Removes the padding of unquoted cells and the `'` before formulas, converts times, and empties the cells that mean NULL.
    fn cleaned(&self, mut record: Record) -> Record {
        for cell in record.cells.iter_mut().filter(|cell| !cell.quoted) {
            if self.options.null.as_deref() == Some(cell.text.trim()) {
                cell.text.clear();
            } else if self.padded {
                cell.text = cell.text.trim_matches(' ').to_owned();
            }
        }
        for cell in &mut record.cells {
            if self.formula_in(cell).is_some() {
                cell.text.remove(0);
            }
            if self.options.times == Some(Times::Convert)
                && let Some(time) = go_times::converted(&cell.text)
            {
                cell.text = time;
            }
        }
        record
    }

    /// Checks a row.
    fn add(&mut self, record: &Record) -> Result<(), CsvError> {
        let line = record.line;
        let header_line = self.header_line;
        let columns = self.names.len();
        let cells = record.cells.len();
        let extra_cells = record.cells.get(columns..).unwrap_or_default();
        if cells < columns || extra_cells.iter().any(|cell| !cell.text.is_empty()) {
            return Err(CsvError::Length {
                line,
                cells,
                separator: self.separator,
                header_line,
                columns,
            });
        }
        let bytes = record.cells.iter().map(|cell| cell.text.len()).sum();
        if bytes > ROW_MAX_BYTES {
            return Err(CsvError::RowTooLarge { line, bytes });
        }
        let allows_comma = match self.options.decimal_mark {
            Some(mark) => mark == ',',
            None => self.separator == DECIMAL_COMMA_SEPARATOR,
        };
        for (index, ((cell, name), stats)) in
            (record.cells.iter().zip(&self.names).zip(&mut self.stats)).enumerate()
        {
            if name.is_empty() && !cell.text.is_empty() {
                let cell = index + 1;
                return Err(CsvError::UnnamedColumn {
                    line,
                    cell,
                    header_line,
                });
            }
            if self.options.times.is_none() && go_times::converted(&cell.text).is_some() {
                return Err(CsvError::GoTime(line, go_times::objection(&cell.text)));
            }
            stats.cell(line, cell, allows_comma);
            if !cell.quoted && cell.text.starts_with(' ') {
                self.leading_space.get_or_insert(line);
            }
        }
        self.rows += 1;
        self.last_line = line;
        let empty = record.cells.iter().all(|cell| cell.text.is_empty());
        self.empty_rows += usize::from(empty);
        Ok(())
    }

    /// Infers the columns of a new table. `types` overrides the inferred types.
    ///
    /// # Errors
    /// When there is no such column, or a cell does not fit its type.
    pub(super) fn infer_columns(&self, types: &[ColumnType]) -> Result<Vec<Column>, CsvError> {
        let has_column = |name: &str| {
            self.names
                .iter()
                .any(|header| header.eq_ignore_ascii_case(name))
        };
        if let Some(unknown) = types.iter().find(|given| !has_column(&given.name)) {
            return Err(CsvError::NoColumn {
                line: self.header_line,
                name: unknown.name.clone(),
            });
        }
        let columns = self.names.iter().zip(&self.stats);
        let column = |(name, stats): (&String, &CellSummary)| {
            let mut types = types.iter();
            match types.find(|given| given.name.eq_ignore_ascii_case(name)) {
                Some(ColumnType { declared, .. }) => {
                    let commas = stats.has_commas();
                    Column::with_type(name, declared, false, self.keeps_empty_strings, commas)
                        .with_thousands(&stats.thousands)
                        .with_date_order(stats.dates.order())
                }
                None => stats.column(name, self.keeps_empty_strings),
            }
        };
        let named = columns.filter(|(name, _)| !name.is_empty());
        let columns: Vec<Column> = named.map(column).collect();
        self.check_decimals(&columns)?;
        if !types.is_empty() {
            self.check(&columns)?;
        }
        Ok(columns)
    }

    /// Rejects a column whose cells would be read as decimals, although they may have thousands separators.
    fn check_decimals(&self, columns: &[Column]) -> Result<(), CsvError> {
        let named = self.names.iter().zip(&self.stats);
        let stats = named.filter(|(name, _)| !name.is_empty()).map(|(_, it)| it);
        for (column, stats) in columns.iter().zip(stats) {
            let is_misread = |(_, cell): &&(usize, String)| {
                cell.contains(['.', ',']) && column.reads_as_decimal(cell)
            };
            if let Some((line, cell)) = stats.thousands.contradicting_cell().filter(is_misread) {
                return Err(CsvError::OtherMark(*line, cell.clone()));
            }
            // Exports of databases are separated by commas, and have a decimal point.
            let ambiguous = stats.thousands.ambiguous_cell(self.separator == ',');
            if let Some((line, cell)) = ambiguous.filter(|(_, it)| column.reads_as_decimal(it)) {
                return Err(CsvError::AmbiguousNumber {
                    line: *line,
                    cell: cell.clone(),
                    name: column.name.clone(),
                });
            }
        }
        Ok(())
    }

    /// The mostly numeric columns, each with its first non-numeric cell.
    pub(super) fn outliers(&self) -> impl Iterator<Item = (&str, Outlier)> {
        let columns = self.names.iter().zip(&self.stats);
        columns.filter_map(|(name, stats)| Some((name.as_str(), stats.outlier()?)))
    }

    fn check(&self, columns: &[Column]) -> Result<(), CsvError> {
        self.rows(columns).try_for_each(|row| row.map(drop))
    }

    /// Matches the file's columns to an existing table's columns by name.
    ///
    /// # Errors
    /// When the table has no such column, or a cell does not fit its type.
    pub(super) fn match_columns(&self, table: &[TableColumn]) -> Result<Vec<Column>, CsvError> {
        let column = |(name, stats): (&String, &CellSummary)| {
            let has_name = |known: &&TableColumn| known.name.eq_ignore_ascii_case(name);
            let Some(known) = table.iter().find(has_name) else {
                let names: Vec<&str> = table.iter().map(|known| known.name.as_str()).collect();
                return Err(CsvError::Unknown {
                    line: self.header_line,
                    name: name.clone(),
                    known: names.join(", "),
                });
            };
            let not_null = known.notnull != 0;
            let name = &known.name;
            let declared = &known.declared;
            let commas = stats.has_commas();
            let column =
                Column::with_type(name, declared, not_null, self.keeps_empty_strings, commas);
            Ok(column
                .with_thousands(&stats.thousands)
                .with_date_order(stats.dates.order()))
        };
        let named = self
            .names
            .iter()
            .zip(&self.stats)
            .filter(|(name, _)| !name.is_empty());
        let columns: Vec<Column> = named.map(column).collect::<Result<_, _>>()?;
        self.check_decimals(&columns)?;
        self.check(&columns)?;
        Ok(columns)
    }

    /// The rows as values of these columns, each with its line.
    pub(super) fn rows<'a>(
        &'a self,
        columns: &'a [Column],
    ) -> impl Iterator<Item = Result<(usize, Vec<SqlValue>), CsvError>> + 'a {
        let records = Records::new(&self.text, self.separator);
        records
            .skip_while(|record| !matches!(record, Ok(record) if record.line == self.header_line))
            .skip(1)
            .filter(|record| !matches!(record, Ok(record) if self.is_skipped(record)))
            .map(move |record| {
                let record = self.cleaned(record?);
                let cells = record.cells.iter().zip(&self.names);
                let named = cells.filter(|(_, name)| !name.is_empty());
                let value = |((cell, _), column): ((&Cell, &String), &Column)| {
                    column.value(cell).map_err(|expected| CsvError::Cell {
                        line: record.line,
                        cell: cell.text.chars().take(SHOWN_CHARS).collect(),
                        expected,
                        name: column.name.clone(),
                        declared: column.declared.clone(),
                    })
                };
                let values: Result<Vec<SqlValue>, CsvError> =
                    named.zip(columns).map(value).collect();
                Ok((record.line, values?))
            })
    }
}

/// Whether the text begins like a JSON object or a list of records, and unlike a header such as `[id],[name]`.
fn is_json(text: &str) -> bool {
    let mut start = text.chars().filter(|character| !character.is_whitespace());
    matches!(
        (start.next(), start.next()),
        (Some('{'), Some('"')) | (Some('['), Some('{' | '[' | '"'))
    )
}
