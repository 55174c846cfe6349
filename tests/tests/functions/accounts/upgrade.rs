//! The documented migrations for older copies of the template.

use orama_tests::Tenant;
use serde_json::{Value, json};

use super::app::{App, PASSWORD, hashed, text};
use super::oauth::{employee, sign_in, verified};

const OLD_SCHEMA: &str = include_str!("schema-0.2.10.sql");
const RECENT_SCHEMA: &str = include_str!("schema-0.2.17.sql");
const UPGRADE: &str = include_str!("../../../../docs/guides/accounts-upgrade.sql");
const SECOND_UPGRADE: &str = include_str!("../../../../docs/guides/accounts-upgrade-2.sql");

fn write_migrations(app: &App, migrations: &[&str]) {
    let dir = app.orama.home().join("migrations");
    std::fs::create_dir(&dir).unwrap();
    for (index, sql) in migrations.iter().enumerate() {
        std::fs::write(dir.join(format!("{}.sql", index + 1)), sql).unwrap();
    }
}

/// The template's tables with their columns, and its indexes and triggers.
async fn schema(app: &App) -> Value {
    app.query(
        "SELECT object.name, iif(object.type = 'table', NULL, sql) AS sql,
             field.name AS field, field.type, field.\"notnull\", field.pk
         FROM sqlite_master AS object LEFT JOIN pragma_table_info(object.name) AS field
         WHERE tbl_name IN ('people', 'last_user_id', 'identities', 'sessions', 'letters')
         ORDER BY object.name, field.name",
    )
    .await
}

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
    let old = app.copy_to(old).await;
    let orama = &old.orama;
    write_migrations(&old, &[OLD_SCHEMA, &data, UPGRADE, SECOND_UPGRADE]);
    // The owner's index is not dropped silently.
    let failed = orama.run(&["db", "migrate"]).await;
    assert!(
        failed.stderr.contains("own_indexes_and_triggers"),
        "{failed:?}"
    );
    orama.ok(&["db", "exec", "DROP INDEX own"]).await;
    orama.ok(&["db", "migrate"]).await;

    assert_eq!(schema(&old).await, schema(app).await);
    assert_eq!(old.query("SELECT * FROM sessions").await, json!([]));
    assert_eq!(
        old.query("SELECT * FROM authors").await,
        json!([{"email": "ada@example.com"}])
    );

    old.log_in("ada@example.com").await;
    old.sign_up("bob@example.com").await;
    let ids = old.query("SELECT id FROM people ORDER BY id").await;
    assert_eq!(ids, json!([{"id": 1}, {"id": 1_000_002}]));
}

pub async fn sessions_and_ids_are_kept(app: &App, recent: Tenant) {
    let session = "5".repeat(64);
    let code = "c".repeat(64);
    // An import has lowered the counter, and left a session of user 9 behind. The owner has added a column.
    let data = format!(
        "PRAGMA foreign_keys = OFF;
         ALTER TABLE people ADD COLUMN name TEXT;
         INSERT INTO people(email, password, confirmed)
             VALUES ('Abe@example.com', '', 1), ('bea@corp.example', '', 1), ('ABE@example.com', '', 0),
                 ('pat@other.example', '', 1);
         INSERT INTO identities VALUES ('google', '90', 2, 0), ('google', '92', 4, 1);
         INSERT INTO sessions(hash, person, login, ends)
             VALUES ('{}', 1, '{}', unixepoch() + 3600), ('hash', 9, 'login', unixepoch() + 3600);
         INSERT INTO letters(hash, person, purpose, ends) VALUES ('{}', 1, 'reset', unixepoch() + 3600);",
        hashed(&session),
        hashed(&session[..32]),
        hashed(&code)
    );
    let recent = app.copy_to(recent).await;
    write_migrations(&recent, &[RECENT_SCHEMA, &data, SECOND_UPGRADE]);
    let failed = recent.orama.run(&["db", "migrate"]).await;
    assert!(
        failed.stderr.contains("addresses_that_differ_only_in_case"),
        "{failed:?}"
    );
    recent.exec("DELETE FROM people WHERE id = 3").await;
    recent.orama.ok(&["db", "migrate"]).await;

    let abe = recent.renew(&json!({"session": session})).await;
    let abe = abe.expect(200).json();
    assert_eq!(recent.subject(&abe).await, "user_1");
    let reset = json!({"code": code, "password": PASSWORD});
    recent.post("/reset", reset).await.expect(200);
    recent.renew(&abe).await.expect(401);
    recent.log_in("abe@example.com").await;

    // Pat's Google account is a personal one, so its address is not the account's.
    let pat = sign_in(&recent, "google", verified(92, "pat@gmail.com")).await;
    let profile = json!({"email": "pat@other.example", "confirmed": true});
    assert_eq!(recent.me(&pat.expect(200).json()).await.json(), profile);

    // A colleague has got Bea's address, and Bea has not signed in since the upgrade.
    for (id, email, subject) in [
        (91, "bea@corp.example", "user_10"),
        (90, "bea.new@corp.example", "user_2"),
    ] {
        let login = sign_in(&recent, "google", employee(id, email)).await;
        let login = login.expect(200).json();
        assert_eq!(recent.subject(&login).await, subject);
        assert_eq!(recent.me(&login).await.json()["email"], email);
    }
}
