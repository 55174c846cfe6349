//! No command lowers an `AUTOINCREMENT` counter.

use orama_proto::Timestamp;
use orama_tests::{Node, Orama};
use reqwest::Method;
use serde_json::json;

use super::project::Project;

const COLUMNS: &str = "(id INTEGER PRIMARY KEY AUTOINCREMENT, n)";

/// Issues IDs, and deletes their rows.
struct Ids<'a> {
    project: &'a Project,
    last: i64,
}

impl Ids<'_> {
    async fn assert_next_is_new(&mut self, after: &str) {
        let database = &self.project.database;
        let insert = database.exec("INSERT INTO people(n) VALUES('new')", vec![]);
        insert.await.done();
        let id = self.project.value("SELECT id FROM people WHERE n = 'new'");
        let id = id.await.as_i64().unwrap();
        assert!(id > self.last, "{id} was issued again after {after}");
        self.last = id;
        let delete = database.exec("DELETE FROM people WHERE n = 'new'", vec![]);
        delete.await.done();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_lets_an_id_be_issued_again() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let project = Project::of(&tenant);
    let create = format!("CREATE TABLE people{COLUMNS};");
    project.write(
        "0.sql",
        &format!("{create} INSERT INTO people(n) VALUES('ada');"),
    );
    project.migrate().await;
    project.orama.ok(&["db", "export", "before.db"]).await;
    let mut ids = Ids {
        project: &project,
        last: 1,
    };
    ids.assert_next_is_new("the start").await;

    let replace = [
        "db",
        "import",
        "before.db",
        "--table",
        "people",
        "--replace",
    ];
    for options in [&[][..], &["--chunked"]] {
        project.orama.ok(&[&replace[..], options].concat()).await;
        ids.assert_next_is_new("--replace").await;
    }

    let rebuild = format!(
        "CREATE TABLE new{COLUMNS}; INSERT INTO new SELECT * FROM people; DROP TABLE people; ALTER TABLE new RENAME TO people;"
    );
    project.write("1.sql", &rebuild);
    project.migrate().await;
    ids.assert_next_is_new("a rebuild").await;

    project.write("2.sql", "DROP TABLE people;");
    project.write("3.sql", &create);
    project.migrate().await;
    ids.assert_next_is_new("two migrations").await;

    project.import("DROP TABLE people;").await;
    project.write("3a.sql", &format!("{create} SELECT 3;"));
    project.write("3b.sql", "SELECT 'last';");
    project.migrate().await;
    ids.assert_next_is_new("an empty database").await;

    // The rows of a script get SQLite's IDs, although it takes several transactions.
    project
        .import(&format!(
            "DROP TABLE people; {create} INSERT INTO people VALUES(1000, 'gone');"
        ))
        .await;
    ids.assert_next_is_new("a script").await;
    let rows = "INSERT INTO people(n) VALUES('seed');".repeat(250);
    project
        .import(&format!("DROP TABLE people; {create} {rows}"))
        .await;
    assert_eq!(project.value("SELECT max(id) FROM people").await, 250);
    ids.assert_next_is_new("a long script").await;

    project
        .import("DELETE FROM sqlite_sequence; INSERT INTO sqlite_sequence VALUES('people', 1);")
        .await;
    ids.assert_next_is_new("the counters of a dump").await;

    project.write("4.sql", "DROP TABLE people; CREATE TABLE other(n);");
    project.migrate().await;
    project.orama.ok(&["db", "scrub", "--yes"]).await;
    project.write("5.sql", &format!("{create} SELECT 5;"));
    project.migrate().await;
    ids.assert_next_is_new("a scrub").await;

    let at = json!({"at": Timestamp::now()});
    ids.assert_next_is_new("a time to restore").await;
    project.write("6.sql", "DROP TABLE people; SELECT 6;");
    project.migrate().await;
    let restore = tenant.json(Method::POST, "/v1/rqlite/history/restore", &at);
    restore.await.expect(200);
    ids.assert_next_is_new("the restore of a dropped table")
        .await;

    let source = node.tenant("source").await;
    Project::of(&source).import(&create).await;
    let orama = Orama::new();
    for (name, tenant) in [("from", &source), ("to", &tenant)] {
        orama.ok(&["env", "add", name, &tenant.url()]).await;
        let key = tenant.credential.as_str();
        orama
            .ok(&["auth", "login", "--env", name, "--api-key", key])
            .await;
    }
    orama
        .ok(&["db", "copy", "--from", "from", "--to", "to", "--force"])
        .await;
    ids.assert_next_is_new("a copy").await;
}
