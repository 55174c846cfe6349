//! Tests of CSV parsing and of interrupted imports.

use encoding_rs::WINDOWS_1252;

use super::file::{CsvError, CsvFile};
use super::*;
use crate::args::ColumnType;
use crate::harness::{CommandOutcome, run_mocked};

fn csv(text: &str) -> Result<CsvFile, CsvError> {
    CsvFile::parse(text.as_bytes().to_vec(), CsvOptions::default())
}

fn inferred_columns(text: &str) -> String {
    let columns: Vec<String> = csv(text)
        .unwrap()
        .infer_columns(&[])
        .unwrap()
        .iter()
        .map(Column::definition)
        .collect();
    columns.join(", ")
}

fn table_columns(columns: &[(&str, &str)]) -> Vec<TableColumn> {
    let column = |(name, declared): &(&str, &str)| TableColumn {
        name: (*name).to_owned(),
        declared: (*declared).to_owned(),
        notnull: 0,
    };
    columns.iter().map(column).collect()
}

#[test]
fn columns_are_inferred_from_header_and_cells() {
    for (text, columns) in [
        (
            "id,name,zip\n1,Ada,01234\n2,,99999\n",
            r#""id" INTEGER, "name" TEXT, "zip" TEXT"#,
        ),
        (
            "\n  \n id ;\"a;\"\"b\"\"\"\r\n1,5;2.5\r\n\r\n",
            r#""id" REAL, "a;""b""" REAL"#,
        ),
        // A column without a name and without values is ignored.
        ("a,b,,\n1,2,,\n3,4,,\n", r#""a" INTEGER, "b" INTEGER"#),
        ("a,b\n1,2,\n", r#""a" INTEGER, "b" INTEGER"#),
        // `""` is an empty string if the file quotes only where necessary.
        ("a,b\n1,\"\"\n2,3\n", r#""a" INTEGER, "b" TEXT"#),
        (
            "\"a\",\"b\"\n\"1\",\"\"\n\"2\",\"3\"\n",
            r#""a" INTEGER, "b" INTEGER"#,
        ),
        ("a\n", r#""a" TEXT"#),
    ] {
        assert_eq!(inferred_columns(text), columns, "{text:?}");
    }
}

#[test]
fn spaces_are_padding_if_the_header_has_one_after_every_separator() {
    use orama_proto::sql::SqlValue::{Null, Text};
    for (text, code, warning) in [
        ("town, code\nBath, 0117\n", Some("0117"), None),
        ("town  ;  code\nBath  ;  0117 \n", Some("0117"), None),
        ("\"town\", \"code\"\n\"Bath\", 0117\n", Some("0117"), None),
        ("town, code\nBath, \" 0117\"\n", Some(" 0117"), None),
        ("town, code\nBath, \n", None, None),
        ("town,code\nBath, 0117\n", Some(" 0117"), Some(2)),
        ("town,\" code\"\nBath,\" 0117\"\n", Some(" 0117"), None),
    ] {
        let csv = csv(text).unwrap();
        let columns = csv.infer_columns(&[]).unwrap();
        let (_, row) = csv.rows(&columns).next().unwrap().unwrap();
        let code = code.map_or(Null, |code| Text(code.into()));
        assert_eq!(row, [Text("Bath".into()), code], "{text:?}");
        assert_eq!(csv.leading_space, warning, "{text:?}");
    }
}

#[test]
fn malformed_csv_error_names_the_line() {
    for (text, expected) in [
        ("", "has no header"),
        (",,\n1,2,3", "has no header"),
        ("a,A\n1,2", "line 1: two columns are called \"A\""),
        ("a,b\n1,\"2\n3\"\n4\n", "line 4: it has 1 cells"),
        ("a,b\n1,2,3\n", "line 2: it has 3 cells"),
        ("a,,b\n1,,2\n1,x,2\n", "line 3: cell 2 has a value"),
        ("A title\na;b\n1;2\n", "line 2: it has 2 cells"),
        ("A title;\na;b\n1;2\n", "line 2: cell 2 has a value"),
        ("a,b\n1,\"2\n3,4\n", "line 2: a quoted cell"),
        ("PK\u{3}\u{4} and so on", "workbook"),
    ] {
        let error = csv(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text:?}: {error}");
    }
    let legacy_bytes = b"a\ncaf\xe9\n".to_vec();
    let error = CsvFile::parse(legacy_bytes.clone(), CsvOptions::default())
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("line 2") && error.contains("--encoding"),
        "{error}"
    );
    let windows = CsvOptions {
        encoding: Some(WINDOWS_1252),
        ..CsvOptions::default()
    };
    assert_eq!(CsvFile::parse(legacy_bytes, windows).unwrap().rows, 1);
}

#[test]
fn title_lines_are_skipped_and_line_numbers_stay() {
    for title in [
        "Sales\n\n",
        "Sales;;\r\n;;\r\n",
        "Sales, costs, tax, total\rof 2026\r",
        "\"An open quote\nx\n",
        "sep=;\nSales\n",
    ] {
        let text = format!("{title}a;b\n1;2\n");
        let error = csv(&text).unwrap_err().to_string();
        let names_flag = error.contains("--skip-lines");
        assert!(names_flag || title.starts_with('"'), "{title:?}: {error}");
        let skipping = |skip_lines| {
            let options = CsvOptions {
                skip_lines,
                ..CsvOptions::default()
            };
            CsvFile::parse(text.clone().into_bytes(), options)
        };
        let file = skipping(2).unwrap();
        let columns = file.infer_columns(&[]).unwrap();
        let rows: Vec<_> = file.rows(&columns).map(Result::unwrap).collect();
        let values = ["1", "2"].map(|it| orama_proto::sql::SqlValue::Text(it.into()));
        assert_eq!(rows, [(4, values.to_vec())], "{title:?}");
        assert_eq!(skipping(usize::MAX).unwrap_err(), CsvError::Empty);
    }
}

#[test]
fn types_flag_overrides_inferred_types() {
    let text = "id,zip,amount\n1,1010,NA\n2,2020,1.5\n";
    let types = |pairs: &[(&str, &str)]| -> Vec<ColumnType> {
        let column_type = |(name, declared): &(&str, &str)| ColumnType {
            name: (*name).to_owned(),
            declared: (*declared).to_owned(),
        };
        pairs.iter().map(column_type).collect()
    };
    let options = CsvOptions {
        null: Some("NA".into()),
        ..CsvOptions::default()
    };
    let csv = CsvFile::parse(text.as_bytes().to_vec(), options).unwrap();
    let columns = csv.infer_columns(&types(&[("ZIP", "TEXT")])).unwrap();
    let declared: Vec<&str> = columns.iter().map(|c| c.declared.as_str()).collect();
    assert_eq!(declared, ["INTEGER", "TEXT", "REAL"]);
    for (invalid, expected) in [
        (
            ("amount", "INTEGER"),
            "line 3: \"1.5\" is not a whole number",
        ),
        (("price", "REAL"), "\"price\", which line 1 does not have"),
    ] {
        let error = csv
            .infer_columns(&types(&[invalid]))
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn csv_header_is_matched_to_existing_columns() {
    let table = table_columns(&[("name", "TEXT"), ("Age", "INTEGER"), ("born", "")]);
    let parse = |text| csv(text).unwrap();
    let people = parse("age,NAME\n7,007\n,\n");
    let columns = people.match_columns(&table).unwrap();
    let names: Vec<&str> = columns.iter().map(|c| c.name.as_str()).collect();
    assert_eq!(names, ["Age", "name"]);
    assert_eq!(people.empty_rows, 1);
    for (text, expected) in [
        (
            "nick,age\na,1\n",
            "line 1: the table has no column \"nick\"; it has name, Age, born",
        ),
        (
            "name,age\na,1\nb,n/a\n",
            "line 3: \"n/a\" is not a whole number",
        ),
    ] {
        let error = parse(text).match_columns(&table).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

const OK: (u16, &str) = (200, r#"{"rows_affected":0}"#);
const NO_TABLE: (u16, &str) = (200, r#"{"items":[]}"#);
const NO_STAGING_TABLE: (u16, &str) = (
    400,
    r#"{"ok":false,"error":{"code":"VALIDATION_FAILED","message":"no such table: orama_import_t","retryable":false}}"#,
);
const LOST: (u16, &str) = (
    503,
    r#"{"error":{"code":"UNAVAILABLE","message":"lost","retryable":false}}"#,
);

async fn import(responses: Vec<(u16, &str)>) -> CommandOutcome {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.csv");
    std::fs::write(&file, "a,b\n1,x\n2,y\n").unwrap();
    let path = file.display().to_string();
    run_mocked(&["db", "import", &path, "--table", "t"], responses).await
}

/// The cells of the first column, as they are sent to a new table or one with this type.
fn first_column(text: &str, declared: Option<&str>, options: CsvOptions) -> Result<String, String> {
    let read = || {
        let file = CsvFile::parse(text.as_bytes().to_vec(), options)?;
        let columns = match declared {
            Some(declared) => file.match_columns(&table_columns(&[("a", declared), ("b", "")]))?,
            None => file.infer_columns(&[])?,
        };
        let rows = file.rows(&columns).map(|row| match &row?.1[0] {
            orama_proto::sql::SqlValue::Text(text) => Ok(text.to_string()),
            other => Ok(format!("{other:?}")),
        });
        Ok::<_, CsvError>(rows.collect::<Result<Vec<_>, CsvError>>()?.join("|"))
    };
    read().map_err(|error| error.to_string())
}

fn assert_read(actual: Result<String, String>, expected: Result<&str, &str>, text: &str) {
    match (&actual, expected) {
        (Ok(cells), Ok(expected)) if cells == expected => {}
        (Err(error), Err(expected)) if error.contains(expected) => {}
        _ => panic!("{text:?} gave {actual:?}, not {expected:?}"),
    }
}

#[test]
fn numbers_are_converted_only_if_one_reading_fits() {
    let thousand = "a;b\n950;x\n1.200;x\n";
    for (text, declared, decimal_mark, expected) in [
        (thousand, None, None, Err("line 3: \"1.200\" in column")),
        (thousand, Some("REAL"), None, Err("--decimal-mark")),
        (thousand, None, Some(','), Ok("950|1200")),
        (thousand, None, Some('.'), Ok("950|1.200")),
        (
            "a;b\n1.200;x\n1.5;x\n",
            Some("REAL"),
            Some(','),
            Err("line 3: \"1.5\" does not fit"),
        ),
        (
            "a,b\n3,x\n1.125,x\n",
            Some("INTEGER"),
            None,
            Err("not a whole number"),
        ),
        (thousand, Some("INTEGER"), Some(','), Ok("950|1200")),
        (thousand, Some("TEXT"), None, Ok("950|1.200")),
        (
            "a;b\n1.200,5;x\n1.200;x\n",
            Some("REAL"),
            None,
            Ok("1200.5|1200"),
        ),
        ("a;b\n1,5;x\n1,200;x\n", None, None, Ok("1.5|1.200")),
        ("a,b\n950,x\n1.200,x\n", None, None, Err("--decimal-mark")),
        ("a,b\n950,x\n1.234,x\n", None, None, Ok("950|1.234")),
    ] {
        let options = CsvOptions {
            decimal_mark,
            ..CsvOptions::default()
        };
        assert_read(first_column(text, declared, options), expected, text);
    }
}

#[test]
fn dates_are_converted_only_if_one_reading_fits() {
    use crate::args::DateOrder::{Dmy, Mdy};
    for (cells, date_order, expected) in [
        ("25.11.2026|03.04.2026", None, Ok("2026-11-25|2026-04-03")),
        ("03.04.2026 9:05", None, Ok("2026-04-03 09:05:00")),
        ("03/04/2026|11/25/2026", None, Ok("2026-03-04|2026-11-25")),
        ("03/04/2026|25/11/2026", None, Ok("2026-04-03|2026-11-25")),
        ("2026-11-25 10:00:00", None, Ok("2026-11-25 10:00:00")),
        ("03/04/2026", None, Err("--date-order")),
        ("03/04/2026", Some(Dmy), Ok("2026-04-03")),
        ("03/04/2026", Some(Mdy), Ok("2026-03-04")),
        ("25/11/2026|11/25/2026", None, Err("line 3")),
        ("11/25/2026|03.04.2026", None, Err("line 2")),
        ("2026-25-11", None, Err("line 2")),
        ("31.02.2026", None, Err("line 2")),
        ("25.11.26", None, Err("four digits")),
        ("soon", None, Err("line 2")),
    ] {
        let text = format!("a;b\n{};x\n", cells.replace('|', ";x\n"));
        let options = CsvOptions {
            date_order,
            ..CsvOptions::default()
        };
        assert_read(
            first_column(&text, Some("DATETIME"), options),
            expected,
            &text,
        );
    }
}

#[test]
fn a_time_with_a_zone_is_converted_or_kept_on_request() {
    use crate::args::Times::{Convert, Keep};
    let text = "a;b\n2026-01-02 03:04:05+01:00;x\n";
    for (times, expected) in [
        (None, Err("--times convert")),
        (Some(Convert), Ok("2026-01-02 02:04:05")),
        (Some(Keep), Ok("2026-01-02 03:04:05+01:00")),
    ] {
        let options = CsvOptions {
            times,
            ..CsvOptions::default()
        };
        assert_read(
            first_column(text, Some("DATETIME"), options),
            expected,
            text,
        );
    }
}

#[test]
fn json_is_not_read_as_csv() {
    for text in [
        "{\"a\":1,\"b\":2}\n{\"a\":3,\"b\":4}\n",
        "[\n {\"a\": 1}\n]",
    ] {
        assert_eq!(csv(text).unwrap_err(), CsvError::Json);
    }
    assert_eq!(csv("[id],[name]\n1,Ada\n").unwrap().rows, 1);
}

#[tokio::test]
async fn new_table_is_staged_and_then_renamed() {
    let outcome = import(vec![NO_TABLE, OK, OK, OK]).await;
    outcome.result.unwrap();
    assert_eq!(
        outcome.out,
        "Created table \"t\"(\"a\" INTEGER, \"b\" TEXT). --types COLUMN=TYPE chooses another type.\nImported 2 row(s).\n"
    );
    let last = outcome.requests.last().unwrap();
    let rename = r#"{"sql":"ALTER TABLE \"orama_import_t\" RENAME TO \"t\""}"#;
    assert!(last.ends_with(rename), "{last}");
    assert!(
        outcome.requests[2].contains(r#""args":["1","x","2","y"]"#),
        "{}",
        outcome.requests[2]
    );
}

#[tokio::test]
async fn outcome_is_determined_after_a_lost_response() {
    // The staging table no longer exists, so the rows were committed.
    let committed = import(vec![NO_TABLE, OK, OK, LOST, NO_STAGING_TABLE]).await;
    committed.result.unwrap();
    assert!(committed.out.contains("Imported 2"), "{}", committed.out);
    // The rows were not committed.
    for responses in [
        vec![NO_TABLE, OK, OK, LOST, OK],
        vec![NO_TABLE, OK, LOST, OK],
        vec![NO_TABLE, OK, LOST, NO_STAGING_TABLE],
    ] {
        let failed = import(responses).await;
        let error = failed.result.unwrap_err().to_string();
        assert!(error.contains("lost; nothing was imported"), "{error}");
    }
    let unknown = import(vec![NO_TABLE, OK, OK, LOST, LOST]).await;
    let error = unknown.result.unwrap_err().to_string();
    assert!(
        error.contains("if table \"orama_import_t\" still exists"),
        "{error}"
    );
}

#[tokio::test]
async fn concurrent_import_keeps_its_staging_table() {
    let exists = r#"{"error":{"code":"VALIDATION_FAILED","message":"table \"orama_import_t\" already exists"}}"#;
    let rejected = import(vec![NO_TABLE, (400, exists)]).await;
    let hint = rejected.result.unwrap_err().hint().unwrap();
    assert!(hint.contains("DROP TABLE"), "{hint}");
    assert_eq!(rejected.requests.len(), 2);
}

#[tokio::test]
async fn table_option_must_match_the_file_type() {
    for (words, expected) in [
        (
            &["a.sql", "--table", "t"][..],
            "--table is only for CSV files",
        ),
        (&["a.csv"], "a CSV file needs --table"),
    ] {
        let line: Vec<&str> = ["db", "import"]
            .into_iter()
            .chain(words.iter().copied())
            .collect();
        let error = run_mocked(&line, Vec::new()).await.result.unwrap_err();
        assert_eq!(error.exit(), Some(crate::error::Exit::Usage));
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn rejected_commit_fails_even_if_the_staging_table_is_gone() {
    let outcome = import(vec![NO_TABLE, OK, OK, NO_STAGING_TABLE, NO_STAGING_TABLE]).await;
    let error = outcome.result.unwrap_err().to_string();
    assert!(error.contains("nothing was imported"), "{error}");
}
