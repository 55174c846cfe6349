//! Full-text search on three nodes, with the statements of its guide: replication, export, import and backup.

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Orama, Tenant};
use serde_json::{Value, json};

const GUIDE: &str = include_str!("../../../docs/guides/search.md");
const ROWS: &str = "
    INSERT INTO articles VALUES (1, 'Raft', 'Replicas follow a log'), (2, 'Backups', 'Nothing'), (3, 'Old', 'replica');
    UPDATE articles SET body = 'A replica is no backup, even a replica of a replica' WHERE id = 2;
    DELETE FROM articles WHERE id = 3;
    CREATE VIRTUAL TABLE tags USING fts5(words, content='', tokenize=porter);
    INSERT INTO tags(rowid, words) VALUES (7, 'they agreed');";
/// The output of sqlite3 3.40.1 for a contentless table, preceded by the warning that newer versions print.
const SHELL_DUMP: &str = "/* WARNING: Script requires that SQLITE_DBCONFIG_DEFENSIVE be disabled */
PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
PRAGMA writable_schema=ON;
INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)\
VALUES('table','cl','cl',0,'CREATE VIRTUAL TABLE cl using fts5(a, content='''')');
CREATE TABLE IF NOT EXISTS 'cl_data'(id INTEGER PRIMARY KEY, block BLOB);
INSERT INTO cl_data VALUES(1,X'0102');
INSERT INTO cl_data VALUES(10,X'000000000101010001010101');
INSERT INTO cl_data VALUES(137438953473,X'00000018063068656c6c6f04020201057468657265040203040a');
CREATE TABLE IF NOT EXISTS 'cl_idx'(segid, term, pgno, PRIMARY KEY(segid, term)) WITHOUT ROWID;
INSERT INTO cl_idx VALUES(1,X'',2);
CREATE TABLE IF NOT EXISTS 'cl_docsize'(id INTEGER PRIMARY KEY, sz BLOB);
INSERT INTO cl_docsize VALUES(4,X'02');
CREATE TABLE IF NOT EXISTS 'cl_config'(k PRIMARY KEY, v) WITHOUT ROWID;
INSERT INTO cl_config VALUES('version',4);
PRAGMA writable_schema=OFF;
COMMIT;
";

fn sql_block(number: usize) -> &'static str {
    let block = GUIDE.split("```sql").nth(number).unwrap();
    block.split("```").next().unwrap()
}

async fn search_results(tenant: &Tenant) -> Value {
    let orama = Orama::for_tenant(tenant);
    let articles = orama.json(&["db", "query", sql_block(2), "replica"]).await;
    let tags = ["db", "query", "SELECT rowid AS id FROM tags('agreed')"];
    json!([articles["items"], orama.json(&tags).await["items"]])
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_is_replicated_exported_imported_and_restored() {
    let cluster = Cluster::start(3, Options::default()).await;
    let three = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(three).await;
    let node = cluster.node(0);
    let blog = node.tenant("blog").await;
    let orama = Orama::for_tenant(&blog);
    let file = |name: &str| orama.home().join(name).to_str().unwrap().to_owned();
    std::fs::write(file("blog.sql"), [sql_block(1), ROWS].concat()).unwrap();
    orama.ok(&["db", "import", "blog.sql"]).await;
    let expected = json!([
        [
            {"id": 2, "excerpt": "A [replica] is no backup, even a [replica] of a [replica]"},
            {"id": 1, "excerpt": "[Replicas] follow a log"},
        ],
        [{"id": 7}],
    ]);
    for i in 0..3 {
        assert_eq!(
            search_results(&cluster.node(i).client_for(&blog)).await,
            expected
        );
    }
    let malformed = orama.run(&["db", "query", sql_block(2), "e-mail"]).await;
    assert!(
        malformed.stderr.contains("malformed MATCH"),
        "{malformed:?}"
    );
    cluster.replicas_equal(0, "blog", 3, false).await;

    for (namespace, name) in [("from-sql", "out.sql"), ("from-file", "out.db")] {
        orama.ok(&["db", "export", name]).await;
        let tenant = node.tenant(namespace).await;
        Orama::for_tenant(&tenant)
            .ok(&["db", "import", &file(name)])
            .await;
        assert_eq!(search_results(&tenant).await, expected, "{name}");
    }
    let replace = ["--table", "tags", "--replace"];
    let import = [&["db", "import", "out.db"][..], &replace].concat();
    orama.ok(&import).await;

    let (unfinished, _) = SHELL_DUMP.split_once("COMMIT").unwrap();
    std::fs::write(file("shell.sql"), format!("{unfinished}ROLLBACK;")).unwrap();
    let rejected = orama.run(&["db", "import", "shell.sql"]).await;
    assert!(rejected.stderr.contains("a complete dump"), "{rejected:?}");
    std::fs::write(file("shell.sql"), SHELL_DUMP).unwrap();
    orama.ok(&["db", "import", "shell.sql"]).await;
    let greeting = ["db", "query", "SELECT rowid AS id FROM cl('hello there')"];
    assert_eq!(orama.json(&greeting).await["items"], json!([{"id": 4}]));

    let operator = Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env(
            "ORAMA_BACKUP_KEY",
            "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=",
        );
    operator.ok(&["backup", "backup"]).await;
    let restore = ["restore", "backup", "-n", "blog", "--as", "copy"];
    let restored = operator.json(&restore).await;
    let mut copy = blog.with_credential(restored["api_keys"]["copy"].as_str().unwrap());
    copy.namespace = "copy".into();
    assert_eq!(search_results(&copy).await, expected);
}
