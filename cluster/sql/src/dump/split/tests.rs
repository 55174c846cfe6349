//! Texts are split where SQLite would split them.

use super::*;

fn cut(text: &str) -> Vec<(usize, &str)> {
    split_sql(text).map(|p| (p.line, p.sql)).collect()
}

#[test]
fn cuts_at_semicolons_that_end_a_statement() {
    assert_eq!(cut(""), []);
    assert_eq!(cut(" ;; -- nothing;\n /* ; */ ;"), []);
    assert_eq!(
        cut("SELECT 1;\n\nSELECT 2\n;SELECT 3 -- end"),
        [(1, "SELECT 1"), (3, "SELECT 2"), (4, "SELECT 3 -- end")]
    );
    assert_eq!(
        cut("-- first\nINSERT INTO \"a;b\" VALUES(';''\n;', `;`, [;], /* ; */ 2);\nSELECT 1;"),
        [
            (
                2,
                "INSERT INTO \"a;b\" VALUES(';''\n;', `;`, [;], /* ; */ 2)"
            ),
            (4, "SELECT 1")
        ]
    );
    assert_eq!(cut("SELECT 'é;ü'; SELECT ü;").len(), 2);
    assert_eq!(cut("\u{feff}SELECT 1;"), [(1, "SELECT 1")]);
    assert_eq!(cut("SELECT 1\r\n;\r\nSELECT 2;")[1], (3, "SELECT 2"));
}

#[test]
fn a_trigger_is_one_statement() {
    let trigger = "CREATE TEMP TRIGGER t AFTER INSERT ON a BEGIN\n \
             SELECT CASE WHEN 1 THEN 2 END; UPDATE a SET end = 1; /* ; */ \n END";
    assert_eq!(
        cut(&format!("{trigger} ;\nSELECT 1;")),
        [(1, trigger), (4, "SELECT 1")]
    );
    let explained = format!("EXPLAIN QUERY PLAN {trigger}");
    assert_eq!(cut(&format!("{explained};SELECT 1"))[0].1, explained);
    // A table named `trigger` is not a trigger.
    assert_eq!(cut("CREATE TABLE trigger(a); SELECT 1;").len(), 2);
    assert_eq!(cut("INSERT INTO a SELECT create trigger; END;").len(), 1);
}

#[test]
fn unterminated_statements_are_marked_incomplete() {
    for text in [
        "SELECT 1",
        "SELECT ';",
        "SELECT \";",
        "SELECT 1 /* ;",
        "SELECT 1 -- ;",
        "CREATE TRIGGER a AFTER INSERT ON b BEGIN SELECT 1;",
        "CREATE TRIGGER a AFTER INSERT ON b BEGIN SELECT 1; END",
    ] {
        let statements: Vec<_> = sql_statements(text).collect();
        assert_eq!(statements.len(), 1, "{text}");
        assert!(!statements[0].complete, "{text}");
        assert_eq!(statements[0].sql, text);
    }
    assert!(sql_statements("SELECT 1;").all(|p| p.complete));
}

#[test]
fn dump_boilerplate_is_omitted() {
    let text = "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE a(b);\n\
             ANALYZE sqlite_schema;\nINSERT INTO sqlite_stat1 VALUES('a',NULL,'7');\n\
             /* x */ commit;\nPRAGMA user_version=3;\nROLLBACK; -- due to errors\n";
    assert_eq!(
        cut(text),
        [
            (3, "CREATE TABLE a(b)"),
            (7, "PRAGMA user_version=3"),
            (8, "ROLLBACK")
        ]
    );
    assert_eq!(sql_statements(text).count(), 8);
}

#[test]
fn foreign_key_pragmas_are_parsed_in_every_spelling() {
    for sql in [
        "PRAGMA foreign_keys=OFF",
        " /* a */ pragma FOREIGN_KEYS = off ; -- b",
        "PRAGMA foreign_keys(0)",
        "PRAGMA foreign_keys = no",
        "PRAGMA foreign_keys = false",
    ] {
        assert!(turns_foreign_keys_off(sql), "{sql}");
    }
    for sql in [
        "",
        "PRAGMA foreign_keys",
        "PRAGMA foreign_keys = ON",
        "PRAGMA foreign_keys = 1",
        "PRAGMA foreign_keys(0",
        "PRAGMA foreign_keys = (0)",
        "PRAGMA foreign_keys = 0; DELETE FROM t",
        "PRAGMA main.foreign_keys = OFF",
        "PRAGMA defer_foreign_keys = OFF",
        "EXPLAIN PRAGMA foreign_keys = OFF",
    ] {
        assert!(!turns_foreign_keys_off(sql), "{sql}");
    }
    for (sql, pragma) in [
        ("PRAGMA foreign_keys=ON;", Some(KeyPragma::Enforce(true))),
        ("pragma Defer_Foreign_Keys(1)", Some(KeyPragma::Defer(true))),
        (
            "PRAGMA defer_foreign_keys = no",
            Some(KeyPragma::Defer(false)),
        ),
        ("PRAGMA defer_foreign_keys", None),
        ("PRAGMA foreign_keys = 2", None),
        ("PRAGMA foreign_keys = ON, 1", None),
        ("PRAGMA foreign_key_list(t)", None),
    ] {
        assert_eq!(KeyPragma::parse(sql), pragma, "{sql}");
    }
}

#[test]
fn trailing_comment_is_terminated() {
    for (sql, end) in [
        ("SELECT 1", ""),
        ("SELECT '--'", ""),
        ("SELECT 1 -- a", "\n"),
        ("SELECT 1 -- a\n", ""),
        ("SELECT 1 /* a */", ""),
        ("SELECT 1 /* a", "*/"),
        ("SELECT 1 /*/", "*/"),
        ("SELECT 1 /* a */ ", ""),
    ] {
        assert_eq!(end_of_comment(sql), end, "{sql}");
    }
    assert!(has_word(
        "a INTEGER PRIMARY KEY AutoIncrement)",
        "autoincrement"
    ));
    assert!(!has_word(
        "a 'autoincrement' /* autoincrement */",
        "autoincrement"
    ));
}

#[test]
fn finds_the_first_word() {
    for (sql, word) in [
        (" /* a */ -- b\n\tcreate/**/table", "create"),
        ("SELECT 1", "SELECT"),
        ("\u{feff}SELECT 1", "SELECT"),
        (" \x0bSELECT 1", "SELECT"),
        (" \n-- INSERT\n/* UPDATE */ /**/with a", "with"),
        ("VALUES(1)", "VALUES"),
        ("(SELECT 1)", ""),
        ("-- nothing", ""),
        ("/* never ends", ""),
        ("", ""),
    ] {
        assert_eq!(first_word(sql), word, "{sql:?}");
    }
}

proptest::proptest! {
    #[test]
    fn statements_cover_the_text_in_order(
        text in "([a-z;'\"`\\[\\] \n/*é-]|create |trigger |end|;){0,60}"
    ) {
        let mut end = 0;
        for statement in sql_statements(&text) {
            // Compare addresses, because the same text may also occur in a comment.
            let start = statement.sql.as_ptr() as usize - text.as_ptr() as usize;
            proptest::prop_assert!(start >= end);
            proptest::prop_assert!(!statement.sql.trim().is_empty());
            // Only whitespace, comments and semicolons lie between statements.
            proptest::prop_assert!(sql_statements(&text[end..start]).count() == 0);
            proptest::prop_assert_eq!(statement.line, 1 + lines(&text[..start]));
            end = start + statement.sql.len();
        }
        proptest::prop_assert!(sql_statements(&text[end..]).count() == 0);
    }
}

#[test]
fn double_quoted_text_is_redacted_unless_it_must_be_a_name() {
    for (sql, shown) in [
        (
            r#"update "a""b" set "c" = "x", "d" = lower("x""y") where "t"."id" in ("x", "y")"#,
            r#"update "a""b" set "c" = ?, ? = lower(?) where "t"."id" in (?, ?)"#,
        ),
        (
            r#"DELETE FROM "t" WHERE a IS DISTINCT FROM "x" OR b = "cut sho"#,
            r#"DELETE FROM "t" WHERE a IS DISTINCT FROM ? OR b = ?"#,
        ),
        (
            r#"CREATE INDEX IF NOT EXISTS "i" ON "t"(a) WHERE a > "x""#,
            r#"CREATE INDEX IF NOT EXISTS "i" ON "t"(a) WHERE a > ?"#,
        ),
    ] {
        assert_eq!(without_quoted_strings(sql), shown);
    }
}
