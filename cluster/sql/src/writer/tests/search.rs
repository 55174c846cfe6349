//! Full-text tables: what tenants can do with them, and what they cannot.

mod dumps;
mod interactive;
mod replicas;

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::limits::{SQL_STEPS_MAX, SQL_VALUE_MAX_BYTES};

use super::*;
use crate::{Query, Reader, meter};

/// A table with its own content, one with external content and triggers, and two without content.
const SCHEMA: &[&str] = &[
    "CREATE VIRTUAL TABLE own USING fts5(a, b, prefix='2 3')",
    "CREATE TABLE notes(id INTEGER PRIMARY KEY, body UNIQUE)",
    "CREATE VIEW shown AS SELECT id, body FROM notes",
    "CREATE VIRTUAL TABLE ext USING fts5(body, content=shown, content_rowid=id, tokenize=porter)",
    "CREATE TRIGGER added AFTER INSERT ON notes BEGIN INSERT INTO ext(rowid, body) VALUES (new.id, new.body); END",
    "CREATE TRIGGER removed AFTER DELETE ON notes
     BEGIN INSERT INTO ext(ext, rowid, body) VALUES ('delete', old.id, old.body); END",
    "CREATE VIRTUAL TABLE bare USING fts5(a, content='', tokenize=trigram)",
    "CREATE VIRTUAL TABLE erasable USING fts5(a, content='', contentless_delete=1)",
    "CREATE VIRTUAL TABLE terms USING fts5vocab(own, row)",
];

fn execs(statements: &[&str]) -> Vec<SqlOp> {
    statements.iter().map(|sql| exec(sql)).collect()
}

fn database() -> Db {
    let mut db = Db::new();
    db.done(execs(SCHEMA));
    db.done(execs(&[
        "INSERT INTO own VALUES ('red fox', 'jumps'), ('red red wine', 'pours')",
        "INSERT INTO notes VALUES (1, 'dogs agreed'), (2, 'running dog')",
    ]));
    db
}

fn read_within(reader: &mut Reader, sql: &str, time: Duration) -> Result<String, SqlError> {
    let query = Query {
        sql: sql.to_owned(),
        args: Vec::new(),
        own: false,
    };
    let deadline = Instant::now() + time;
    let results = reader.run(&[query], 10_000, 4 << 20, deadline, &Arc::default());
    let rows = results.unwrap().remove(0)?;
    Ok(String::from_utf8(rows.json).unwrap())
}

fn read(db: &Db, sql: &str) -> Result<String, SqlError> {
    let mut reader = Reader::open(&db.path()).unwrap();
    read_within(&mut reader, sql, Duration::from_secs(60))
}

/// Applies statements with a client's budget.
fn run_large(db: &mut Db, ops: Vec<SqlOp>) -> SqlOutcome {
    let mut transaction = transaction(ops);
    transaction.limits.steps = SQL_STEPS_MAX;
    db.apply(&transaction).unwrap()
}

#[test]
fn an_open_reader_ranks_and_sees_every_write() {
    let mut db = database();
    let mut reader = Reader::open(&db.path()).unwrap();
    let mut read = |sql| read_within(&mut reader, sql, Duration::from_secs(60)).unwrap();
    let ranked = "SELECT highlight(own, 0, '[', ']') AS h FROM own WHERE own MATCH 'red' ORDER BY rank LIMIT 1";
    assert_eq!(read(ranked), r#"[{"h":"[red] [red] wine"}]"#);
    db.done(vec![exec("INSERT INTO own(a) VALUES ('red red red')")]);
    assert_eq!(read(ranked), r#"[{"h":"[red] [red] [red]"}]"#);
    let snippet =
        "SELECT snippet(ext, 0, '<', '>', '', 4) AS s, bm25(ext) < 0 AS b FROM ext('run')";
    assert_eq!(read(snippet), r#"[{"s":"<running> dog","b":1}]"#);
    let counted = "SELECT doc, cnt FROM terms WHERE term = 'red'";
    assert_eq!(read(counted), r#"[{"doc":3,"cnt":6}]"#);
}

#[test]
fn writes_can_use_match_and_report_affected_rows() {
    let mut db = database();
    let done = db.done(execs(&[
        "UPDATE own SET b = 'x' WHERE own MATCH 'red'",
        "SELECT changes() AS n",
        "INSERT INTO own(rowid, a) VALUES (9, 'new')",
        "DELETE FROM own WHERE own MATCH 'x'",
    ]));
    let affected: Vec<u64> = done.iter().map(|op| op.rows_affected).collect();
    assert_eq!(affected, [2, 0, 1, 2]);
    assert_eq!(done[1].rows.as_ref().unwrap().json, br#"[{"n":2}]"#);
    assert_eq!(done[2].last_insert_id, 9);
}

#[test]
fn rejected_search_statements_change_nothing() {
    let mut db = database();
    db.done(execs(&[
        // A trigger from before its target was a shadow table, which a statement of FTS5 would fire.
        "CREATE TABLE child(id REFERENCES late_content ON DELETE CASCADE)",
        "CREATE TRIGGER early AFTER DELETE ON child BEGIN DELETE FROM late_data; END",
        "CREATE VIRTUAL TABLE late USING fts5(a)",
        "INSERT INTO late VALUES ('a')",
        "INSERT INTO child VALUES (1)",
        "CREATE VIRTUAL TABLE spy USING fts5(hash, content=_orama_state)",
    ]));
    let long = format!("SELECT * FROM own('{}')", "a ".repeat(3000));
    for (sql, why) in [
        ("SELECT rank FROM own('red')", "use a query"),
        ("SELECT a FROM own('red') ORDER BY rank", "use a query"),
        ("SELECT BM25(own) FROM own('red')", "use a query"),
        ("DELETE FROM own_data", "may not be modified"),
        ("UPDATE own_content SET c0 = 1", "may not be modified"),
        ("DROP TABLE own_idx", "may not be dropped"),
        ("ALTER TABLE own_idx RENAME TO x", "may not be altered"),
        ("DELETE FROM late", "full-text index"),
        ("SELECT * FROM spy", "reserved"),
        ("CREATE VIRTUAL TABLE _orama USING fts5(a)", "reserved"),
        ("SELECT * FROM pragma_data_version", "not allowed"),
        ("SELECT fts5_locale('en', a) FROM own", "not allowed"),
        ("SELECT * FROM own('red AND')", "malformed MATCH"),
        ("SELECT * FROM own('\"red')", "malformed MATCH"),
        ("SELECT * FROM own('e-mail')", "malformed MATCH"),
        ("SELECT * FROM own('NEAR(a b, c)')", "malformed MATCH"),
        (long.as_str(), "at most 4096 bytes"),
        (
            "INSERT INTO own(rowid) VALUES (9223372036854775807)",
            "row number",
        ),
    ] {
        let first = exec("INSERT INTO own(a) VALUES ('lost')");
        let (_, error) = db.fails(vec![first, exec(sql)]);
        assert!(error.message.contains(why), "{sql}: {error}");
    }
    assert_eq!(db.json("SELECT rowid FROM own('lost')"), "[]");
    let error = read(&db, "SELECT * FROM spy").unwrap_err();
    assert!(error.message.contains("reserved"), "{error}");
}

#[test]
fn older_rules_reject_new_search_tables_but_update_existing_indexes() {
    let mut db = database();
    let mut apply = |sql| {
        let transaction = transaction(vec![exec(sql)]);
        let mut item = item(db.next, &transaction);
        item.stamp.rules = SqlRules::ArrayRows;
        db.next += 1;
        match db.writer.apply(&[item]).unwrap().remove(0).outcome.unwrap() {
            SqlOutcome::Committed(_) => None,
            SqlOutcome::RolledBack { error, .. } => Some(error),
        }
    };
    let error = apply("CREATE VIRTUAL TABLE f USING fts5(a)").unwrap();
    assert_eq!(error.code, SqlCode::InvalidArgument);
    assert_eq!(error.message, "virtual tables are not allowed");
    assert!(apply("CREATE TABLE t(a DEFAULT (match(1, 2)))").is_some());
    assert_eq!(apply("INSERT INTO notes VALUES (3, 'cat')"), None);
    assert_eq!(db.json("SELECT rowid FROM ext('cat')"), r#"[{"rowid":3}]"#);
}

#[test]
fn inconsistent_index_is_not_file_corruption() {
    let mut db = database();
    db.done(execs(&[
        "INSERT INTO ext(rowid, body) VALUES (7, 'ghost')",
        "UPDATE notes SET body = 'changed' WHERE id = 1",
        "INSERT INTO bare(rowid, a) VALUES (1, 'abcdef'), (2, 'ghijkl')",
        "INSERT INTO bare(bare, rowid, a) VALUES ('delete', 1, 'xyz')",
    ]));
    let ghost = "SELECT body FROM ext('ghost')";
    for error in [
        read(&db, ghost).unwrap_err(),
        db.fails(vec![exec(ghost)]).1,
        db.fails(execs(&[
            "INSERT INTO ext(ext, rank) VALUES ('integrity-check', 1)",
        ]))
        .1,
        db.fails(execs(&[
            "INSERT INTO ext(ext, rowid, body) VALUES ('delete', 9, 'a b c d e f g')",
        ]))
        .1,
    ] {
        assert_eq!(error.code, SqlCode::InvalidArgument);
        assert!(error.message.contains("'rebuild'"), "{error}");
    }
    db.writer = Writer::open(&db.path(), true).unwrap();
    assert!(!dump(&db.path()).is_empty());
    db.done(vec![exec("INSERT INTO ext(ext) VALUES ('rebuild')")]);
    assert_eq!(read(&db, ghost).unwrap(), "[]");
}

#[test]
fn indexed_tokens_cost_steps_and_affect_the_hash() {
    let insert = |text: &str| {
        let mut db = database();
        let sql = "INSERT INTO erasable VALUES (?)";
        let args = vec![SqlValue::Text(text.to_owned())];
        db.done(vec![op(OpKind::Exec, sql, args)]);
        (STEPS - meter::left(), db.writer.mark().hash)
    };
    // Only the index has the words.
    assert_ne!(insert("one").1, insert("two").1);
    let words = insert(&"a ".repeat(1000)).0;
    let spaces = insert(&" ".repeat(2000)).0;
    assert!(words > spaces + 1500, "{words} and {spaces}");
}

#[test]
fn work_within_a_step_uses_up_the_budget() {
    let mut db = database();
    db.done(execs(&[
        "CREATE TABLE texts(a)",
        "CREATE VIRTUAL TABLE buffered USING fts5(a, content='', columnsize=0)",
        "CREATE TRIGGER scans AFTER INSERT ON texts BEGIN
         INSERT INTO buffered(rowid, a) VALUES (new.rowid, new.a);
         SELECT rowid FROM buffered('z*'); END",
        "CREATE VIRTUAL TABLE coarse USING fts5(a, detail=none)",
        "INSERT INTO coarse VALUES ('y ' || replace(hex(zeroblob(10000)), '0', 'z '))",
    ]));
    let rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5000)";
    let phrases = "y ".repeat(800);
    for sql in [
        // Each prefix query looks at all buffered terms.
        format!(
            "{rows} INSERT INTO texts SELECT group_concat(i, ' ') FROM n UNION ALL SELECT 0 FROM n LIMIT 400"
        ),
        // Without positions, each token is compared with each phrase.
        format!("SELECT length(highlight(coarse, 0, '', '')) FROM coarse('{phrases}')"),
    ] {
        let (_, error) = db.fails(vec![exec(&sql)]);
        assert_eq!(error.code, SqlCode::DeadlineExceeded, "{sql}: {error}");
    }
}

#[test]
fn content_view_counts_toward_the_expansion_limit() {
    let mut db = database();
    let padding = " ".repeat(20_000);
    let view = format!("CREATE VIEW \"1\" AS SELECT id, {padding} body FROM notes");
    db.done(vec![exec(&view)]);
    for (n, option) in ["content='1'", "C = 1", "content=[1]"].iter().enumerate() {
        let create =
            format!("CREATE VIRTUAL TABLE f{n} USING fts5(body, content_rowid=id, {option})");
        db.done(vec![exec(&create)]);
        let count = format!("(SELECT count(*) FROM f{n})");
        assert_eq!(db.json(&format!("SELECT {count} AS n")), r#"[{"n":2}]"#);
        let error = read(&db, &format!("SELECT {}", vec![count; 60].join(" + "))).unwrap_err();
        assert_eq!(error.code, SqlCode::PayloadTooLarge, "{option}: {error}");
        db.done(vec![exec(&format!("DROP TABLE f{n}"))]);
    }
}

#[test]
fn large_document_is_indexed_and_its_queries_are_bounded() {
    let mut db = database();
    let mut insert = |table: &str, text: &str| {
        let sql = format!("INSERT INTO {table}(rowid, a) VALUES (?, ?)");
        let rowid = SqlValue::Integer(db.next.cast_signed());
        let args = vec![rowid, SqlValue::Text(text.to_owned())];
        let outcome = run_large(&mut db, vec![op(OpKind::Exec, &sql, args)]);
        assert!(matches!(outcome, SqlOutcome::Committed(_)), "{outcome:?}");
    };
    let mut words: String = (0..200_000).map(|n| format!("w{n:x} ")).collect();
    words.truncate(SQL_VALUE_MAX_BYTES);
    insert("own", &words);
    insert("bare", &words);
    insert("own", &"z ".repeat(SQL_VALUE_MAX_BYTES / 2));
    let found = read(
        &db,
        "SELECT snippet(own, 0, '[', ']', '', 1) AS s FROM own('wfff')",
    );
    assert_eq!(found.unwrap(), r#"[{"s":"[wfff]"}]"#);

    // Each of these takes many seconds within one step.
    let mut reader = Reader::open(&db.path()).unwrap();
    for sql in [
        "SELECT snippet(own, 0, '[', ']', '', 9) FROM own('z')",
        "SELECT highlight(own, 0, '', '') FROM own('z')",
        "SELECT rowid FROM own('NEAR(z z z z z z z z z z z z z z z z z z z z z z z z z z z z z z)')",
    ] {
        let error = read_within(&mut reader, sql, Duration::from_millis(100)).unwrap_err();
        assert_eq!(error.code, SqlCode::DeadlineExceeded, "{sql}: {error}");
        let (_, error) = db.fails(vec![exec(sql)]);
        assert_eq!(error.code, SqlCode::DeadlineExceeded, "{sql}: {error}");
    }
    let many = vec![format!("own MATCH '{}'", "z ".repeat(2000)); 8].join(" AND ");
    let error = read(&db, &format!("SELECT 1 FROM own WHERE {many}")).unwrap_err();
    assert_eq!(error.code, SqlCode::PayloadTooLarge, "{error}");
}
