//! `orama db migrate`: applies the pending migrations of a directory.
//!
//! Each file runs as one transaction, which also records the file in the table `orama_migrations`. A migration is
//! therefore applied atomically and exactly once, even with concurrent runs. All files are read and compared with the
//! records (`plan`) before the first is sent (`apply`).

mod apply;
mod contents;
mod database;
mod existing_rows;
mod files;
mod glob;
mod layout;
mod names;
mod other_tools;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use orama_proto::sql::{Counters, MigrationChecks, SchemaChecks};
use serde_json::json;

use self::apply::{Pending, apply};
pub(crate) use self::files::{D1Rules, Migrations};
use self::files::{Migration, NESTED_UP_FILE, Role};
use self::plan::{MARK_ADVICE, Plan};
use super::import::{blocking, check_foreign_keys};
use crate::App;
use crate::args::MigrateArgs;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::function::project::Project;
use crate::function::wrangler::{self, d1};

const NOTHING_CHANGED: &str = "nothing was changed";

/// How a run treats the pending migrations.
#[derive(Clone, Copy)]
pub(crate) struct MigrateOptions {
    pub(crate) dry_run: bool,
    /// Set by `orama dev`, which migrates while files are being edited.
    pub(crate) is_dev: bool,
    pub(crate) allow_data_loss: bool,
    pub(crate) allow_trigger_loss: bool,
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
    if let Some(files) = &args.mark_applied {
        return mark_applied(app, client, source, files, dry_run).await;
    }
    let options = MigrateOptions {
        dry_run,
        is_dev: false,
        allow_data_loss: args.allow_data_loss,
        allow_trigger_loss: args.allow_trigger_loss,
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

/// The database when the command began.
struct Before {
    applied: BTreeMap<String, String>,
    /// Its tables, if any file is not recorded.
    tables: BTreeSet<String>,
}

async fn plan(app: &mut App, client: &Client, source: Migrations) -> Result<(Plan, Before)> {
    let own_table = source.d1.as_ref().and_then(|rules| rules.table.clone());
    let found = blocking(move || source.find()).await??;
    let applied = database::applied_digests(client).await?;
    let files = found.select(&applied);
    if files.iter().all(|it| it.role == Role::Undo) {
        app.out.warn(
            "no file in migrations_dir matches migrations_pattern, which is *.sql by default",
        );
    }
    let mut tables = BTreeSet::new();
    if files
        .iter()
        .any(|it| it.role != Role::Undo && !applied.contains_key(&it.name))
    {
        tables = database::tables(client).await?;
    }
    let others = other_tools::read(client, &tables, own_table.as_deref(), &files).await?;
    let plan = Plan::new(files, &applied, others)?;
    for warning in &plan.warnings {
        app.out.warn(warning);
    }
    Ok((plan, Before { applied, tables }))
}

/// Applies the pending migrations, and prints each name unless the output is JSON.
pub(crate) async fn migrate(
    app: &mut App,
    client: &Client,
    source: Migrations,
    options: MigrateOptions,
) -> Result<MigrationReport> {
    let (plan, before) = plan(app, client, source).await?;
    if let Some(objection) = plan.objection.filter(|_| !plan.pending.is_empty()) {
        return Err(CliError::Failed(objection).and(NOTHING_CHANGED));
    }
    let pending: Result<Vec<_>> = plan.pending.iter().map(|file| prepare(app, file)).collect();
    let mut pending = pending.map_err(|error| error.and(NOTHING_CHANGED))?;
    // Tools create a migration with only a comment, and it could not be filled in once it is applied.
    while let Some(Pending { name, .. }) =
        pending.pop_if(|it| options.is_dev && it.script.steps.is_empty())
    {
        app.out
            .progress(format_args!("{name} has no statements yet"));
    }
    if !plan.has_record && !options.allow_data_loss {
        for migration in &pending {
            let used = existing_rows::used_table(client, &before.tables, &migration.script);
            let Some(table) = used.await? else {
                continue;
            };
            // The rows may come from a concurrent run.
            if database::applied_digests(client).await? == before.applied {
                return Err(unrecorded_error(migration, &table));
            }
        }
    }
    if !options.dry_run {
        plan.changes.save(client).await?;
        for (old, new) in &plan.changes.renamed {
            app.out.progress(format_args!(
                "{new} was applied as {old}, and is now recorded under its new name."
            ));
        }
        let was_empty = before.tables.is_empty();
        for (at, migration) in pending.iter().enumerate() {
            let allows_data_loss = options.allow_data_loss || was_empty;
            let migration_checks = MigrationChecks {
                allows_data_loss,
                allows_trigger_loss: options.allow_trigger_loss || was_empty,
                rejects_cascades: migration.has_unknown_keys && !allows_data_loss,
            };
            // The rows of an empty database get the IDs that SQLite would give them.
            let defers = was_empty && at + 1 < pending.len();
            let checks = SchemaChecks {
                migration: Some(migration_checks),
                counters: Some(if defers {
                    Counters::Defer
                } else {
                    Counters::Keep
                }),
            };
            apply(app, client, migration, checks, &plan.known_names).await?;
            if !app.out.json() {
                app.out.line(format!("Applied {}", migration.name))?;
            }
        }
        // Such a file has no PRAGMA to show that it ran without foreign keys.
        if plan.pending.iter().any(|it| it.contents.tool().is_some()) {
            check_foreign_keys(app, client, None).await?;
        }
    }
    Ok(MigrationReport {
        names: pending.into_iter().map(|it| it.name).collect(),
        before: plan.before,
    })
}

/// The name of the first migration that the database lacks.
pub(crate) async fn first_pending(
    app: &mut App,
    client: &Client,
    source: Migrations,
) -> Result<Option<String>> {
    // Such as a folder that a tool has just created.
    if source.is_empty()? {
        return Ok(None);
    }
    let (plan, _) = plan(app, client, source).await?;
    Ok(plan.pending.into_iter().next().map(|file| file.name))
}

/// Parses a pending file.
fn prepare(app: &mut App, file: &Migration) -> Result<Pending> {
    let name = file.name.clone();
    if let Role::Rejected(reason) = file.role {
        return Err(CliError::Failed(format!("{name} {reason}. {MARK_ADVICE}")));
    }
    let script = file.contents.script()?;
    for line in &script.tuning_lines {
        app.out.progress(format_args!(
            "{name}, line {line} is left out: the node tunes and maintains the database's file"
        ));
    }
    let digest = file
        .contents
        .digest
        .clone()
        .ok_or_else(|| CliError::Failed(format!("{name} cannot be split into statements")))?;
    Ok(Pending {
        name,
        digest,
        has_unknown_keys: file.rules.has_unknown_keys && !script.sets_foreign_keys,
        script,
    })
}

/// Records these pending files, or all of them, without running any.
async fn mark_applied(
    app: &mut App,
    client: &Client,
    source: Migrations,
    paths: &[PathBuf],
    dry_run: bool,
) -> Result<()> {
    let is_named = |path: &Path, file: &Migration| {
        let own_dir = file.name.strip_suffix(NESTED_UP_FILE).unwrap_or(&file.name);
        path.ends_with(own_dir) || path.ends_with(&file.relative)
    };
    let dir = source.dir.clone();
    let (mut plan, _) = plan(app, client, source).await?;
    let mut marked = std::mem::take(&mut plan.pending);
    for path in paths
        .iter()
        .filter(|path| !marked.iter().any(|file| is_named(path, file)))
    {
        // A pattern of the shell also finds undo files and applied files.
        let is_in_dir =
            dir.join(path).exists() || path.file_name().is_some_and(|name| dir.join(name).exists());
        if !is_in_dir {
            let problem = format!(
                "--mark-applied: {} is not a migration in {}",
                path.display(),
                dir.display()
            );
            return Err(CliError::Usage(problem));
        }
    }
    let left = Vec::from_iter(
        marked
            .extract_if(.., |file| {
                !paths.is_empty() && !paths.iter().any(|path| is_named(path, file))
            })
            .map(|file| file.name),
    );
    if !left.is_empty() {
        app.out
            .progress(format_args!("Still pending: {}", left.join(", ")));
    }
    for file in &marked {
        plan.record(file);
    }
    if !dry_run {
        plan.changes.save(client).await?;
    }
    // These include the files that another tool's table lists.
    let names = Vec::from_iter(plan.changes.digests.keys().map(String::as_str));
    let line = match (names.is_empty(), dry_run) {
        (true, _) => "Nothing to do: none of these migrations is pending.".to_owned(),
        (false, true) => format!("To be marked as applied: {}", names.join(", ")),
        (false, false) => format!("Marked as applied: {}", names.join(", ")),
    };
    app.out.value_or_line(
        &json!({ "marked": names, "before": plan.before, "dry_run": dry_run }),
        line,
    )
}

fn unrecorded_error(migration: &Pending, table: &str) -> CliError {
    CliError::Failed(format!(
        "{} uses the table {table:?}, which has rows, and the database has no record of these migrations, so it may \
         have run already; nothing was changed. If the database was imported, import its table of migrations too \
         (d1_migrations, or the migrations_table of the Wrangler file). {MARK_ADVICE}. If none has run, add \
         --allow-data-loss",
        migration.name
    ))
}

#[cfg(test)]
mod tests;
