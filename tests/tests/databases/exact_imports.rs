//! An import gives the rows that the file means, or changes nothing.

use orama_tests::sql::Database;
use orama_tests::{Node, Orama, Rng, seed};
use serde_json::json;

async fn tenant(node: &Node, namespace: &str) -> (Database, Orama) {
    let tenant = node.tenant(namespace).await;
    (Database::for_tenant(&tenant), Orama::for_tenant(&tenant))
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_rows_survive_a_csv_export_and_import() {
    let node = Node::start().await;
    let (database, orama) = tenant(&node, "shop").await;
    for table in ["original", "copy"] {
        let create = format!("CREATE TABLE {table}(\"=text\" TEXT, i INTEGER, r REAL)");
        database.exec(&create, vec![]).await.done();
    }
    let pieces = [
        "+49 30 1234",
        "'",
        "=",
        "-",
        "@",
        "\"",
        ",",
        ";",
        " ",
        "\t",
        "\r\n",
        "1.200",
        "007",
        "é",
        "",
    ];
    let mut rng = Rng::new(seed());
    for _ in 0..200 {
        let text = [(); 3].map(|()| rng.pick(&pieces)).concat();
        let integer = rng.draw().cast_signed() >> rng.below(64);
        let real = f64::from(rng.draw() as i32) / 1000.0;
        let row = vec![json!(text), json!(integer), json!(real)];
        let insert = "INSERT INTO original VALUES (?, ?, ?)";
        database.exec(insert, row).await.done();
    }
    let all = |table| format!("SELECT * FROM {table} ORDER BY rowid");
    let csv = orama.ok(&["db", "query", &all("original"), "--csv"]).await;
    std::fs::write(orama.home().join("rows.csv"), csv).unwrap();
    let original = database.query(&all("original"), vec![]).await.done();
    for table in ["copy", "inferred"] {
        orama
            .ok(&["db", "import", "rows.csv", "--table", table])
            .await;
        assert_eq!(database.query(&all(table), vec![]).await.done(), original);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn times_of_gos_drivers_are_converted_or_kept_on_request() {
    const DUMP: &str = "CREATE TABLE posts(created_at DATETIME);
        INSERT INTO posts VALUES('2026-01-02 03:04:05+00:00'), ('2026-01-02 05:04:06.5 +0200 EET m=+0.1');";
    let node = Node::start().await;
    for (choice, later) in [("convert", 1), ("keep", 2)] {
        let (database, orama) = tenant(&node, choice).await;
        std::fs::write(orama.home().join("dump.sql"), DUMP).unwrap();
        let stopped = orama.run(&["db", "import", "dump.sql"]).await;
        let advice = stopped.expect_code(1).stderr;
        assert!(
            advice.contains("line 2") && advice.contains("--times convert"),
            "{advice}"
        );
        orama
            .ok(&["db", "import", "dump.sql", "--times", choice])
            .await;
        let next_page = "SELECT count(*) FROM posts WHERE created_at > '2026-01-02 03:04:05'";
        assert_eq!(database.value(next_page, vec![]).await, later);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_a_table_leaves_no_stale_search_index() {
    const REPLACE: [&str; 6] = [
        "db",
        "import",
        "old.sqlite",
        "--table",
        "notes",
        "--replace",
    ];
    const FOUND: &str = "SELECT count(*) FROM search WHERE search MATCH ?";
    let node = Node::start().await;
    let (database, orama) = tenant(&node, "shop").await;
    let execute = async |sql| database.exec(sql, vec![]).await.done();
    execute("CREATE TABLE notes(id INTEGER PRIMARY KEY, text)").await;
    execute("INSERT INTO notes VALUES(1, 'apple')").await;
    orama.ok(&["db", "export", "old.sqlite"]).await;
    execute("UPDATE notes SET text = 'pear'").await;
    execute("CREATE VIRTUAL TABLE search USING fts5(text, content=notes, content_rowid=id)").await;
    execute("INSERT INTO search(search) VALUES('rebuild')").await;
    orama.ok(&REPLACE).await;
    assert_eq!(database.value(FOUND, vec![json!("apple")]).await, 1);
    assert_eq!(database.value(FOUND, vec![json!("pear")]).await, 0);

    execute("CREATE VIRTUAL TABLE copies USING fts5(text)").await;
    execute(
        "CREATE TRIGGER copy AFTER INSERT ON notes BEGIN INSERT INTO copies VALUES(new.text); END",
    )
    .await;
    let rejected = orama.run(&REPLACE).await.expect_code(1);
    assert!(
        rejected.stderr.contains("full-text index copies"),
        "{rejected:?}"
    );
}
