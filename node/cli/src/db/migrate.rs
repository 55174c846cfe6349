//! `orama db migrate`: applies the pending migrations of a directory.
//!
//! Each file runs as one transaction, which also records the file in the table `orama_migrations`. A migration is
//! therefore applied atomically and exactly once, even with concurrent runs.

mod data_loss;
mod files;
mod glob;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use encoding_rs::UTF_8;
use orama_proto::platform_sql;
use orama_proto::sql::{OpKind, SqlOp, SqlValue, quote_identifier};
use orama_sql::SqlErrorKind;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::json;

use self::data_loss::Tracker;
pub(crate) use self::files::{D1Rules, Migrations};
use self::files::{Migration, NESTED_FILE};
use super::csv_import::query_rows;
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

const TABLE: &str = platform_sql!(MIGRATIONS_TABLE);
const CREATE_TABLE: &str = concat!(
    "CREATE TABLE IF NOT EXISTS ",
    platform_sql!(MIGRATIONS_TABLE),
    "(name TEXT PRIMARY KEY, digest TEXT NOT NULL, applied_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP)"
);
const LIST_APPLIED: &str = "SELECT name, digest FROM orama_migrations";
const LIST_TABLES: &str =
    "SELECT lower(name) AS name FROM sqlite_schema WHERE type IN ('table', 'view')";

/// The tables in which Wrangler, Drizzle and Prisma record migrations, the column with their names or hashes, and the
/// query for those.
const OTHER_TOOLS: [(&str, &str, &str); 3] = [
    ("d1_migrations", "name", "SELECT name FROM d1_migrations"),
    (
        "__drizzle_migrations",
        "hash",
        "SELECT hash AS name FROM __drizzle_migrations",
    ),
    (
        "_prisma_migrations",
        "migration_name",
        "SELECT migration_name AS name FROM _prisma_migrations WHERE finished_at NOT NULL AND rolled_back_at IS NULL",
    ),
];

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
        let names = [self.name.clone(), format!("{}{NESTED_FILE}", self.name)];
        Ok(names.iter().chain(&hashes).any(|it| records.contains(it)))
    }
}

/// How a run treats the pending migrations.
#[derive(Clone, Copy)]
pub(crate) struct MigrateOptions {
    pub(crate) dry_run: bool,
    /// Set by `orama dev`, which migrates while files are being edited.
    pub(crate) is_dev: bool,
    pub(crate) allow_data_loss: bool,
}

/// The result of a run or a dry run.
pub(crate) struct MigrationReport {
    /// The migrations that were pending.
    pub(crate) names: Vec<String>,
    /// The number of migrations that were already applied.
    pub(crate) before: usize,
}

pub(super) async fn run(app: &mut App, client: &Client, args: MigrateArgs) -> Result<()> {
    let dry_run = args.dry_run;
    let mut projects = Vec::new();
    if wrangler::is_project(Path::new(".")) {
        let environment = app.target()?.environment;
        projects.push(if args.for_tests {
            Project::open_for_tests(Path::new("."))?
        } else {
            Project::open_for_gateway(Path::new("."), environment.as_deref())?
        });
    }
    let mut of_project = None;
    if let (None, [project]) = (&args.dir, projects.as_slice()) {
        of_project = d1::migrations(project)?;
        d1::check_single(client, &projects).await?;
    }
    let source = match of_project {
        Some(source) => source,
        None => d1::migrations_in(args.dir.unwrap_or_else(|| "migrations".into()), &projects)?,
    };
    let options = MigrateOptions {
        dry_run,
        is_dev: false,
        allow_data_loss: args.allow_data_loss,
    };
    let MigrationReport { names, before } = migrate(app, client, source, options).await?;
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
    source: Migrations,
    options: MigrateOptions,
) -> Result<MigrationReport> {
    let own_table = source.d1.as_ref().and_then(|rules| rules.table.clone());
    let found = blocking(move || source.find()).await??;
    let applied = applied_digests(client).await?;
    let (migrations, omitted) = found.select(&applied);
    let mut tables = BTreeSet::new();
    if migrations
        .iter()
        .chain(&omitted)
        .any(|it| !applied.contains_key(&it.name))
    {
        tables = names(client, LIST_TABLES).await?;
    }
    let other_tool_records = applied_by_other_tools(client, &tables, own_table.as_deref()).await?;
    if migrations.is_empty() {
        app.out.warn(
            "no file in migrations_dir matches migrations_pattern, which is *.sql by default",
        );
    }
    for file in omitted {
        if !file.is_recorded_in(&other_tool_records)? {
            app.out.warn(format_args!(
                "{} is not applied, as in Wrangler: without a migrations_pattern, migrations are the regular files *.sql",
                file.relative
            ));
        }
    }
    let mut pending = Vec::new();
    let mut before = applied.len();
    let total = migrations.len();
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
    let has_record = pending.len() < total;
    // Tools create a migration with only a comment, and it could not be filled in once it is applied.
    while let Some((Migration { name, .. }, ..)) =
        pending.pop_if(|(_, batch, _)| options.is_dev && batch.positions.is_empty())
    {
        app.out
            .progress(format_args!("{name} has no statements yet"));
    }
    if !has_record && !options.allow_data_loss {
        let mut tracker = Tracker::new(client, &tables);
        for (migration, batch, _) in &pending {
            let Some(table) = tracker.lost_table(batch).await? else {
                continue;
            };
            // The rows may come from a concurrent run.
            if applied_digests(client).await? == applied {
                return Err(data_loss_error(migration, &table));
            }
        }
    }
    let names = pending.iter().map(|(m, ..)| m.name.clone()).collect();
    if !options.dry_run {
        for (migration, batch, digest) in pending {
            apply(app, client, &migration, batch, &digest).await?;
        }
    }
    Ok(MigrationReport { names, before })
}

fn data_loss_error(migration: &Migration, table: &str) -> CliError {
    CliError::Failed(format!(
        "{} would drop or empty the table {table:?}, which has rows, and the database has no record of these \
         migrations; nothing was changed. If the database was imported, import its table of migrations too \
         (d1_migrations, or the migrations_table of the Wrangler file). To delete the rows, run `orama db migrate` or \
         `orama deploy` with --allow-data-loss",
        migration.name
    ))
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
    let positions = batch.positions.clone();
    let pragmas = batch.leading_pragmas();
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
    error.at(at).and(if is_rolled_back {
        format!("{name} was rolled back; earlier migrations stay applied")
    } else {
        format!(
            "it is unknown whether {name} was applied; run the command again, which never applies a migration twice"
        )
    })
}

#[derive(Deserialize)]
struct Row {
    name: String,
    #[serde(default)]
    digest: String,
}

/// Runs a query with the column `name`.
async fn names(client: &Client, sql: &str) -> Result<BTreeSet<String>> {
    let rows: Vec<Row> = select(client, &Statement::plain(sql)).await?;
    Ok(rows.into_iter().map(|row| row.name).collect())
}

/// The columns of a table, in lower case.
async fn column_names(client: &Client, table: &str) -> Result<BTreeSet<String>> {
    let sql = "SELECT lower(name) AS name FROM pragma_table_info(?)";
    let rows: Vec<Row> = query_rows(client, sql, &[table]).await?;
    Ok(rows.into_iter().map(|row| row.name).collect())
}

/// The migration names or hashes in the tables of [`OTHER_TOOLS`] and in a project's `migrations_table`, typically from
/// before the database was imported. `tables` are the existing tables.
async fn applied_by_other_tools(
    client: &Client,
    tables: &BTreeSet<String>,
    own_table: Option<&str>,
) -> Result<BTreeSet<String>> {
    let mut sources = OTHER_TOOLS
        .map(|(table, column, sql)| (table, column, sql.to_owned()))
        .to_vec();
    if let Some(table) = own_table {
        let sql = format!("SELECT name AS name FROM {}", quote_identifier(table));
        sources.push((table, "name", sql));
    }
    let mut records = BTreeSet::new();
    for (table, column, sql) in sources {
        // A `migrations_table` may have another tool's name, and then the columns of either tool.
        if tables.contains(&table.to_ascii_lowercase())
            && column_names(client, table).await?.contains(column)
        {
            records.extend(names(client, &sql).await?);
        }
    }
    Ok(records)
}

/// The applied migrations with their digests.
async fn applied_digests(client: &Client) -> Result<BTreeMap<String, String>> {
    match select::<Vec<Row>>(client, &Statement::plain(LIST_APPLIED)).await {
        Ok(rows) => Ok(rows.into_iter().map(|row| (row.name, row.digest)).collect()),
        Err(CliError::Api(failure))
            if failure.sql_kind() == Some(SqlErrorKind::NoSuchTable(TABLE)) =>
        {
            Ok(BTreeMap::new())
        }
        Err(error) => Err(error),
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
mod tests;
