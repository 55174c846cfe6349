use super::*;

const ALL: Caps = Caps {
    rows: 100,
    bytes: 1 << 20,
};

fn rows(sql: &str, caps: Caps) -> Rows {
    crate::raw::register().unwrap();
    let conn = rusqlite::Connection::open_in_memory().unwrap();
    let mut statement = conn.prepare(sql).unwrap();
    collect(&mut statement, RowFormat::Objects, caps).unwrap()
}

fn json(rows: &Rows) -> &str {
    let text = std::str::from_utf8(&rows.json).unwrap();
    let read: serde_json::Value = serde_json::from_str(text).unwrap();
    assert_eq!(read.as_array().unwrap().len() as u64, rows.count);
    text
}

#[test]
fn writes_rows_as_objects() {
    let result = rows(
        "SELECT 1 AS a, 'x' AS \"b\"\"c\", NULL AS d, x'00ff' AS e, 0.5 AS f
         UNION ALL SELECT 9223372036854775807, '', -9223372036854775808, x'', -1e999",
        ALL,
    );
    assert_eq!(
        json(&result),
        "[{\"a\":1,\"b\\\"c\":\"x\",\"d\":null,\"e\":\"AP8=\",\"f\":0.5},\
         {\"a\":9223372036854775807,\"b\\\"c\":\"\",\"d\":-9223372036854775808,\"e\":\"\",\
         \"f\":\"-Infinity\"}]"
    );
    assert_eq!(result.columns, ["a", "b\"c", "d", "e", "f"]);
    assert!(!result.truncated);
    let none = rows("SELECT 1 AS a, 2 AS a WHERE 0", ALL);
    assert_eq!(json(&none), "[]");
    assert_eq!(none.columns, ["a", "a:1"]);
}

#[test]
fn duplicate_column_names_are_numbered() {
    let names = |sql| rows(sql, ALL).columns;
    assert_eq!(names("SELECT 1 a, 2 a, 3 a"), ["a", "a:1", "a:2"]);
    assert_eq!(
        names("SELECT 1 a, 2 a, 3 \"a:1\", 4 a, 5 \"a:1\""),
        ["a", "a:2", "a:1", "a:3", "a:1:1"]
    );
    let many: Vec<String> = (0..2000).map(|_| "1 a".to_owned()).collect();
    let columns = names(&format!("SELECT {}", many.join(",")));
    assert_eq!(columns[1999], "a:1999");
}

#[test]
fn results_are_truncated_at_the_limits() {
    // The query is infinite, so it returns only if collection stops at the limit.
    let endless = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT x FROM c";
    let caps = |rows, bytes| Caps { rows, bytes };
    let result = rows(endless, caps(3, 1 << 20));
    assert_eq!(json(&result), r#"[{"x":1},{"x":2},{"x":3}]"#);
    assert!(result.truncated);
    for bytes in 0..64 {
        let result = rows(endless, caps(1000, bytes));
        json(&result);
        assert!(result.truncated);
        assert!(result.json.len() <= bytes.max(2), "{bytes}");
        // As many as fit beside the name.
        let left = bytes.saturating_sub(NAME_BYTES + 1);
        let count = result.count as usize;
        assert_eq!(count, left.saturating_sub(1) / 8, "{bytes}");
        assert_eq!(result.columns.is_empty(), bytes <= NAME_BYTES, "{bytes}");
    }
    let exact = rows(
        "SELECT 1 AS x UNION ALL SELECT 2",
        caps(2, 17 + NAME_BYTES + 1),
    );
    assert_eq!(json(&exact), r#"[{"x":1},{"x":2}]"#);
    assert!(!exact.truncated);
}

#[test]
fn column_names_count_against_the_size_limit() {
    let names: Vec<String> = (0..2000)
        .map(|n| format!("{n} AS {}{n}", "x".repeat(100)))
        .collect();
    let caps = |bytes| Caps { rows: 10, bytes };
    for end in ["", " WHERE 0"] {
        let sql = format!("SELECT {}{end}", names.join(","));
        let result = rows(&sql, caps(200_000));
        assert_eq!(json(&result), "[]");
        assert!(result.truncated && result.columns.is_empty(), "{end}");
        let result = rows(&sql, caps(1 << 20));
        assert!(!result.truncated && result.columns.len() == 2000);
        assert!(bytes_of(&result) > 200_000);
    }
}

#[test]
fn one_row_cannot_be_larger_than_the_cap() {
    let big = "SELECT printf('%.*c', 900000, 'x') AS a, printf('%.*c', 900000, 'x') AS b";
    let result = rows(
        big,
        Caps {
            rows: 10,
            bytes: 1_000_000,
        },
    );
    assert_eq!(json(&result), "[]");
    assert!(result.truncated);
    assert!(result.json.capacity() < 4_000_000);
}

#[test]
fn older_rules_leave_the_prefix_of_declared_types_in_the_statement() {
    use orama_proto::sql::SqlRules;
    let typed = format!("{}SELECT 1", RowFormat::TypedArrays.prefix());
    for (rules, expected) in [
        (
            SqlRules::DeclaredTypes,
            (RowFormat::TypedArrays, "SELECT 1"),
        ),
        (SqlRules::KeptCounters, (RowFormat::Arrays, "\0SELECT 1")),
        (SqlRules::First, (RowFormat::Objects, "\0\0SELECT 1")),
    ] {
        assert_eq!(RowFormat::under(rules, &typed), expected);
    }
}
