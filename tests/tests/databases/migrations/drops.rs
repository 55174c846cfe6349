//! Foreign keys in a migration: PRAGMAs hold where they stand, and no `DROP TABLE` loses another table's rows.

use orama_tests::{Node, size};

use super::project::Project;

const SHOP: &str = "CREATE TABLE tags(id INTEGER PRIMARY KEY);
    CREATE TABLE users(id INTEGER PRIMARY KEY);
    CREATE TABLE orders(id INTEGER PRIMARY KEY, user REFERENCES users ON DELETE CASCADE);
    INSERT INTO users VALUES(1), (2); INSERT INTO orders VALUES(1, 1), (2, 2);";
const ORDERS: &str = "SELECT count(*) FROM orders";
const OFF: &str = "PRAGMA foreign_keys=OFF;--> statement-breakpoint\n";
const ON: &str = "PRAGMA foreign_keys=ON;--> statement-breakpoint\n";

fn rebuild(table: &str) -> String {
    format!(
        "CREATE TABLE new(id INTEGER PRIMARY KEY, n DEFAULT 1); INSERT INTO new(id) SELECT id FROM {table};
         DROP TABLE {table}; ALTER TABLE new RENAME TO {table};\n"
    )
}

async fn shop(node: &Node, namespace: &str) -> Project {
    let project = Project::new(node, namespace).await;
    project.write("0_shop.sql", SHOP);
    project.migrate().await;
    project
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_loses_no_rows_of_another_table() {
    let node = Node::start().await;
    let project = shop(&node, "shop").await;
    let tags = rebuild("tags");
    let users = rebuild("users");
    let drizzle_0_31 = format!("{OFF}{tags}{ON}{users}");
    for (number, sql) in [
        drizzle_0_31.clone(),
        format!("{OFF}{tags}{ON}{OFF}{users}{ON}"),
        format!("PRAGMA foreign_keys = 'off'; BEGIN;\n{users}COMMIT;"),
        format!("-- +goose Up\n{users}-- +goose Down\nDROP TABLE orders;"),
    ]
    .iter()
    .enumerate()
    {
        let name = format!("1{number}.sql");
        project.write(&name, sql);
        assert_eq!(project.migrate().await, name);
        assert_eq!(project.value(ORDERS).await, 2, "{sql}");
    }
    project.write(
        "19.sql",
        "-- migrate:up\nDELETE FROM users; INSERT INTO users(id) VALUES(1), (2);\n-- migrate:down\n",
    );
    project.migrate().await;
    // A folder has only one tool.
    project.remove("13.sql");
    project.remove("19.sql");
    project.import(&drizzle_0_31).await;
    assert_eq!(project.value(ORDERS).await, 2);

    project.write(
        "20.sql",
        &format!("DELETE FROM users WHERE id = 1;\n{OFF}{users}{ON}"),
    );
    project.migrate().await;
    assert_eq!(project.value(ORDERS).await, 1);
    project.write(
        "21.sql",
        &format!("{OFF}{tags}{ON}INSERT INTO orders VALUES(3, 9);"),
    );
    project.rejects("21.sql, line 5: FOREIGN KEY").await;

    // Without the index, it would be 13.sql under a new name.
    project.write(
        "21.sql",
        &format!("{users}CREATE INDEX again ON users(id);"),
    );
    project
        .rejects("21.sql, line 2: DROP TABLE would delete or change rows of another table: orders")
        .await;
    project.rejects("PRAGMA foreign_keys=OFF;").await;
    project
        .orama
        .ok(&["db", "migrate", "--allow-data-loss"])
        .await;
    assert_eq!(project.value(ORDERS).await, 0);

    project.write("22.sql", "-- +goose Up\nINSERT INTO orders VALUES(1, 9);");
    let orphans = project.orama.run(&["db", "migrate"]).await.expect_code(0);
    assert!(
        orphans.stderr.contains("1 row(s) violate a foreign key"),
        "{orphans:?}"
    );

    let empty = Project::new(&node, "empty").await;
    empty.write("0_shop.sql", SHOP);
    empty.write("1.sql", &users);
    assert_eq!(empty.migrate().await, "0_shop.sql 1.sql");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_that_cannot_be_obeyed_stops_all_pending_files() {
    let node = Node::start().await;
    let project = shop(&node, "shop").await;
    project.write(
        "1.sql",
        "PRAGMA journal_mode=WAL; DELETE FROM orders WHERE id = 1; VACUUM;",
    );
    for (sql, words) in [
        (
            "PRAGMA foreign_keys=OFF\nDELETE FROM orders;",
            "line 1: PRAGMA foreign_keys is not understood",
        ),
        ("BEGIN\nDELETE FROM orders;", "is a semicolon missing?"),
        (
            "SELECT 1;\nCREATE TEMP TABLE t(n);",
            "line 2: temporary tables",
        ),
        (
            "PRAGMA legacy_alter_table=ON;",
            "ALTER TABLE new_t RENAME TO t",
        ),
        ("PRAGMA recursive_triggers=ON;", "not allowed"),
    ] {
        project.write("2.sql", sql);
        project.rejects(words).await;
    }
    project.write("2.sql", "");
    assert_eq!(project.migrate().await, "1.sql 2.sql");
    assert_eq!(project.value(ORDERS).await, 1);
    project.write("3.sql", "-- +goose Up\n-- +goose ENVSUB ON\nSELECT '${A}';");
    project.rejects("ENVSUB").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_has_the_budget_of_an_index() {
    let node = Node::start().await;
    let project = Project::new(&node, "large").await;
    let count = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000000) SELECT count(*) FROM n";
    let ordinary = project
        .orama
        .run(&["db", "exec", count])
        .await
        .expect_code(1);
    assert!(ordinary.stderr.contains("steps"), "{ordinary:?}");
    let rows = size(10_000, 1_200_000);
    let fill = format!(
        "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows}) INSERT INTO users SELECT i FROM n"
    );
    project.write(
        "1.sql",
        &format!("CREATE TABLE users(id INTEGER PRIMARY KEY); {fill}; {count};"),
    );
    project.migrate().await;
    project.write(
        "2.sql",
        &format!("{} CREATE INDEX by_n ON users(n);", rebuild("users")),
    );
    project.migrate().await;
    assert_eq!(project.value("SELECT sum(n) FROM users").await, rows);
}
