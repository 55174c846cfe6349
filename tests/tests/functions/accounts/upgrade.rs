//! The documented migration for copies of the template from before release 0.2.11.

use orama_tests::{Orama, Tenant};
use reqwest::Method;
use serde_json::json;

use super::app::{App, credentials, query, text};

const OLD_SCHEMA: &str = include_str!("schema-0.2.10.sql");
const UPGRADE: &str = include_str!("../../../../docs/guides/accounts-upgrade.sql");

pub async fn an_old_database_is_migrated(app: &App, old: Tenant) {
    let ada = app
        .query("SELECT password FROM people WHERE email = 'ada@example.com'")
        .await;
    // User 2 was deleted, and left a session behind. The owner has added a table, a view and an index.
    let data = format!(
        "INSERT INTO people(email, password) VALUES ('ada@example.com', '{}');
         INSERT INTO sessions VALUES ('hash', 2, 'login', 0, unixepoch() + 3600);
         CREATE TABLE notes(person REFERENCES people ON DELETE CASCADE);
         INSERT INTO notes VALUES (1);
         CREATE VIEW authors AS SELECT email FROM notes JOIN people ON id = person;
         CREATE INDEX own ON people(joined);",
        text(&ada[0], "password")
    );
    let orama = Orama::for_tenant(&old);
    let migrations = orama.home().join("migrations");
    std::fs::create_dir(&migrations).unwrap();
    for (name, sql) in [("1.sql", OLD_SCHEMA), ("2.sql", &data), ("3.sql", UPGRADE)] {
        std::fs::write(migrations.join(name), sql).unwrap();
    }
    // The owner's index is not dropped silently.
    let failed = orama.run(&["db", "migrate"]).await;
    assert!(
        failed.stderr.contains("own_indexes_and_triggers"),
        "{failed:?}"
    );
    orama.ok(&["db", "exec", "DROP INDEX own"]).await;
    orama.ok(&["db", "migrate"]).await;

    let schema = "SELECT name, sql FROM sqlite_master
        WHERE tbl_name NOT IN ('notes', 'authors') AND tbl_name NOT LIKE '%orama%' ORDER BY name";
    assert_eq!(query(&old, schema).await, app.query(schema).await);
    assert_eq!(query(&old, "SELECT * FROM sessions").await, json!([]));
    assert_eq!(
        query(&old, "SELECT * FROM authors").await,
        json!([{"email": "ada@example.com"}])
    );

    orama
        .ok_in(&app.dir, &["function", "deploy", "--no-build"])
        .await;
    for (route, email) in [("login", "ada@example.com"), ("signup", "bob@example.com")] {
        let path = format!("/v1/invoke/old/accounts/{route}");
        old.json(Method::POST, &path, &credentials(email))
            .await
            .expect(200);
    }
    let ids = query(&old, "SELECT id FROM people ORDER BY id").await;
    assert_eq!(ids, json!([{"id": 1}, {"id": 1_000_002}]));
}
