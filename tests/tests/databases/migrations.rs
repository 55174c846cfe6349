//! Migrations from Prisma and Drizzle have the same effect through `orama db import`, `orama db shell` and an HTTP
//! transaction.

mod counters;
mod drops;
mod dumps;
mod folders;
mod generated;
mod project;
mod records;
mod strays;
mod triggers;

use orama_tests::{Node, Orama, Tenant};
use reqwest::Method;
use serde_json::{Value, json};

/// The initial data. Dropping `User` with foreign keys enabled would cascade to `Post`.
const BEFORE: &str = r#"
CREATE TABLE "User" ("id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "email" TEXT NOT NULL);
CREATE UNIQUE INDEX "User_email_key" ON "User"("email");
CREATE TABLE "Post" ("id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "authorId" INTEGER NOT NULL,
    CONSTRAINT "Post_authorId_fkey" FOREIGN KEY ("authorId") REFERENCES "User" ("id")
    ON DELETE CASCADE ON UPDATE CASCADE);
INSERT INTO "User" VALUES (1, 'a'), (2, 'b');
INSERT INTO "Post" VALUES (1, 1), (2, 2);
"#;

const PRISMA: &str = r#"-- RedefineTables
PRAGMA defer_foreign_keys=ON;
PRAGMA foreign_keys=OFF;
CREATE TABLE "new_User" (
    "id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT,
    "email" TEXT NOT NULL,
    "role" TEXT NOT NULL DEFAULT 'USER'
);
INSERT INTO "new_User" ("email", "id") SELECT "email", "id" FROM "User";
DROP TABLE "User";
ALTER TABLE "new_User" RENAME TO "User";
CREATE UNIQUE INDEX "User_email_key" ON "User"("email");
PRAGMA foreign_keys=ON;
PRAGMA defer_foreign_keys=OFF;
"#;

/// The same migration from an earlier version of Prisma.
const PRISMA_2: &str = r#"-- RedefineTables
PRAGMA foreign_keys=OFF;
CREATE TABLE "new_User" ("id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "email" TEXT NOT NULL,
    "role" TEXT NOT NULL DEFAULT 'USER');
INSERT INTO "new_User" ("email", "id") SELECT "email", "id" FROM "User";
DROP TABLE "User";
ALTER TABLE "new_User" RENAME TO "User";
CREATE UNIQUE INDEX "User_email_key" ON "User"("email");
PRAGMA foreign_key_check;
PRAGMA foreign_keys=ON;
"#;

const DRIZZLE: &str = "PRAGMA foreign_keys=OFF;--> statement-breakpoint
CREATE TABLE `__new_User` (
\t`id` integer PRIMARY KEY AUTOINCREMENT NOT NULL,
\t`email` text NOT NULL,
\t`role` text DEFAULT 'USER' NOT NULL
);
--> statement-breakpoint
INSERT INTO `__new_User`(\"id\", \"email\") SELECT \"id\", \"email\" FROM `User`;--> statement-breakpoint
DROP TABLE `User`;--> statement-breakpoint
ALTER TABLE `__new_User` RENAME TO `User`;--> statement-breakpoint
PRAGMA foreign_keys=ON;--> statement-breakpoint
CREATE UNIQUE INDEX `User_email_key` ON `User` (`email`);";

/// Precedes the pragmas, as in a migration with several schema changes.
const EARLIER_CHANGE: &str = r#"-- CreateTable
CREATE TABLE "Tag" ("name" TEXT NOT NULL PRIMARY KEY);
"#;

async fn query(orama: &Orama, sql: &str) -> Value {
    orama.json(&["db", "query", sql]).await["items"].clone()
}

/// Asserts that the table was recreated, no row was lost, and foreign keys are enforced again.
async fn assert_migrated(orama: &Orama, description: &str) {
    let rows = query(
        orama,
        "SELECT p.id, u.email, u.role FROM Post p JOIN User u ON u.id = p.authorId ORDER BY p.id",
    )
    .await;
    let expected = json!([
        {"id": 1, "email": "a", "role": "USER"},
        {"id": 2, "email": "b", "role": "USER"},
    ]);
    assert_eq!(rows, expected, "{description}");
    let index = "SELECT count(*) AS n FROM sqlite_master WHERE name = 'User_email_key'";
    assert_eq!(
        query(orama, index).await,
        json!([{"n": 1}]),
        "{description}"
    );
    let orphan = "INSERT INTO Post(authorId) VALUES(9)";
    let rejected = orama.run(&["db", "exec", orphan]).await.expect_code(1);
    assert!(
        rejected.stderr.contains("FOREIGN KEY"),
        "{description}: {rejected:?}"
    );
}

async fn prepared(node: &Node, namespace: &str) -> (Tenant, Orama) {
    let tenant = node.tenant(namespace).await;
    let orama = Orama::for_tenant(&tenant);
    std::fs::write(orama.home().join("before.sql"), BEFORE).unwrap();
    orama.ok(&["db", "import", "before.sql"]).await;
    (tenant, orama)
}

#[tokio::test(flavor = "multi_thread")]
async fn migrations_work_through_import_shell_and_http() {
    let node = Node::start().await;
    let later = format!("{EARLIER_CHANGE}{PRISMA}");
    for (name, migration, transactions) in [
        ("prisma", PRISMA, 1),
        ("prisma-2", PRISMA_2, 1),
        ("drizzle", DRIZZLE, 1),
        ("later", &later, 2),
    ] {
        let (_tenant, orama) = prepared(&node, &format!("{name}-import")).await;
        let file = orama.home().join("migration.sql");
        std::fs::write(&file, migration).unwrap();
        let output = orama.run(&["db", "import", "migration.sql"]).await;
        let words = format!("in {transactions} transaction(s)");
        assert!(output.stdout.contains(&words), "{name}: {output:?}");
        // There must be no warning. A slow import may print its progress.
        let is_progress = |line: &str| line.contains(" statements (") && line.ends_with(" %)");
        assert!(output.stderr.lines().all(is_progress), "{name}: {output:?}");
        assert_migrated(&orama, name).await;

        let (_tenant, orama) = prepared(&node, &format!("{name}-shell")).await;
        let mut shell = orama.command(orama.home(), &["db", "shell"]);
        shell.stdin(std::fs::File::open(&file).unwrap());
        let output = shell.output().await.unwrap();
        assert!(output.status.success(), "{name}: {output:?}");
        assert_migrated(&orama, name).await;
    }
    // The tools' drivers send the statements as one transaction.
    let (tenant, orama) = prepared(&node, "http").await;
    let statements: Vec<&str> = PRISMA.split_terminator(";\n").collect();
    let body = json!({"statements": statements});
    tenant
        .json(Method::POST, "/v1/rqlite/transaction", &body)
        .await
        .expect(200);
    assert_migrated(&orama, "http").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_migration_is_rolled_back() {
    let node = Node::start().await;
    let (_tenant, orama) = prepared(&node, "failing").await;
    let wrong = DRIZZLE.replace("(`email`);", "(`role`);");
    std::fs::write(orama.home().join("migration.sql"), wrong).unwrap();
    let output = orama
        .run(&["db", "import", "migration.sql"])
        .await
        .expect_code(1);
    assert!(output.stderr.contains("line 12: UNIQUE"), "{output:?}");
    let role = "SELECT count(*) AS n FROM pragma_table_info('User') WHERE name = 'role'";
    assert_eq!(query(&orama, role).await, json!([{"n": 0}]));
    // An import rejects a forbidden statement before it sends anything, with the same message as the server.
    let script = "CREATE TABLE t(a);\nPRAGMA journal_mode=WAL;\n";
    std::fs::write(orama.home().join("wal.sql"), script).unwrap();
    let words = "PRAGMA journal_mode is not allowed here";
    let rejected = orama.run(&["db", "import", "wal.sql"]).await.expect_code(1);
    assert!(rejected.stderr.contains(words), "{rejected:?}");
    assert!(rejected.stderr.contains("line 2"), "{rejected:?}");
    let rejected = orama
        .run(&["db", "exec", "PRAGMA journal_mode=WAL"])
        .await
        .expect_code(1);
    assert!(rejected.stderr.contains(words), "{rejected:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn migrate_applies_each_file_once_and_atomically() {
    let node = Node::start().await;
    let (_tenant, orama) = prepared(&node, "directory").await;
    let dir = orama.home().join("migrations");
    let mut rows: String = (0..131)
        .map(|n| format!("INSERT INTO orders VALUES ({n});\n"))
        .collect();
    rows.insert_str(0, "CREATE TABLE orders (id INTEGER PRIMARY KEY);\n");
    let wrong = format!("{rows}INSERT INTO orders VALUES (7);\n");
    let write = |name: &str, sql: &str| {
        std::fs::create_dir_all(dir.join(name)).unwrap();
        std::fs::write(dir.join(name).join("migration.sql"), sql).unwrap();
    };
    write("001_prisma", PRISMA);
    write("002_orders", &wrong);
    // The tables were made without a migration.
    write("000_baseline", "");
    orama
        .ok(&["db", "migrate", "--mark-applied", "000_baseline"])
        .await;
    let failed = orama.run(&["db", "migrate"]).await.expect_code(1);
    assert_eq!(failed.stdout, "Applied 001_prisma\n");
    for words in [
        "002_orders, line 133",
        "UNIQUE",
        "002_orders was rolled back",
    ] {
        assert!(failed.stderr.contains(words), "{failed:?}");
    }
    assert_migrated(&orama, "migrate").await;

    write("002_orders", &rows);
    // Two deploy pipelines migrate concurrently.
    let both = tokio::join!(orama.run(&["db", "migrate"]), orama.run(&["db", "migrate"]));
    both.0.expect_code(0);
    both.1.expect_code(0);
    let output = orama.ok(&["db", "migrate"]).await;
    assert!(output.contains("all 3 migration(s)"), "{output}");
    let count = ["db", "query", "--csv", "SELECT count(*) AS n FROM orders"];
    assert_eq!(orama.ok(&count).await, "n\r\n131\r\n");

    // With CR line ends, a comment still ends with its line: in a migration, an import, the shell and on stdin.
    let file = dir.join("003_cr/migration.sql");
    let script = "-- Ada's order\rDELETE FROM orders -- only one\rWHERE id = (SELECT max(id) FROM orders);\r";
    write("003_cr", script);
    for words in [
        &["db", "migrate"][..],
        &["db", "import", "migrations/003_cr/migration.sql"],
        &["db", "shell"],
        &["db", "exec", "-"],
    ] {
        let mut command = orama.command(orama.home(), words);
        command.stdin(std::fs::File::open(&file).unwrap());
        let output = command.output().await.unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
    }
    assert_eq!(orama.ok(&count).await, "n\r\n127\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn migrations_that_other_tools_have_applied_are_not_run_again() {
    let node = Node::start().await;
    let orama = Orama::for_tenant(&node.tenant("moved").await);
    let dir = orama.home().join("migrations");
    let erase = "DROP TABLE IF EXISTS kept;\r\n";
    for (file, sql) in [
        ("1_wrangler.sql", "DELETE FROM kept;"),
        ("2_nested/migration.sql", "DELETE FROM kept;"),
        ("3_drizzle.sql", erase),
        ("4_prisma/migration.sql", "DELETE FROM kept;"),
        ("5_failed/migration.sql", "INSERT INTO kept VALUES (2);"),
    ] {
        std::fs::create_dir_all(dir.join(file).parent().unwrap()).unwrap();
        std::fs::write(dir.join(file), sql).unwrap();
    }
    let hash = ring::digest::digest(&ring::digest::SHA256, erase.replace('\r', "").as_bytes());
    let hash = String::from_iter(hash.as_ref().iter().map(|byte| format!("{byte:02x}")));
    let export = format!(
        "CREATE TABLE kept(n); INSERT INTO kept VALUES (1);
         CREATE TABLE d1_migrations(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE);
         INSERT INTO d1_migrations VALUES (1, '1_wrangler.sql'), (2, '2_nested/migration.sql');
         CREATE TABLE __drizzle_migrations(id SERIAL PRIMARY KEY, hash text NOT NULL, created_at numeric);
         INSERT INTO __drizzle_migrations VALUES (NULL, '{hash}', 1);
         CREATE TABLE _prisma_migrations(migration_name TEXT, finished_at DATETIME, rolled_back_at DATETIME);
         INSERT INTO _prisma_migrations VALUES ('4_prisma', 1, NULL), ('5_failed', NULL, 1);"
    );
    std::fs::write(orama.home().join("export.sql"), export).unwrap();
    orama.ok(&["db", "import", "export.sql"]).await;
    assert_eq!(orama.ok(&["db", "migrate"]).await, "Applied 5_failed\n");
    let again = orama.ok(&["db", "migrate"]).await;
    assert!(again.contains("all 5 migration(s)"), "{again}");
    let rows = orama
        .ok(&["db", "query", "--csv", "SELECT n FROM kept"])
        .await;
    assert_eq!(rows, "n\r\n1\r\n2\r\n");
}
