//! Full-text search on three nodes, with the statements of its guide: replication, export, import and backup.

use std::time::Duration;

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Orama, Tenant};
use serde_json::{Value, json};

const GUIDE: &str = include_str!("../../../docs/guides/search.md");
const SETTLED: Duration = Duration::from_secs(60);
const ROWS: &str = "
    INSERT INTO articles VALUES (1, 'Raft', 'Replicas follow a log'), (2, 'Backups', 'Nothing yet'), (3, 'Old', 'replica');
    UPDATE articles SET body = 'A replica is no backup, even a replica of a replica' WHERE id = 2;
    DELETE FROM articles WHERE id = 3;
    CREATE VIRTUAL TABLE tags USING fts5(words, content='', tokenize=porter);
    INSERT INTO tags(rowid, words) VALUES (7, 'they agreed');";

fn sql_block(number: usize) -> &'static str {
    let block = GUIDE.split("```sql").nth(number).unwrap();
    block.split("```").next().unwrap()
}

async fn found(tenant: &Tenant) -> Value {
    let orama = Orama::of(tenant);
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
    cluster.converged(three, SETTLED).await;
    let node = cluster.node(0);
    let blog = node.tenant("blog").await;
    let orama = Orama::of(&blog);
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
        assert_eq!(found(&cluster.node(i).tenant_of(&blog)).await, expected);
    }
    let malformed = orama.run(&["db", "query", sql_block(2), "c++"]).await;
    assert!(
        malformed.stderr.contains("malformed MATCH"),
        "{malformed:?}"
    );
    cluster.replicas_equal(0, "blog", 3, false, SETTLED).await;

    for (namespace, name) in [("from-sql", "out.sql"), ("from-file", "out.db")] {
        orama.ok(&["db", "export", name]).await;
        let tenant = node.tenant(namespace).await;
        Orama::of(&tenant).ok(&["db", "import", &file(name)]).await;
        assert_eq!(found(&tenant).await, expected, "{name}");
    }
    let replace = ["--table", "tags", "--replace"];
    let import = [&["db", "import", "out.db"][..], &replace].concat();
    orama.ok(&import).await;

    let shell_dump = "PRAGMA writable_schema=ON;\nINSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)\
        VALUES('table','f','f',0,'CREATE VIRTUAL TABLE f USING fts5(a)');";
    std::fs::write(file("shell.sql"), shell_dump).unwrap();
    let refused = orama.run(&["db", "import", "shell.sql"]).await;
    assert!(
        refused.stderr.contains("import the database file"),
        "{refused:?}"
    );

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
    assert_eq!(found(&copy).await, expected);
}
