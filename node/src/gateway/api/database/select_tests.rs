//! Tests of how structured requests become SQL.

use super::*;
use crate::gateway::api::database::bodies;

fn select(body: &str) -> Result<SqlQuery, ApiError> {
    bodies::select(body.as_bytes()).map(|(query, ..)| query)
}

fn find(body: &str, one: bool) -> Result<SqlQuery, ApiError> {
    bodies::find(body.as_bytes(), one).map(|(query, _)| query)
}

fn rejection(result: Result<SqlQuery, ApiError>) -> ApiError {
    match result {
        Ok(query) => panic!("{}", query.sql),
        Err(error) => error,
    }
}

/// The statement on one line.
fn flat(query: &SqlQuery) -> String {
    query.sql.replace('\n', " ")
}

#[test]
fn select_supports_every_clause() {
    let query = select(
        r#"{"table":"users","alias":"u","select":["u.id","COUNT(*) AS n"],
            "joins":[{"kind":"LEFT","table":"posts p","on":"p.user = u.id"},
                     {"table":"tags","on":"1"}],
            "where":[{"expr":"u.age > ?","args":[9007199254740993]},
                     {"conj":"or","expr":"u.name = ? -- all","args":["x"]}],
            "group_by":["u.id"],"order_by":["n DESC","u.id"],"limit":5,"offset":2}"#,
    )
    .unwrap();
    assert_eq!(
        flat(&query),
        "SELECT u.id , COUNT(*) AS n  FROM \"users\" AS \"u\" \
         LEFT JOIN \"posts\" AS \"p\" ON (p.user = u.id ) JOIN \"tags\" ON (1 ) \
         WHERE (u.age > ? ) OR (u.name = ? -- all ) \
         GROUP BY u.id  ORDER BY n DESC , u.id  LIMIT 5 OFFSET 2"
    );
    // The comment ends with its line.
    assert!(query.sql.contains("-- all\n)"));
    assert_eq!(
        query.args,
        [
            SqlValue::Integer(9_007_199_254_740_993),
            SqlValue::Text("x".into())
        ]
    );
}

#[test]
fn criteria_are_quoted_qualified_and_bound() {
    let query = find(
        r#"{"table":"u\"x","criteria":{"name":"a","gone":null,"o.id":1}}"#,
        false,
    )
    .unwrap();
    assert_eq!(
        flat(&query),
        "SELECT * FROM \"u\"\"x\" WHERE \"u\"\"x\".\"name\" = ? \
         AND \"u\"\"x\".\"gone\" IS NULL AND \"o\".\"id\" = ?"
    );
    assert_eq!(
        query.args,
        [SqlValue::Text("a".into()), SqlValue::Integer(1)]
    );
    // Text that looks like SQL is quoted as a name.
    let hostile = find(
        r#"{"table":"t; DROP TABLE t","criteria":{"a = 1 OR 1":true}}"#,
        false,
    )
    .unwrap();
    assert_eq!(
        flat(&hostile),
        "SELECT * FROM \"t; DROP TABLE t\" WHERE \"t; DROP TABLE t\".\"a = 1 OR 1\" = ?"
    );
}

#[test]
fn options_may_be_nested_or_top_level() {
    let nested = find(
        r#"{"table":"t","options":{"order_by":["a"],"limit":3,"where":[{"expr":"b"},{"conj":"OR","expr":"c"}]},
            "criteria":{"d":1}}"#,
        false,
    )
    .unwrap();
    assert_eq!(
        flat(&nested),
        "SELECT * FROM \"t\" WHERE (\"t\".\"d\" = ?) AND ((b ) OR (c )) ORDER BY a  LIMIT 3"
    );
    let top_level = find(r#"{"table":"t","select":["a"],"offset":3}"#, false).unwrap();
    assert_eq!(flat(&top_level), "SELECT a  FROM \"t\" LIMIT -1 OFFSET 3");
    let one = find(r#"{"table":"t","limit":20}"#, true).unwrap();
    assert_eq!(flat(&one), "SELECT * FROM \"t\" LIMIT 1");
    let none = find(r#"{"table":"t","limit":0}"#, true).unwrap();
    assert_eq!(flat(&none), "SELECT * FROM \"t\" LIMIT 0");
}

#[test]
fn invalid_select_errors_name_the_field() {
    let error_message = |body: &str| rejection(select(body)).message;
    for (body, field) in [
        (r#"{"select":["a"]}"#, "table: is required"),
        (r#"{"table":"t","select":[" "]}"#, "select[0]: is required"),
        (r#"{"table":"t","joins":[{"table":"u"}]}"#, "joins[0].on"),
        (
            r#"{"table":"t","joins":[{"kind":"SIDE","table":"u","on":"1"}]}"#,
            "joins[0].kind",
        ),
        (
            r#"{"table":"t","joins":[{"kind":"LEFT BANANA","table":"u","on":"1"}]}"#,
            "joins[0].kind",
        ),
        (
            r#"{"table":"t","joins":[["LEFT","u","1"]]}"#,
            "joins[0]: an array where an object is expected",
        ),
        (
            r#"{"table":"t","where":[{"expr":"a = ?","arg":[1]}]}"#,
            "where[0]: unknown field \"arg\" (did you mean \"args\"?); known are conj, expr, args",
        ),
        (r#"{"table":"t","joins":[{"on":"1"}]}"#, "joins[0].table"),
        (r#"{"table":"t","where":[{"args":[1]}]}"#, "where[0].expr"),
        (
            r#"{"table":"t","where":[{"conj":"XOR","expr":"1"}]}"#,
            "where[0].conj",
        ),
        (r#"{"table":"t\u0000"}"#, "table: SQL cannot hold a NUL"),
        (r#"{"table":"t","limt":1}"#, "limt"),
        (r#"{"table":"t","limit":"1"}"#, "limit: a string where"),
        (
            r#"{"table":"t","limit":1.5}"#,
            "limit: a number where a whole number",
        ),
        (
            r#"{"table":"t","select":["a",7]}"#,
            "select[1]: a number where a string",
        ),
        (r#"["t"]"#, "an array where an object"),
    ] {
        let message = error_message(body);
        assert!(message.contains(field), "{body}: {message}");
    }
    let twice = rejection(find(r#"{"table":"t","criteria":{"a":1,"a":2}}"#, false));
    assert!(twice.message.contains("comes twice"), "{twice}");
    for (options, text) in [
        ("[[\"a\"]]", "options: an array where an object"),
        (r#"{"limt":1}"#, "options: unknown field \"limt\""),
        (
            r#"{"where":[{"expr":"a","arg":[]}]}"#,
            "options.where[0]: unknown field \"arg\"",
        ),
        (
            r#"{"where":[{"expr":"a = ?","args":[[]]}]}"#,
            "options.where[0].args[0]",
        ),
        (
            r#"{"joins":[{"table":7}]}"#,
            "options.joins[0].table: a number",
        ),
    ] {
        let error = rejection(find(
            &format!(r#"{{"table":"t","options":{options}}}"#),
            false,
        ));
        assert!(error.message.contains(text), "{options}: {error}");
    }
    let long = format!(
        r#"{{"table":"t","criteria":{{"{}":[1]}}}}"#,
        "é".repeat(5000)
    );
    let long = rejection(find(&long, false)).message;
    assert_eq!(long.chars().filter(|c| *c == 'é').count(), 100, "{long}");
    let lists = format!(
        r#"{{"table":"t","select":[{}]}}"#,
        vec!["\"a\""; 2001].join(",")
    );
    assert!(error_message(&lists).contains("select: 2001 elements, the limit is 2000"));
    let nested = rejection(find(r#"{"table":"t","criteria":{"a":[1]}}"#, false));
    assert!(nested.message.contains("criteria.a"), "{nested}");
    let huge = rejection(find(
        r#"{"table":"t","criteria":{"a":9223372036854775808}}"#,
        false,
    ));
    assert!(huge.message.contains("criteria.a"), "{huge}");
    let columns: Vec<String> = (0..1001).map(|n| format!("\"c{n}\":1")).collect();
    let many = format!(r#"{{"table":"t","criteria":{{{}}}}}"#, columns.join(","));
    assert!(rejection(find(&many, false)).message.contains("1000"));
}
