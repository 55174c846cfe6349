//! `orama db migrate`: applies the pending migrations of a directory.
//!
//! Each file runs as one transaction, which also records the file in the table `orama_migrations`. A migration is
//! therefore applied atomically and exactly once, even with concurrent runs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use encoding_rs::UTF_8;
use orama_proto::sql::{OpKind, SqlOp, SqlValue};
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::json;

use super::import::{
    Batch, StatementPosition, blocking, read_transaction, read_transaction_verbatim,
};
use super::{Statement, select};
use crate::App;
use crate::args::MigrateArgs;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::function::project::Project;
use crate::function::wrangler::{self, d1};
use crate::text::into_text;

const CREATE_TABLE: &str = "CREATE TABLE IF NOT EXISTS orama_migrations(name TEXT PRIMARY KEY, digest TEXT NOT NULL, applied_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP)";
const LIST_APPLIED: &str = "SELECT name, digest FROM orama_migrations";
const NO_TABLE: &str = "no such table: orama_migrations";
/// The suffix of down migrations, which are ignored.
const DOWN_SUFFIX: &str = ".down.sql";
/// The file name that tools with one directory per migration use.
const NESTED_FILE_NAME: &str = "migration.sql";

/// The tables in which Wrangler, Drizzle and Prisma record migrations, and the queries for their names or hashes.
const OTHER_TOOLS: [(&str, &str); 3] = [
    ("d1_migrations", "SELECT name FROM d1_migrations"),
    (
        "__drizzle_migrations",
        "SELECT hash AS name FROM __drizzle_migrations",
    ),
    (
        "_prisma_migrations",
        "SELECT migration_name AS name FROM _prisma_migrations WHERE finished_at NOT NULL AND rolled_back_at IS NULL",
    ),
];

/// A migration file.
struct Migration {
    name: String,
    path: PathBuf,
}

impl Migration {
    /// Whether another tool has recorded its name, its path or the hash of its text.
    fn is_recorded_in(&self, records: &BTreeSet<String>) -> Result<bool> {
        if records.is_empty() {
            return Ok(false);
        }
        let bytes = std::fs::read(&self.path).map_err(CliError::file("cannot read", &self.path))?;
        let text = String::from_utf8_lossy(&bytes);
        // Try both LF and CRLF, because git may have converted the line ends since the hash was recorded.
        let lf = text.replace("\r\n", "\n");
        let hashes = [&text[..], &lf, &lf.replace('\n', "\r\n")].map(sha256);
        let names = [
            self.name.clone(),
            format!("{}/{NESTED_FILE_NAME}", self.name),
        ];
        Ok(names.iter().chain(&hashes).any(|it| records.contains(it)))
    }
}

/// The result of a run or a dry run.
pub(crate) struct MigrationReport {
    /// The migrations that were pending.
    pub(crate) names: Vec<String>,
    /// The number of migrations that were already applied.
    pub(crate) before: usize,
}

pub(super) async fn run(app: &mut App, client: &Client, args: MigrateArgs) -> Result<()> {
    let MigrateArgs { mut dir, dry_run } = args;
    if dir.is_none() && wrangler::is_project(Path::new(".")) {
        let project = Project::open(Path::new("."), app.target()?.environment.as_deref())?;
        dir = d1::migrations_dir(&project)?;
        d1::check_single(client, &[project]).await?;
    }
    let dir = dir.unwrap_or_else(|| "migrations".into());
    let MigrationReport { names, before } = migrate(app, client, dir, dry_run, false).await?;
    if app.out.json() {
        let key = if dry_run { "pending" } else { "applied" };
        return app.out.value(&json!({ key: names, "before": before }));
    }
    match (names.is_empty(), dry_run) {
        (true, _) => app.out.line(format!(
            "Nothing to do: the database has all {before} migration(s)."
        )),
        (false, true) => app.out.line(format!("To be applied: {}", names.join(", "))),
        (false, false) => Ok(()),
    }
}

/// Applies the pending migrations, and prints each name unless the output is JSON.
pub(crate) async fn migrate(
    app: &mut App,
    client: &Client,
    dir: PathBuf,
    dry_run: bool,
    is_dev: bool,
) -> Result<MigrationReport> {
    let migrations = blocking(move || find(&dir)).await??;
    let applied = applied_digests(client).await?;
    let has_unapplied = migrations.iter().any(|it| !applied.contains_key(&it.name));
    let other_tool_records = match has_unapplied {
        true => applied_by_other_tools(client).await?,
        false => BTreeSet::new(),
    };
    let (mut pending, mut before) = (Vec::new(), applied.len());
    for migration in migrations {
        let path = migration.path.clone();
        if !applied.contains_key(&migration.name)
            && migration.is_recorded_in(&other_tool_records)?
        {
            before += 1;
            continue;
        }
        // Read all files first, so that an invalid file is reported before any migration is applied.
        let Some(recorded) = applied.get(&migration.name).cloned() else {
            let batch = blocking(move || read_transaction(&path)).await??;
            let digest = digest_of(&batch);
            pending.push((migration, batch, digest));
            continue;
        };
        match blocking(move || compare(&path, &recorded)).await?? {
            DigestMatch::Same => {}
            DigestMatch::Partly => app.out.warn(format_args!(
                "{} is recorded as applied, but a comment hid some or all of its statements (CR line ends, or /* \
                 without an end): put the statements that did not run in a new migration",
                migration.name
            )),
            DigestMatch::Changed => {
                return Err(CliError::Failed(format!(
                    "{} has changed since it was applied: put the change in a new migration; nothing was changed",
                    migration.name
                )));
            }
        }
    }
    // Tools create a migration with only a comment, and it could not be filled in once it is applied.
    while let Some((Migration { name, .. }, ..)) =
        pending.pop_if(|(_, batch, _)| is_dev && batch.positions.is_empty())
    {
        app.out
            .progress(format_args!("{name} has no statements yet"));
    }
    let names = pending.iter().map(|(m, ..)| m.name.clone()).collect();
    if !dry_run {
        for (migration, batch, digest) in pending {
            apply(app, client, &migration, batch, &digest).await?;
        }
    }
    Ok(MigrationReport { names, before })
}

/// How a file compares with the digest that was recorded for it.
enum DigestMatch {
    Same,
    /// The file is unchanged, but a release before 0.2.11 skipped some of its statements as part of a comment.
    Partly,
    Changed,
}

/// Compares a file with its recorded digest. Blocks.
fn compare(path: &Path, recorded: &str) -> Result<DigestMatch> {
    let current = read_transaction(path);
    let is_recorded = |batch: &Batch| digest_of(batch) == recorded;
    if current.as_ref().is_ok_and(is_recorded) {
        return Ok(DigestMatch::Same);
    }
    // Also try the unconverted text, with LF and with CRLF: earlier releases did not convert CR, and git may have
    // changed the line ends.
    let bytes = std::fs::read(path).map_err(CliError::file("cannot read", path))?;
    let Ok(text) = into_text(bytes, UTF_8) else {
        return current.map(|_| DigestMatch::Changed);
    };
    let lf = text.replace("\r\n", "\n");
    let mut versions = [text, lf.replace('\n', "\r\n"), lf]
        .into_iter()
        .filter_map(read_transaction_verbatim);
    let Some(applied) = versions.find(is_recorded) else {
        return current.map(|_| DigestMatch::Changed);
    };
    let without_line_ends = |batch: &Batch| batch.json().replace("\\r", "").replace("\\n", "");
    Ok(match current {
        Ok(current) if without_line_ends(&current) == without_line_ends(&applied) => {
            DigestMatch::Same
        }
        _ => DigestMatch::Partly,
    })
}

async fn apply(
    app: &mut App,
    client: &Client,
    migration: &Migration,
    mut batch: Batch,
    digest: &str,
) -> Result<()> {
    let (positions, pragmas) = (batch.positions.clone(), batch.leading_pragmas());
    let record = "INSERT INTO orama_migrations(name, digest) VALUES(?, ?)";
    batch.push_op(&op(CREATE_TABLE, &[]));
    batch.push_op(&op(record, &[migration.name.as_str(), digest]));
    if let Err(error) = batch.send(client).await {
        // Check whether the migration was applied anyway, by a concurrent run or by this request with a lost response.
        let digests = applied_digests(client).await;
        let is_known = digests.is_ok();
        let recorded = digests.unwrap_or_default().remove(&migration.name);
        if recorded.as_deref() != Some(digest) {
            return Err(explain_failure(
                error, migration, &positions, pragmas, is_known,
            ));
        }
    }
    if app.out.json() {
        return Ok(());
    }
    app.out.line(format!("Applied {}", migration.name))
}

fn op(sql: &str, args: &[&str]) -> SqlOp {
    let args = args.iter().map(|arg| SqlValue::Text((*arg).to_owned()));
    SqlOp {
        kind: OpKind::Exec,
        sql: sql.to_owned(),
        args: args.collect(),
    }
}

/// Adds the failing line and the migration's outcome to an error.
fn explain_failure(
    error: CliError,
    migration: &Migration,
    positions: &[StatementPosition],
    pragmas: usize,
    is_rolled_back: bool,
) -> CliError {
    let name = &migration.name;
    let failed = match &error {
        CliError::Api(failure) => failure.failed_index,
        _ => None,
    };
    let position = failed.and_then(|index| positions.get(index.checked_sub(pragmas)?));
    let at = match position {
        Some(position) => format!("{name}, {position}"),
        None => name.clone(),
    };
    error.at(at).and(match is_rolled_back {
        true => format!("{name} was rolled back; earlier migrations stay applied"),
        false => format!(
            "it is unknown whether {name} was applied; run the command again, which never applies a migration twice"
        ),
    })
}

#[derive(Deserialize)]
struct Row {
    name: String,
    #[serde(default)]
    digest: String,
}

/// The migration names or hashes that [`OTHER_TOOLS`] recorded in this database, typically before it was imported.
async fn applied_by_other_tools(client: &Client) -> Result<BTreeSet<String>> {
    let names = async |sql: &str| {
        let rows: Vec<Row> = select(client, &Statement::plain(sql)).await?;
        Ok::<_, CliError>(BTreeSet::from_iter(rows.into_iter().map(|row| row.name)))
    };
    let tables = names("SELECT name FROM sqlite_schema WHERE name GLOB '*_migrations'").await?;
    let mut records = BTreeSet::new();
    for (table, sql) in OTHER_TOOLS {
        if tables.contains(table) {
            records.extend(names(sql).await?);
        }
    }
    Ok(records)
}

/// The applied migrations with their digests.
async fn applied_digests(client: &Client) -> Result<BTreeMap<String, String>> {
    match select::<Vec<Row>>(client, &Statement::plain(LIST_APPLIED)).await {
        Ok(rows) => Ok(rows.into_iter().map(|row| (row.name, row.digest)).collect()),
        Err(CliError::Api(failure)) if failure.message.contains(NO_TABLE) => Ok(BTreeMap::new()),
        Err(error) => Err(error),
    }
}

/// The migrations of a directory, in the order of their names: `NAME.sql`, or `NAME/migration.sql`. Blocks.
fn find(dir: &Path) -> Result<Vec<Migration>> {
    let read_error = || CliError::file("cannot read", dir);
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(read_error())? {
        let path = entry.map_err(read_error())?.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
            continue;
        };
        let name = name.to_owned();
        let nested_file = path.join(NESTED_FILE_NAME);
        if name.to_ascii_lowercase().ends_with(".sql") && !name.ends_with(DOWN_SUFFIX) {
            found.push(Migration { name, path });
        } else if nested_file.is_file() {
            found.push(Migration {
                name,
                path: nested_file,
            });
        }
    }
    found.sort_by(|a, b| a.name.cmp(&b.name));
    match found.is_empty() {
        true => Err(CliError::Usage(format!(
            "{} has no migrations: expected files such as 001_users.sql",
            dir.display()
        ))),
        false => Ok(found),
    }
}

/// The digest of a file's statements, without the comments between them.
fn digest_of(batch: &Batch) -> String {
    sha256(batch.json())
}

fn sha256(text: &str) -> String {
    data_encoding::HEXLOWER.encode(digest(&SHA256, text.as_bytes()).as_ref())
}

#[cfg(test)]
mod tests {
    use crate::harness::run_mocked;

    const NONE_YET: (u16, &str) = (
        400,
        r#"{"error":"no such table: orama_migrations","code":"VALIDATION_FAILED"}"#,
    );
    const NO_ROWS: (u16, &str) = (200, r#"{"items":[]}"#);
    const OK: (u16, &str) = (200, r#"{"status":"ok"}"#);

    #[tokio::test]
    async fn each_migration_is_applied_and_recorded_in_one_transaction() {
        let dir = tempfile::tempdir().unwrap();
        let many: String = (0..150)
            .map(|n| format!("INSERT INTO t VALUES({n});\n"))
            .collect();
        std::fs::write(dir.path().join("002_rows.sql"), many).unwrap();
        std::fs::write(dir.path().join("001_t.sql"), "CREATE TABLE t(n);").unwrap();
        std::fs::write(dir.path().join("001_t.down.sql"), "DROP TABLE t;").unwrap();
        std::fs::create_dir(dir.path().join("003_prisma")).unwrap();
        let prisma = "PRAGMA defer_foreign_keys=ON;\nPRAGMA foreign_keys=OFF;\nDROP TABLE t;\nPRAGMA foreign_keys=ON;\n";
        std::fs::write(dir.path().join("003_prisma/migration.sql"), prisma).unwrap();
        let path = dir.path().to_str().unwrap();
        let outcome = run_mocked(
            &["db", "migrate", path],
            vec![NONE_YET, NO_ROWS, OK, OK, OK],
        )
        .await;
        outcome.result.unwrap();
        assert_eq!(
            outcome.out,
            "Applied 001_t.sql\nApplied 002_rows.sql\nApplied 003_prisma\n"
        );
        assert_eq!(outcome.requests[3].matches("INSERT INTO t ").count(), 150);
        assert!(outcome.requests[3].contains(r#""args":["002_rows.sql""#));
        let body = outcome.requests[4].split("\r\n\r\n").nth(1).unwrap();
        let keys = r#"{"ops":[{"kind":"exec","sql":"PRAGMA defer_foreign_keys=ON"},{"kind":"exec","sql":"PRAGMA foreign_keys=OFF"},{"#;
        assert!(body.starts_with(keys), "{body}");
    }

    #[tokio::test]
    async fn foreign_key_pragmas_apply_from_the_first_statement() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let deferred = "PRAGMA defer_foreign_keys=ON;\nINSERT INTO child VALUES(1);\nINSERT INTO parent VALUES(1);\n";
        std::fs::write(dir.path().join("1.sql"), deferred).unwrap();
        let outcome = run_mocked(&["db", "migrate", path], vec![NONE_YET, NO_ROWS, OK]).await;
        outcome.result.unwrap();
        let body = outcome.requests[2].split("\r\n\r\n").nth(1).unwrap();
        let first = r#"{"ops":[{"kind":"exec","sql":"PRAGMA defer_foreign_keys=ON"},{"kind":"exec","sql":"INSERT"#;
        assert!(body.starts_with(first), "{body}");
        // The pragma that re-enables foreign keys must not be dropped when the batch is full.
        let rows = "INSERT INTO t VALUES(1);\n".repeat(1_997);
        let full = format!("PRAGMA foreign_keys=OFF;\n{rows}PRAGMA foreign_keys=ON;\nSELECT 1;\n");
        std::fs::write(dir.path().join("1.sql"), full).unwrap();
        let rejected = run_mocked(&["db", "migrate", path], vec![NONE_YET, NO_ROWS]).await;
        let error = rejected.result.unwrap_err().to_string();
        assert!(error.contains("split the file"), "{error}");
    }

    #[tokio::test]
    async fn digests_survive_line_ending_changes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        // The digests that release 0.2.10 recorded.
        let (lf, crlf, cr, empty) = (
            "fb71b1e24d3d0c17a81e60fdfbc92d2712fb9afded731c53957eee39dd99092f",
            "279ba5a51741d3e2e5f1b9c19deba75ab0805f739da2fc7ea9dcbbe6284ac645",
            "c812d3bbd7b6e2acc2bff01e6bcc4a14db476cdab6f90b84f0f609884ab5d705",
            "1291a65b32216cc022e6b0a7c8b0dea5d1c1f06d61657606b9958a212cf89e7e",
        );
        for (text, digest, warns) in [
            ("CREATE TABLE t(\rn);\r", cr, false),
            ("CREATE TABLE t(\rn);\r", lf, false),
            ("CREATE TABLE t(\r\nn);\r\n", lf, false),
            ("CREATE TABLE t(\nn);\n", crlf, false),
            ("-- nothing\r", empty, false),
            ("-- t\rCREATE TABLE t(\rn);\r", empty, true),
            ("/* t\nCREATE TABLE t(\nn);\n", empty, true),
        ] {
            std::fs::write(dir.path().join("1.sql"), text).unwrap();
            let applied = format!(r#"{{"items":[{{"name":"1.sql","digest":"{digest}"}}]}}"#);
            let outcome = run_mocked(&["db", "migrate", path], vec![(200, &applied)]).await;
            assert!(
                outcome.out.contains("Nothing to do"),
                "{text:?}: {:?}",
                outcome.result
            );
            assert_eq!(outcome.err.contains("a comment hid"), warns, "{text:?}");
        }
    }

    #[tokio::test]
    async fn modified_or_invalid_migration_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("1.sql"), "CREATE TABLE t(n);").unwrap();
        let path = dir.path().to_str().unwrap();
        let other = (200, r#"{"items":[{"name":"1.sql","digest":"00"}]}"#);
        let changed = run_mocked(&["db", "migrate", path], vec![other]).await;
        let error = changed.result.unwrap_err().to_string();
        assert!(
            error.contains("put the change in a new migration"),
            "{error}"
        );
        let failed = (
            409,
            r#"{"status":"rollback","failed_index":0,"error":"near \"TABEL\"","code":"VALIDATION_FAILED"}"#,
        );
        let wrong = run_mocked(
            &["db", "migrate", path],
            vec![NONE_YET, NO_ROWS, failed, NONE_YET],
        )
        .await;
        let error = wrong.result.unwrap_err().to_string();
        assert!(
            error.contains("1.sql, line 1") && error.contains("1.sql was rolled back"),
            "{error}"
        );
        // A dry run lists the migration as pending.
        let dry_run = run_mocked(
            &["db", "migrate", path, "--dry-run"],
            vec![NONE_YET, NO_ROWS],
        )
        .await;
        assert_eq!(dry_run.out, "To be applied: 1.sql\n");
    }
}
