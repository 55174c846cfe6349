//! Tests of how bodies become statements.

use orama_proto::sql::SqlValue;

use super::*;

fn transaction(body: &str) -> Result<Vec<SqlOp>, ApiError> {
    super::transaction(body.as_bytes()).map(|transaction| transaction.ops)
}

#[test]
fn statements_are_accepted_instead_of_ops() {
    let ops = transaction(r#"{"statements":["A","B"],"ops":[ ],"return_results":true}"#).unwrap();
    let texts: Vec<&str> = ops.iter().map(|op| op.sql.as_str()).collect();
    assert_eq!(texts, ["A", "B"]);
    assert!(ops.iter().all(|op| op.kind == OpKind::Exec));
    let ops = transaction(
        r#"{"ops":[{"kind":"exec","sql":"A","args":[9223372036854775807]},{"kind":"query","sql":"B"}],
            "stop_on_error":true,"partial_results":false}"#,
    )
    .unwrap();
    assert_eq!(ops[0].args, [SqlValue::Integer(i64::MAX)]);
    assert_eq!(ops[1].kind, OpKind::Query);
}

#[test]
fn invalid_transaction_errors_name_the_field() {
    for (body, text) in [
        ("{}", "ops: is required"),
        (r#"{"ops":null}"#, "ops: is required"),
        (
            r#"{"ops":[{"kind":"exec","sql":"A"}],"statements":["B"]}"#,
            "statements: cannot",
        ),
        (r#"{"statements":["A",""]}"#, "statements[1]: is required"),
        (r#"{"ops":[{"kind":"drop","sql":"A"}]}"#, "ops[0].kind"),
        (r#"{"ops":[{"kind":"exec"}]}"#, "ops[0].sql"),
        (
            r#"{"ops":[{"kind":"exec","sql":"A","args":[[1]]}]}"#,
            "ops[0].args[0]",
        ),
        (r#"{"opps":[]}"#, "opps"),
        (
            r#"{"ops":[{"kind":"exec","sql":"A"},{"kind":"exec","sql":"A","params":[1]}]}"#,
            "ops[1]: unknown field \"params\"; known are kind, sql, args",
        ),
        (
            r#"{"ops":[["exec","A"]]}"#,
            "ops[0]: an array where an object is expected",
        ),
        (
            r#"{"ops":[{"kind":"exec","sql":" "}]}"#,
            "ops[0].sql is empty",
        ),
    ] {
        let error = transaction(body).unwrap_err();
        assert_eq!(error.code.status(), 400, "{body}");
        assert!(error.message.contains(text), "{body}: {error}");
    }
    let op = r#"{"kind":"exec","sql":"A"}"#;
    let many = format!(r#"{{"ops":[{}]}}"#, vec![op; 2001].join(","));
    let error = transaction(&many).unwrap_err();
    assert!(error.message.contains("2000"), "{error}");
    let many = format!(r#"{{"statements":[{}]}}"#, vec!["\"A\""; 2001].join(","));
    let error = transaction(&many).unwrap_err();
    assert!(error.message.contains("statements: 2001"), "{error}");
}

#[test]
fn exec_keeps_arguments_exact_and_rejects_invalid_bodies() {
    let op = |body: &str| exec(body.as_bytes());
    let one = op(r#"{"sql":"INSERT","args":[1, -9223372036854775808, 0.1, null, true, "t"]}"#);
    assert_eq!(
        one.unwrap().args,
        [
            SqlValue::Integer(1),
            SqlValue::Integer(i64::MIN),
            SqlValue::Real(0.1),
            SqlValue::Null,
            SqlValue::Integer(1),
            SqlValue::Text("t".into())
        ]
    );
    for (body, text) in [
        (r#"{"sql":" "}"#, "sql: is required"),
        (r#"{"args":[]}"#, "sql: is required"),
        (r#"{"sql":"A","args":7}"#, "args"),
        (r#"{"sql":"A","args":[NaN]}"#, "JSON"),
        (r#"{"sql":7}"#, "sql: a number where a string"),
        (r#"{"sql":"A","arg":[]}"#, "arg"),
        ("7", "a number where an object"),
        ("", "the request: empty"),
        (r#"["DELETE FROM t",[]]"#, "an array where an object"),
        (r#"{"sql":"A","sql":"B"}"#, "sql comes twice"),
    ] {
        let error = op(body).unwrap_err();
        assert_eq!(error.code.status(), 400, "{body}");
        assert!(error.message.contains(text), "{body}: {error}");
    }
    let not_utf8 = exec(b"{\"sql\":\"\xff\"}").unwrap_err();
    assert_eq!(not_utf8.code.status(), 400);
}

#[test]
fn create_table_requires_create_and_drop_table_quotes_the_name() {
    let body = |field: &str, text: &str| serde_json::json!({ field: text }).to_string();
    let create = |schema: &str| create_table(body("schema", schema).as_bytes());
    assert!(create(" -- one\n /* two */ create table t(a)").is_ok());
    for wrong in ["", "DROP TABLE t", "-- CREATE", "/* CREATE", "CREATED x"] {
        let error = create(wrong).unwrap_err();
        assert!(error.message.starts_with("schema: "), "{wrong}: {error}");
    }
    let drop = |table: &str| drop_table(body("table", table).as_bytes()).map(|op| op.sql);
    assert_eq!(
        drop("a\"; DROP TABLE b; --").unwrap(),
        "DROP TABLE IF EXISTS \"a\"\"; DROP TABLE b; --\""
    );
    assert!(drop(" ").is_err());
}

#[test]
fn error_messages_truncate_long_input() {
    let long = "é".repeat(100_000);
    for body in [
        format!(r#"{{"{long}":1}}"#),
        format!(r#"{{"ops":[{{"kind":"{long}","sql":"A"}}]}}"#),
        format!(r#"{{"ops":[{{"{long}":"exec","sql":"A"}}]}}"#),
    ] {
        let error = transaction(&body).unwrap_err();
        let echoed_chars = error.message.chars().filter(|c| *c == 'é').count();
        assert_eq!(echoed_chars, 100, "{error}");
    }
}

#[test]
fn transaction_flags_must_be_booleans() {
    let body = |flag: &str| format!(r#"{{"statements":["A"],"{flag}":"yes"}}"#);
    for flag in ["return_results", "stop_on_error", "partial_results"] {
        let error = transaction(&body(flag)).unwrap_err();
        assert!(error.message.contains(flag), "{error}");
    }
    let body =
        br#"{"statements":["A"],"return_results":true,"migration":{"allow_data_loss":true}}"#;
    let parsed = super::transaction(body).unwrap();
    let migration = parsed.checks.migration.unwrap();
    assert!(parsed.return_results && migration.allows_data_loss && !migration.allows_trigger_loss);
    let error = transaction(r#"{"statements":["A"],"counters":"yes"}"#).unwrap_err();
    assert!(error.message.starts_with("counters: must be"), "{error}");
}

/// These bodies are parsed by hand, and the types that describe them are only for the reference.
#[test]
fn documented_fields_match_parsed_fields() {
    use orama_proto::api::database as documented;
    use schemars::{JsonSchema, schema_for};

    fn assert_same_fields<T: JsonSchema, O>(read: impl Fn(&[u8]) -> Result<O, ApiError>) {
        let error = read(br#"{"?":1}"#).err().expect("an unknown field");
        let (_, read) = error.message.split_once("known are ").unwrap();
        let mut read: Vec<&str> = read.split(", ").collect();
        let schema = schema_for!(T);
        let mut fields: Vec<&str> = schema
            .get("properties")
            .and_then(|all| all.as_object())
            .unwrap()
            .keys()
            .map(String::as_str)
            .collect();
        read.sort_unstable();
        fields.sort_unstable();
        assert_eq!(fields, read, "{}", T::schema_name());
    }
    assert_same_fields::<documented::SqlQueryRequest, _>(query);
    assert_same_fields::<documented::SqlExecRequest, _>(exec);
    assert_same_fields::<documented::FindRequest, _>(|body| find(body, false));
    assert_same_fields::<documented::SelectRequest, _>(select);
    assert_same_fields::<documented::TransactionRequest, _>(super::transaction);
    assert_same_fields::<documented::CreateTableRequest, _>(create_table);
    assert_same_fields::<documented::DropTableRequest, _>(drop_table);
    assert_same_fields::<documented::PastQueryRequest, _>(past_query);
    assert_same_fields::<documented::DatabaseRestoreRequest, _>(restore);
}
