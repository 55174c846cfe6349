//! A migration that rebuilds a table does not lose its triggers.

use orama_tests::Node;

use super::project::Project;

const TRIGGER: &str =
    "CREATE TRIGGER revokes AFTER UPDATE ON people\nBEGIN\n  DELETE FROM sessions;\nEND;";
const TABLES: &str = "CREATE TABLE people(id INTEGER PRIMARY KEY); CREATE TABLE sessions(id);";
const REBUILD: &str = "PRAGMA foreign_keys=OFF; CREATE TABLE __new_people(id INTEGER PRIMARY KEY DEFAULT 1);
    INSERT INTO __new_people SELECT id FROM people; DROP TABLE people; ALTER TABLE __new_people RENAME TO people;";
const TRIGGERS: &str = "SELECT count(*) FROM sqlite_schema WHERE name = 'revokes'";

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_without_its_trigger_is_rejected_with_the_statement_to_add() {
    let node = Node::start().await;
    let project = Project::new(&node, "shop").await;
    project.write("0.sql", &format!("{TABLES} {TRIGGER}"));
    project.migrate().await;
    project.write("1.sql", REBUILD);
    project
        .rejects("1.sql: the migration would lose triggers: revokes on people;")
        .await;
    let output = project
        .orama
        .run(&["db", "migrate", "--allow-data-loss"])
        .await;
    let error = output.expect_code(1).stderr;
    let (_, statement) = error.split_once("after the rebuild:").unwrap();
    project.write("1.sql", &format!("{REBUILD}{statement}"));
    project.migrate().await;
    assert_eq!(project.value(TRIGGERS).await, 1);

    project.write("2.sql", REBUILD);
    project
        .orama
        .ok(&["db", "migrate", "--allow-trigger-loss"])
        .await;
    assert_eq!(project.value(TRIGGERS).await, 0);

    let uses_people =
        "CREATE TRIGGER touches AFTER INSERT ON sessions BEGIN DELETE FROM people; END;";
    project.write("3.sql", &format!("{uses_people} {REBUILD}"));
    project.rejects("drop that before the rebuild").await;
    project.write(
        "3.sql",
        &format!("{uses_people} DROP TRIGGER touches; {REBUILD} {uses_people}"),
    );
    project.migrate().await;

    // A new database replays the same history without the flag.
    let empty = Project::new(&node, "empty").await;
    empty.write("0.sql", &format!("{TABLES} {TRIGGER}"));
    empty.write("2.sql", REBUILD);
    assert_eq!(empty.migrate().await, "0.sql 2.sql");
}
