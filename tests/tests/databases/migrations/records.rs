//! Databases that another tool or an earlier release has migrated.

use orama_tests::Node;
use ring::digest::{Algorithm, SHA256, SHA384, digest};

use super::project::Project;

const PRICES: &str = "CREATE TABLE prices(cents); INSERT INTO prices VALUES(500);";
const PRICE: &str = "SELECT cents FROM prices";
const RAISE: &str = "UPDATE prices SET cents = cents + 1;\n";
const GOOSE: &str =
    "CREATE TABLE goose_db_version(id INTEGER PRIMARY KEY, version_id, is_applied, tstamp);
    INSERT INTO goose_db_version(version_id, is_applied) VALUES(0, 1),";
const GOLANG_MIGRATE: &str = "CREATE TABLE schema_migrations(version uint64, dirty bool); INSERT INTO schema_migrations VALUES";
const VERSIONS: &str = "CREATE TABLE schema_migrations(version varchar(128) primary key); INSERT INTO schema_migrations VALUES";
const SQLX: &str = "CREATE TABLE _sqlx_migrations(version, success, checksum); INSERT INTO _sqlx_migrations VALUES";

fn hex(algorithm: &'static Algorithm, text: &str) -> String {
    String::from_iter(
        digest(algorithm, text.as_bytes())
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}")),
    )
}

/// An imported database, and three migrations with this marker and suffix.
async fn imported(node: &Node, number: usize, record: &str, marker: &str, suffix: &str) -> Project {
    let project = Project::new(node, &format!("shop-{number}")).await;
    project.import(&format!("{PRICES}{record};")).await;
    for version in 1..=3 {
        project.write(
            &format!("{version}_raise{suffix}"),
            &format!("{marker}{RAISE}"),
        );
    }
    project
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_that_its_tool_has_recorded_never_runs_again() {
    let node = Node::start().await;
    let checksum = hex(&SHA384, RAISE);
    let cases = [
        (format!("{GOOSE} (1, 1), (2, 1), (3, 1), (3, 0)"), "-- +goose Up\n", ".sql"),
        (format!("{GOLANG_MIGRATE} (2, 0)"), "", ".up.sql"),
        (format!("{VERSIONS} ('1'), ('2')"), "-- migrate:up\n", ".sql"),
        (format!("{SQLX} (1, 1, x'{checksum}'), (2, 1, x'{checksum}')"), "", ".sql"),
        ("CREATE TABLE __diesel_schema_migrations(version); INSERT INTO __diesel_schema_migrations VALUES('1'), ('2')".into(), "", "/up.sql"),
        ("CREATE TABLE gorp_migrations(id); INSERT INTO gorp_migrations VALUES('1_raise.sql'), ('2_raise.sql')".into(), "-- +migrate Up\n", ".sql"),
    ];
    for (number, (record, marker, suffix)) in cases.iter().enumerate() {
        let project = imported(&node, number, record, marker, suffix).await;
        assert_eq!(
            project.migrate().await,
            format!("3_raise{suffix}"),
            "{record}"
        );
        assert_eq!(project.migrate().await, "", "{record}");
        assert_eq!(project.value(PRICE).await, 501);
        if *suffix == ".up.sql" {
            project.write("0_late.up.sql", "DELETE FROM prices;");
            project.rejects("may count 0_late.up.sql as applied").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_is_not_understood_stops_the_first_run() {
    let node = Node::start().await;
    let cases = [
        (format!("{GOLANG_MIGRATE} (2, 1)"), "", ".up.sql", "did not finish"),
        (format!("{GOLANG_MIGRATE} (0, 0)"), "", ".up.sql", "does not match"),
        (format!("{GOOSE} (2, 1)"), "-- +goose Up\n", ".sql", "later versions than 1_raise.sql"),
        (format!("{VERSIONS} ('1'), ('2')"), "", ".sql", "not the file that its tool has applied"),
        (format!("{SQLX} (1, 1, x'00')"), "", ".sql", "not the file that its tool has applied"),
        ("CREATE TABLE __drizzle_migrations(hash); INSERT INTO __drizzle_migrations VALUES('00')".into(), "", ".sql", "does not match"),
        ("CREATE TABLE flyway_schema_history(version); INSERT INTO flyway_schema_history VALUES(2)".into(), "", ".sql", "flyway_schema_history"),
        ("PRAGMA user_version = 2".into(), "", ".sql", "user_version is 2"),
    ];
    for (number, (record, marker, suffix, words)) in cases.iter().enumerate() {
        let project = imported(&node, number, record, marker, suffix).await;
        project.rejects(words).await;
        let [first, second] = [1, 2].map(|version| format!("{version}_raise{suffix}"));
        project
            .orama
            .ok(&["db", "migrate", "--mark-applied", &first, &second])
            .await;
        assert_eq!(
            project.migrate().await,
            format!("3_raise{suffix}"),
            "{record}"
        );
        assert_eq!(project.value(PRICE).await, 501);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_down_part_that_an_earlier_release_ran_is_reported_once() {
    let node = Node::start().await;
    let project = Project::new(&node, "shop").await;
    let create = r#"{"kind":"exec","sql":"CREATE TABLE t(n)"}"#;
    let drop = r#"{"kind":"exec","sql":"DROP TABLE t"}"#;
    let [both, only_create, only_drop] = [&format!("{create},{drop}"), create, drop]
        .map(|ops| hex(&SHA256, &format!(r#"{{"ops":[{ops}"#)));
    project
        .import(&format!(
            "CREATE TABLE orama_migrations(name TEXT PRIMARY KEY, digest TEXT NOT NULL, applied_at);
             INSERT INTO orama_migrations(name, digest)
             VALUES('1_a.sql', '{both}'), ('2_b.sql', '{only_create}'), ('2_b_down.sql', '{only_drop}');"
        ))
        .await;
    project.write(
        "1_a.sql",
        "-- +goose Up\nCREATE TABLE t(n);\n-- +goose Down\nDROP TABLE t;\n",
    );
    project.write("2_b.sql", "CREATE TABLE t(n);");
    project.write("2_b_down.sql", "DROP TABLE t;");
    let first = project.orama.run(&["db", "migrate"]).await.expect_code(0);
    for words in [
        "1_a.sql together with its down part",
        "2_b_down.sql undoes",
        "point-in-time",
        "Nothing to do",
    ] {
        assert!(first.all().contains(words), "{words}: {first:?}");
    }
    let second = project.orama.run(&["db", "migrate"]).await.expect_code(0);
    assert!(
        second.stderr.is_empty() && second.stdout.contains("Nothing to do"),
        "{second:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn marking_one_file_does_not_make_the_other_recorded_ones_run() {
    let node = Node::start().await;
    let cases = [
        (format!("{GOLANG_MIGRATE} (2, 1)"), "", ".up.sql"),
        (format!("{GOOSE} (1, 1), (3, 1)"), "-- +goose Up\n", ".sql"),
        ("CREATE TABLE __drizzle_migrations(hash); INSERT INTO __drizzle_migrations VALUES('00'), ('01')".into(), "", ".sql"),
        ("CREATE TABLE d1_migrations(name); INSERT INTO d1_migrations VALUES('1_old_name.sql')".into(), "", ".sql"),
    ];
    for (number, (record, marker, suffix)) in cases.iter().enumerate() {
        let project = imported(&node, number, record, marker, suffix).await;
        let marked = project
            .orama
            .run(&[
                "db",
                "migrate",
                "--mark-applied",
                &format!("2_raise{suffix}"),
            ])
            .await;
        assert!(
            marked.stderr.contains("Still pending: 1_raise"),
            "{marked:?}"
        );
        project
            .rejects(&format!("may count 1_raise{suffix} as applied"))
            .await;
    }
    let diesel = imported(
        &node,
        cases.len(),
        "CREATE TABLE immigration_cases AS SELECT 1",
        "",
        "/up.sql",
    )
    .await;
    diesel.rejects("has no record of these migrations").await;
    diesel
        .orama
        .ok(&["db", "migrate", "--mark-applied", "1_raise"])
        .await;
    assert_eq!(diesel.migrate().await, "2_raise/up.sql 3_raise/up.sql");
}

#[tokio::test(flavor = "multi_thread")]
async fn marking_the_finished_migrations_of_prisma_lets_the_failed_one_run() {
    let node = Node::start().await;
    let record = "CREATE TABLE _prisma_migrations(migration_name, finished_at, rolled_back_at);
        INSERT INTO _prisma_migrations VALUES('1_raise', 1, NULL), ('2_raise', NULL, NULL)";
    let project = imported(&node, 0, record, "", "/migration.sql").await;
    project.rejects("did not finish").await;
    let marked = project
        .orama
        .ok(&["db", "migrate", "--mark-applied", "1_raise"])
        .await;
    assert_eq!(marked, "Marked as applied: 1_raise\n");
    assert_eq!(project.migrate().await, "2_raise 3_raise");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_drizzle_has_applied_is_known_after_an_edit() {
    let node = Node::start().await;
    let hash = hex(&SHA256, RAISE);
    let record = format!(
        "CREATE TABLE __drizzle_migrations(hash); INSERT INTO __drizzle_migrations VALUES('{hash}'), ('{hash}')"
    );
    let project = imported(&node, 0, &record, "", ".sql").await;
    assert_eq!(project.migrate().await, "3_raise.sql");
    project.write("1_raise.sql", &format!("-- why\n{RAISE}"));
    assert_eq!(project.migrate().await, "");
    assert_eq!(project.value(PRICE).await, 501);
}
