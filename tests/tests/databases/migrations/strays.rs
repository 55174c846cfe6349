//! Only the files that a folder's own tool runs are applied, once, and with that tool's effect on rows.

use futures::future::join;
use orama_tests::Node;

use super::project::Project;

const SHOP: &str = "CREATE TABLE users(id INTEGER PRIMARY KEY);
    CREATE TABLE orders(cents, user REFERENCES users ON DELETE CASCADE);
    INSERT INTO users VALUES(1); INSERT INTO orders VALUES(500, 1);\n";
const RESET: &str = "DELETE FROM orders;\n";
const RAISE: &str = "UPDATE orders SET cents = cents + 1;\n";
const REFILL: &str = "DELETE FROM users; INSERT INTO users VALUES(1);\n";
const CENTS: &str = "SELECT total(cents) FROM orders";

/// A tool's layout. `#` in a name stands for the version.
struct Layout {
    name: &'static str,
    marker: &'static str,
    /// The tool's list of the migrations 1 to 4.
    list: Option<(&'static str, &'static str)>,
    keeps_order: bool,
}

const fn layout(name: &'static str, marker: &'static str, keeps_order: bool) -> Layout {
    Layout {
        name,
        marker,
        list: None,
        keeps_order,
    }
}

const JOURNAL: &str =
    r#"{"entries": [{"tag": "1_m"}, {"tag": "2_m"}, {"tag": "3_m"}, {"tag": "4_m"}]}"#;
const ATLAS_SUM: &str = "h1:x\n1_m.sql h1:x\n2_m.sql h1:x\n3_m.sql h1:x\n4_m.sql h1:x\n";
const LAYOUTS: [Layout; 9] = [
    layout("#_m/migration.sql", "", false),
    layout("#_m/up.sql", "", false),
    layout("#_m.up.sql", "", true),
    layout("V#__m.sql", "", true),
    layout("#_m.sql", "-- +goose Up\n", true),
    layout("#_m.sql", "-- migrate:up\n", false),
    layout("#_m.sql", "-- +migrate Up\n", false),
    Layout {
        list: Some(("meta/_journal.json", JOURNAL)),
        ..layout("#_m.sql", "", true)
    },
    Layout {
        list: Some(("atlas.sum", ATLAS_SUM)),
        ..layout("#_m.sql", "", true)
    },
];

impl Layout {
    fn write(&self, project: &Project, version: u32, sql: &str) {
        let name = self.name.replace('#', &version.to_string());
        project.write(&name, &format!("{}{sql}", self.marker));
    }

    async fn shop(&self, node: &Node, number: usize) -> Project {
        let project = Project::new(node, &format!("shop-{number}")).await;
        if let Some((name, text)) = self.list {
            project.write(name, text);
        }
        self.write(&project, 1, SHOP);
        project.migrate().await;
        project
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_files_of_each_tool_run_and_only_in_an_order_that_it_allows() {
    let node = Node::start().await;
    for (number, layout) in LAYOUTS.iter().enumerate() {
        let project = layout.shop(&node, number).await;
        for stray in ["reset.sql", "scripts/reset.sql", "old/drafts/2_reset.sql"] {
            project.write(stray, RESET);
        }
        layout.write(&project, 3, RAISE);
        project.migrate().await;
        assert_eq!(project.value(CENTS).await, 501.0, "{number}");

        layout.write(&project, 2, "UPDATE orders SET cents = cents * 2;");
        if layout.keeps_order {
            project.rejects("would run out of order").await;
        } else {
            project.migrate().await;
            assert_eq!(project.value(CENTS).await, 1002.0, "{number}");
        }
        // Later migrations may need a numbered file, so it is not skipped.
        if !layout.keeps_order {
            project.write("9_reset.sql", RESET);
            project.rejects("9_reset.sql has a number").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_flyway_would_treat_differently_is_rejected() {
    let node = Node::start().await;
    for (number, (name, sql, words)) in [
        ("2026/V2__raise.sql", RAISE, "is in a subfolder"),
        ("afterMigrateError.sql", RESET, "is a callback of Flyway"),
        (
            "V2__user.sql",
            "INSERT INTO orders VALUES('${price}', 1);",
            "${placeholder}",
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let project = layout("V#__m.sql", "", true).shop(&node, number).await;
        project.write(name, sql);
        project.rejects(words).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cascade_needs_a_pragma_if_the_tool_may_have_foreign_keys_off() {
    let node = Node::start().await;
    let layout = layout("#_m.up.sql", "", true);
    let project = layout.shop(&node, 0).await;
    layout.write(&project, 2, REFILL);
    project.rejects("PRAGMA foreign_keys=OFF;").await;
    for (version, setting, cents) in [(2, "OFF", 500.0), (3, "ON", 0.0)] {
        let sql = format!("PRAGMA foreign_keys={setting};\n{REFILL}");
        layout.write(&project, version, &sql);
        project.migrate().await;
        assert_eq!(project.value(CENTS).await, cents);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_does_not_change_imported_rows_without_a_record() {
    let node = Node::start().await;
    let project = Project::new(&node, "shop").await;
    project.import(SHOP).await;
    project.write("1_cents.sql", "UPDATE orders SET cents = cents * 100;");
    project.write("2_raise.sql", RAISE);
    project.rejects("--mark-applied").await;
    let mark = ["db", "migrate", "--mark-applied", "1_cents.sql"];
    project.orama.ok(&mark).await;
    assert_eq!(project.migrate().await, "2_raise.sql");
    assert_eq!(project.value(CENTS).await, 501.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_runs_apply_a_file_with_two_names_once() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let ada = Project::of(&tenant);
    let bob = Project::of(&tenant);
    for project in [&ada, &bob] {
        project.write("1_shop.sql", SHOP);
    }
    ada.migrate().await;
    for version in 2..8 {
        let sql = format!("{RAISE}SELECT {version};");
        let name = format!("{version}_raise.sql");
        let padded = format!("0{name}");
        ada.write(&name, &sql);
        bob.write(&padded, &sql);
        join(ada.migrate(), bob.migrate()).await;
        assert_eq!(ada.value(CENTS).await, f64::from(499 + version));
        bob.rename(&padded, &name);
        ada.migrate().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stray_file_that_looks_like_a_migration_does_not_run() {
    const PRISMA: Layout = layout("#_m/migration.sql", "", false);
    const UP_FILES: Layout = layout("#_m.up.sql", "", true);
    let node = Node::start().await;
    let marked = format!("-- +migrate Up\n{RESET}");
    let late_pragma = format!("{REFILL}PRAGMA foreign_keys=OFF;");
    for (number, (layout, name, sql, words)) in [
        (PRISMA, "2_reset.up.sql", RESET, Some("has a number")),
        (PRISMA, "reset.sql", &marked, None),
        (UP_FILES, "reset.sql", &marked, None),
        (
            UP_FILES,
            "1_m_old.up.sql",
            RESET,
            Some("version of another"),
        ),
        (UP_FILES, "2_m.up.sql", &late_pragma, Some("Begin it with")),
        (layout("V#__m.sql", "", true), "X2__reset.sql", RESET, None),
        (
            layout("2024013112000#_m.sql", "", false),
            "reset.sql",
            RESET,
            Some("no timestamp"),
        ),
        (
            layout("#_m.sql", "", false),
            "old/V1__reset.sql",
            RESET,
            None,
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let project = layout.shop(&node, number).await;
        project.write(name, sql);
        match words {
            Some(words) => project.rejects(words).await,
            None => assert_eq!(project.migrate().await, "", "{name}"),
        }
    }
    let sqlx = Project::new(&node, "sqlx").await;
    sqlx.write("20240131120000_shop.sql", SHOP);
    sqlx.write("20240131120001_raise.up.sql", RAISE);
    sqlx.migrate().await;
    assert_eq!(sqlx.value(CENTS).await, 501.0);
}
