//! Imports of dumps in which rows precede the table that they refer to.

use orama_tests::Node;

use super::project::Project;

const D1: &str = "PRAGMA defer_foreign_keys=TRUE;\n";
const ITERDUMP: &str = "BEGIN TRANSACTION;\n";

fn child_first(parent: u32) -> String {
    format!(
        "CREATE TABLE orders(user REFERENCES users); INSERT INTO \"orders\" VALUES({parent});
         CREATE TABLE users(id INTEGER PRIMARY KEY); INSERT INTO \"users\" VALUES(1);\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_that_defers_foreign_keys_is_checked_at_its_end() {
    let node = Node::start().await;
    let forward_references: String = (1..=150)
        .map(|id| format!("INSERT INTO orders VALUES({id}, 150);\n"))
        .collect();
    let own_parent = "CREATE TABLE orders(id INTEGER PRIMARY KEY, parent REFERENCES orders);";
    let cascade = "CREATE TABLE users(id INTEGER PRIMARY KEY); CREATE TABLE orders(user REFERENCES users ON DELETE CASCADE);
        INSERT INTO orders VALUES(1), (2); INSERT INTO users VALUES(1), (2); DELETE FROM users WHERE id = 1;";
    let cases = [
        (format!("{D1}{}", child_first(1)), Ok(1)),
        (
            format!(
                "{ITERDUMP}{}ANALYZE \"sqlite_master\";\nCOMMIT;",
                child_first(1)
            ),
            Ok(1),
        ),
        (format!("{D1}{own_parent}{forward_references}"), Ok(150)),
        (
            format!(
                "{ITERDUMP}{own_parent}INSERT INTO \"orders\" VALUES(1, 2); INSERT INTO \"orders\" VALUES(2, 1); COMMIT;"
            ),
            Ok(2),
        ),
        (format!("{D1}{cascade}"), Ok(1)),
        (
            format!("{ITERDUMP}{}COMMIT;", child_first(1).replace('"', "")),
            Err("nothing from line 2"),
        ),
        (
            "CREATE TABLE t(n);\n-- Down\nDROP TABLE t;".into(),
            Err("use `orama db migrate`"),
        ),
        (
            format!("{D1}{}", child_first(2)),
            Err("all statements were imported, but 1 row(s) violate"),
        ),
        (
            format!("{D1}{own_parent}INSERT INTO orders VALUES(1, 2);"),
            Err("nothing from line 2 to line 2 was committed"),
        ),
        (
            child_first(1),
            Err("begin the file with `PRAGMA foreign_keys=OFF;`"),
        ),
        (
            "-- +goose Up\nCREATE TABLE t(n);\n-- +goose Down\nDROP TABLE t;".into(),
            Err("use `orama db migrate`"),
        ),
    ];
    for (number, (dump, expected)) in cases.iter().enumerate() {
        let project = Project::new(&node, &format!("shop-{number}")).await;
        std::fs::write(project.orama.home().join("dump.sql"), dump).unwrap();
        let output = project.orama.run(&["db", "import", "dump.sql"]).await;
        assert_eq!(
            output.code,
            i32::from(expected.is_err()),
            "{dump}: {output:?}"
        );
        match expected {
            Ok(rows) => assert_eq!(
                project.value("SELECT count(*) FROM orders").await,
                *rows,
                "{dump}"
            ),
            Err(words) => assert!(output.stderr.contains(words), "{dump}: {output:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_import_still_fails_for_its_violations() {
    let node = Node::start().await;
    let project = Project::new(&node, "shop").await;
    project.import("PRAGMA foreign_keys=OFF; CREATE TABLE orders(user REFERENCES users); INSERT INTO orders VALUES(2);").await;
    std::fs::write(
        project.orama.home().join("dump.sql"),
        format!("{D1}{}", child_first(2)),
    )
    .unwrap();
    let output = project
        .orama
        .run(&["db", "import", "dump.sql", "--from", "3"])
        .await
        .expect_code(1);
    assert!(output.stderr.contains("1 row(s) violate"), "{output:?}");
}
