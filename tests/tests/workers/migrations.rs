//! The migrations of a D1 database, compared with Wrangler's.

use std::fs;

use orama_tests::{Node, Orama, wrangler};
use reqwest::Method;
use serde_json::json;

const WORKER: &str = r#"export default {
  async fetch(request, { DB }) {
    const alone = await DB.prepare("PRAGMA optimize").run();
    await DB.exec("PRAGMA optimize;");
    const batch = await DB.batch([DB.prepare("DELETE FROM log WHERE 0"), DB.prepare("PRAGMA optimize=0x10002")]);
    return Response.json([alone.results, batch[1].results]);
  },
};"#;

fn write(orama: &Orama, name: &str, text: &str) {
    let path = orama.home().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn configure(orama: &Orama, keys: &str) {
    let config = format!(
        "name = 'app'\nmain = 'a.js'\ncompatibility_date = '2025-01-01'\n\
         [[d1_databases]]\nbinding = 'DB'\ndatabase_name = 'app'\ndatabase_id = 'app'\n{keys}"
    );
    write(orama, "wrangler.toml", &config);
    write(orama, "a.js", WORKER);
}

async fn log(orama: &Orama) -> Vec<String> {
    let sql = "SELECT name FROM log ORDER BY rowid";
    let csv = orama.ok(&["db", "query", "--csv", sql]).await;
    csv.lines().skip(1).map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes over a minute; `./check --full` runs it"]
async fn migrations_are_chosen_ordered_and_recognised_as_in_wrangler() {
    let node = Node::start().await;
    let tenant = node.tenant("fresh").await;
    let fresh = Orama::for_tenant(&tenant);
    let dir = fresh.home();
    configure(
        &fresh,
        "migrations_dir = './db/'\nmigrations_table = 'Schema History'\nmigrations_pattern = 'db/**/[!r]*.sql'",
    );
    let first = "DROP TABLE IF EXISTS log; CREATE TABLE log(name); PRAGMA optimize;";
    write(&fresh, "db/1_init.sql", first);
    let names = "10_b.sql 9_a.sql 2_x/migration.sql a.sql reset_dev.sql .3.sql 4.SQL";
    for name in names.split(' ') {
        write(
            &fresh,
            &format!("db/{name}"),
            &format!("INSERT INTO log VALUES('{name}');"),
        );
    }
    let move_out = async {
        wrangler::run(dir, &["d1", "migrations", "apply", "DB", "--local"]).await;
        wrangler::run(
            dir,
            &["d1", "export", "DB", "--local", "--output", "export.sql"],
        )
        .await;
    };
    tokio::join!(move_out, fresh.ok(&["deploy"]));

    let moved = Orama::for_tenant(&node.tenant("moved").await);
    moved.ok_in(dir, &["db", "import", "export.sql"]).await;
    let mut expected = log(&moved).await;
    assert_eq!(expected.len(), 4, "{expected:?}");
    assert_eq!(log(&fresh).await, expected);

    moved
        .ok(&["db", "exec", "INSERT INTO log VALUES('kept')"])
        .await;
    write(&fresh, "db/11.sql", "INSERT INTO log VALUES('new');");
    assert_eq!(
        moved.ok_in(dir, &["db", "migrate", "db"]).await,
        "Applied 11.sql\n"
    );
    expected.extend(["kept".to_owned(), "new".to_owned()]);
    assert_eq!(log(&moved).await, expected);

    let optimized = node
        .anonymous(Method::GET, "/v1/invoke/fresh/app", "")
        .await;
    assert_eq!(optimized.json(), json!([[], []]));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_record_of_migrations_using_rows_needs_a_flag() {
    let node = Node::start().await;
    let orama = Orama::for_tenant(&node.tenant("imported").await);
    // Neither an empty table in Drizzle's format nor another folder's migration is a record of these.
    configure(&orama, "migrations_table = '__drizzle_migrations'");
    write(
        &orama,
        "other/0.sql",
        "CREATE TABLE __drizzle_migrations(hash);",
    );
    orama.ok(&["db", "migrate", "other"]).await;
    let export = "CREATE TABLE log(name, at); INSERT INTO log VALUES('a', 1), ('b', 2); CREATE TABLE empty(n);";
    write(&orama, "export.sql", export);
    orama.ok(&["db", "import", "export.sql"]).await;
    write(&orama, "migrations/1.sql", "CREATE TABLE first(n);");
    let rebuild = |columns: &str| {
        format!(
            "PRAGMA foreign_keys=OFF; CREATE TABLE new({columns}); INSERT INTO new SELECT {columns} FROM log;
             DROP TABLE log; ALTER TABLE new RENAME TO log;"
        )
    };
    for (sql, uses_rows) in [
        ("DROP TABLE empty; ALTER TABLE log ADD COLUMN n", false),
        ("DELETE FROM log WHERE at = 1 -- one", true),
        (rebuild("name, at").as_str(), true),
        ("delete from main.[LOG]", true),
        ("DELETE FROM log WHERE at > 0", true),
        ("ALTER TABLE log RENAME TO old; DROP TABLE old", true),
        ("DROP TABLE IF EXISTS \"log\"; CREATE TABLE log(name)", true),
    ] {
        write(&orama, "migrations/2.sql", sql);
        let output = orama.run(&["db", "migrate", "--dry-run"]).await;
        assert_eq!(output.code, i32::from(uses_rows), "{sql}: {output:?}");
        assert_eq!(
            output.stderr.contains("--allow-data-loss"),
            uses_rows,
            "{sql}: {output:?}"
        );
    }
    orama.run(&["deploy"]).await.expect_code(1);
    assert_eq!(log(&orama).await, ["a", "b"]);

    // Neither a down migration nor a file outside Wrangler's default pattern runs.
    write(&orama, "migrations/2.down.sql", "DROP TABLE log");
    write(&orama, "migrations/3/migration.sql", "DROP TABLE log");
    let allowed = orama
        .run(&["deploy", "--allow-data-loss"])
        .await
        .expect_code(0);
    assert!(
        allowed.stderr.contains("3/migration.sql is not applied"),
        "{allowed:?}"
    );
    assert!(log(&orama).await.is_empty());
}
