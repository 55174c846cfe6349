//! The console's table browser, row editor and SQL editor.

use orama_tests::console::{self, Console};
use orama_tests::sql::Database;
use reqwest::Method;
use serde_json::json;

const SCHEMA: &str = r#"
    CREATE TABLE "a ""b"" <i>"(rowid TEXT, "the note" TEXT, big INTEGER, data BLOB, size AS (length(data)));
    INSERT INTO "a ""b"" <i>" VALUES ('twin', '<img src=x>', 9007199254740993, x'00ff'),
        ('twin', '<img src=x>', 9007199254740993, x'00ff'), (' =1+1', '', -1, NULL), ('שלום;', 'a"b', NULL, NULL);
    CREATE TABLE prices(region TEXT, sku BLOB, ratio REAL, note, PRIMARY KEY (region, sku)) WITHOUT ROWID;
    INSERT INTO prices VALUES ('eu', x'01', 9e999, printf('%.*c', 1040000, 'x')), ('eu', x'02', 1, NULL);
    CREATE VIEW regions AS SELECT region, count(*) AS n FROM prices GROUP BY 1; -- a comment; with 'a quote
    CREATE TRIGGER checked BEFORE DELETE ON prices BEGIN SELECT CASE WHEN 0 THEN ';' END; END;
    SELECT 9007199254740993 + 2 AS exact"#;
const ODD_TABLE: &str = "database?table=a+%22b%22+%3Ci%3E";
const ODD_ROWS: &str = r#"SELECT group_concat(concat_ws(' ', _rowid_, quote("the note"), quote(big), quote(data)), '|')
    FROM "a ""b"" <i>""#;

/// Builds random SQL scripts, and stores those that the editor splits or classifies wrongly in `window.wrong`.
const SPLITTING: &str = r#"import('/console/pages/database/statements.js').then(({ statementsOf }) => {
    const known = [["SELECT ';', \"a;\", [b;], `c;` /* ; */ FROM t", 'read'], ["pragma table_info(t)", 'read'],
        ["WITH replace(a) AS (SELECT 1), b AS (SELECT 2) SELECT 'it''s; DROP'", 'read'],
        ["EXPLAIN DELETE FROM t", 'read'],
        ["PRAGMA user_version = 2", 'write'], ["INSERT INTO t VALUES (replace('a', 'b', '--'))", 'write'],
        ["CREATE TRIGGER x AFTER INSERT ON t BEGIN DELETE FROM u; SELECT CASE 1 WHEN 1 THEN 2 END; END", 'write'],
        ["WITH a AS (SELECT 1 WHERE 1) delete FROM t", 'every row'], ["UPDATE t SET a = 1 WHERE b", 'matching'],
        ["INSERT OR REPLACE INTO t VALUES (1)", 'overwrite'], ["ALTER TABLE t DROP a", 'Drops'],
        ["DROP/**/VIEW v", 'view']];
    const separators = [';', ' ;;\n', "; -- it's; DROP\n", '/* ; " */;'];
    let seed = 43;
    const pick = list => list[(seed = (seed * 48271) % 2147483647) % list.length];
    window.wrong = Array.from({ length: 500 }, () => [pick(known), pick(known), pick(known)]).filter(chosen => {
        const found = statementsOf(chosen.map(([sql]) => pick(separators) + sql).join(''));
        return found.length != 3 || found.some(({ sql, isRead, warning }, at) =>
            sql != chosen[at][0] || !(warning ?? (isRead ? 'read' : 'write')).includes(chosen[at][1]));
    });
})"#;

pub(super) async fn run(page: &mut Console, sql: &str) {
    page.enter("sql", sql).await;
    page.key("Enter", true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_edited_exactly_and_exported_as_text() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let db = Database::for_tenant(&shop);
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.visit("database").await;
    page.sees("No tables yet").await;
    page.press("Open the SQL editor").await;
    run(&mut page, SCHEMA).await;
    page.sees("Committed 7 statements").await;
    page.sees("exact\n9007199254740995").await;
    page.check().await;
    page.value(SPLITTING).await;
    page.until("window.wrong", json!([])).await;

    // A destructive script needs confirmation, and an error rolls back the whole script.
    page.expect_error("409");
    run(&mut page, "DELETE FROM prices; SELECT nothing_here").await;
    page.sees("Deletes every row").await;
    page.press("Run anyway").await;
    page.sees("Statement 2 failed, so nothing was changed: no such column")
        .await;
    run(&mut page, "DROP TABLE prices").await;
    page.press("Cancel").await;

    page.visit(ODD_TABLE).await;
    page.sees("<img src=x>\t9007199254740993\tx'00ff' 2 B")
        .await;
    page.sees("empty\t-1\tNULL").await;
    let twin = "twin,<img src=x>,9007199254740993,AP8=,2\r\n";
    let csv = format!(
        "rowid,the note,big,data,size\r\n{twin}{twin}\"' =1+1\",\"\",-1,,\r\n\"שלום;\",\"a\"\"b\",,,\r\n"
    );
    assert_eq!(
        String::from_utf8(page.download("Export CSV").await).unwrap(),
        csv
    );

    // Edit one of two identical rows, in a table without a primary key.
    page.press("Edit row 2").await;
    page.enter("value:big", "9223372036854775808").await;
    page.press("Save row").await;
    page.sees("big: Enter a whole number").await;
    page.enter("value:big", "9223372036854775807").await;
    page.enter("value:data", "c0 ff ee").await;
    let concurrent_update = r#"UPDATE "a ""b"" <i>" SET "the note" = 'theirs' WHERE _rowid_ = 2"#;
    db.exec(concurrent_update, vec![]).await.done();
    page.press("Save row").await;
    page.sees("the note is now theirs").await;
    page.check().await;
    page.press("Reload").await;
    page.lacks("is now theirs").await;
    page.enter("value:big", "9223372036854775807").await;
    page.enter("value:data", "c0 ff ee").await;
    page.press("Save row").await;
    page.press("Edit row 3").await;
    page.enter("type:the note", "null").await;
    page.press("Save row").await;
    page.press("Edit row 4").await;
    page.press("Delete row").await;
    page.sees("Delete row 4 of a \"b\" <i>?").await;
    page.press("Delete row").await;
    page.press("Insert row").await;
    page.enter("type:the note", "text").await;
    page.press("Insert row").await;
    page.sees("Row inserted").await;
    let rows = "1 '<img src=x>' 9007199254740993 X'00FF'|2 'theirs' 9223372036854775807 X'C0FFEE'|\
        3 NULL -1 NULL|4 '' NULL NULL";
    assert_eq!(db.value(ODD_ROWS, vec![]).await, rows);

    // Edit a row with a composite key. Its other values, Infinity and a 1 MB text, cannot be sent in a request.
    page.resize(390).await;
    page.visit("database?table=prices").await;
    page.sees("Infinity").await;
    page.check().await;
    page.press("Edit row 1").await;
    page.enter("value:sku", "02").await;
    page.press("Save row").await;
    page.sees("UNIQUE constraint failed").await;
    page.enter("value:sku", "03").await;
    page.press("Save row").await;
    page.press("Edit row 1").await;
    let select_edited_row = "SELECT length(note) FROM prices WHERE sku = x'03' AND ratio = 9e999";
    assert_eq!(db.value(select_edited_row, vec![]).await, 1_040_000);
    page.enter("value:ratio", "2").await;
    db.exec("DELETE FROM prices WHERE sku = x'02'", vec![])
        .await
        .done();
    page.press("Save row").await;
    page.sees("Someone else has deleted this row").await;

    page.visit("database?table=regions").await;
    page.press("View row 1").await;
    page.sees("Read-only").await;
    page.visit("database?tab=schema&table=prices").await;
    page.sees("CREATE TRIGGER checked").await;
    page.check().await;

    // Browse a million rows with a read-only API key.
    db.exec(
        "CREATE TABLE visits(id INTEGER PRIMARY KEY, day INT)",
        vec![],
    )
    .await
    .done();
    let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100000) \
        INSERT INTO visits(day) SELECT i % 19 FROM n";
    for _ in 0..10 {
        db.exec(fill, vec![]).await.done();
    }
    let reader = Some(json!({"scopes": ["read"]}));
    let reader = node
        .admin(Method::POST, "/v1/admin/namespaces/shop/keys", reader)
        .await;
    page.sign_in(reader.expect(201).json()["api_key"].as_str().unwrap())
        .await;
    page.visit("database?table=visits").await;
    page.sees("1,000,000 rows").await;
    page.lacks("Insert row").await;
    page.enter("page", "20000").await;
    page.sees("View\t1000000\t3").await;
    page.press("Previous").await;
    page.sees("View\t999901\t").await;
    page.press("Filter").await;
    page.enter("column", "day").await;
    page.enter("value", "3").await;
    page.press("Apply").await;
    page.sees("52,640 rows").await;
    // The export needs more than one batch of rows.
    let csv = String::from_utf8(page.download("Export CSV").await).unwrap();
    assert_eq!(
        (csv.lines().count(), csv.lines().last()),
        (52_641, Some("1000000,3"))
    );
    page.press("Sort by id").await;
    page.press("Sort by id").await;
    page.sees("View\t1000000\t3\nView\t999981\t3").await;
    page.check().await;

    page.press("Slow statements").await;
    page.sees("INSERT INTO visits(day)").await;
    page.lacks("_console").await;
    page.press("Explain").await;
    page.press("Run").await;
    page.sees("SCAN n").await;
    run(&mut page, "DELETE FROM visits").await;
    page.sees("Writing needs the scope").await;
    page.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistake_is_previewed_restored_and_the_restore_undone() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = console::node().start().await;
    let shop = node.tenant("shop").await;
    let db = Database::for_tenant(&shop);
    for sql in [
        "CREATE TABLE customers(name TEXT)",
        "CREATE TABLE orders(id INTEGER PRIMARY KEY, item TEXT)",
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 120) \
         INSERT INTO orders SELECT i, '<b>lamp ' || i FROM n",
        "DELETE FROM orders AS \"<b>o\"",
        "INSERT INTO customers VALUES ('came later')",
    ] {
        db.exec(sql, vec![]).await.done();
    }
    let counts = "SELECT (SELECT count(*) FROM orders) || ' ' || count(*) FROM customers";
    let mut page = Console::start(&node).await;
    page.sign_in(&shop.credential).await;
    page.visit("database?tab=history&q=delete").await;
    page.sees("DELETE FROM orders AS \"<b>o\"\t120").await;
    page.check().await;
    page.press("Preview before").await;
    page.sees("1\t<b>lamp 1").await;
    page.sees("120 rows").await;
    page.check().await;
    let preview = page.value("location.search").await;

    page.press("Restore table").await;
    page.sees("Passwords and sessions").await;
    page.check().await;
    assert_eq!(db.value(counts, vec![]).await, "0 1");
    page.press("Restore table").await;
    page.sees("orders was restored").await;
    assert_eq!(db.value(counts, vec![]).await, "120 1");

    let first_undo = page.value("location.search").await;
    page.press("Undo restore").await;
    page.sees("The table returns").await;
    page.press("Undo restore").await;
    let has_moved = format!("location.search != {first_undo}");
    page.until(&has_moved, json!(true)).await;
    assert_eq!(db.value(counts, vec![]).await, "0 1");

    page.resize(390).await;
    page.visit(&format!("database{}", preview.as_str().unwrap()))
        .await;
    page.press("Restore database").await;
    page.sees("All tables return").await;
    page.press("Restore database").await;
    page.sees("The database was restored").await;
    assert_eq!(db.value(counts, vec![]).await, "120 0");
    page.check().await;

    page.expect_error("400");
    page.press("Choose a time").await;
    page.enter("at", "2999-01-01T00:00").await;
    page.press("Preview").await;
    page.sees("future").await;
    page.lacks("Restore database").await;
    page.check().await;
}
