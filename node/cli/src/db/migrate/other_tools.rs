//! Reads the tables in which other tools record their migrations, typically from before the database was imported.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::sql::quote_identifier;
use ring::digest::{SHA256, SHA384};

use super::database::{column_names, names as query_names};
use super::files::{Migration, Role};
use super::{layout, names};
use crate::client::Client;
use crate::db::markers::Tool;
use crate::error::Result;

/// Parts of the names of other tools' tables, besides a word that begins with `migration`.
const TABLE_NAME_PARTS: [&str; 10] = [
    "efmigrations",
    "goose",
    "db_version",
    "schema_version",
    "schemaversion",
    "schema_history",
    "schema_revisions",
    "alembic_version",
    "sequelizemeta",
    "databasechangelog",
];
const UNFINISHED: &str = "has a migration that did not finish";
const NO_MATCH: &str = "does not match these files";

/// How a table's rows name the files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Names,
    /// The SHA-256 of each file.
    Drizzle,
    Goose,
    Dbmate,
    /// Only the last version.
    GolangMigrate,
    /// The SHA-384 of each file.
    Sqlx,
    Diesel,
}

struct Table {
    name: &'static str,
    /// The columns that identify its tool.
    columns: &'static [&'static str],
    format: Format,
    /// The expression that names an applied migration, and the condition for its row.
    value: &'static str,
    applied: &'static str,
    /// The condition for the row of a migration that may have run in part.
    unfinished: &'static str,
}

const NAMES: Table = Table {
    name: "d1_migrations",
    columns: &["name"],
    format: Format::Names,
    value: "name",
    applied: "1",
    unfinished: "0",
};

const TABLES: [Table; 9] = [
    NAMES,
    Table {
        name: "gorp_migrations",
        columns: &["id"],
        value: "id",
        ..NAMES
    },
    Table {
        name: "_prisma_migrations",
        columns: &["migration_name", "finished_at", "rolled_back_at"],
        value: "migration_name",
        applied: "finished_at NOT NULL AND rolled_back_at IS NULL",
        unfinished: "finished_at IS NULL AND rolled_back_at IS NULL",
        ..NAMES
    },
    Table {
        name: "__drizzle_migrations",
        columns: &["hash"],
        format: Format::Drizzle,
        // Two files may be equal.
        value: "hash || ' ' || rowid",
        ..NAMES
    },
    Table {
        name: "goose_db_version",
        columns: &["id", "version_id", "is_applied"],
        format: Format::Goose,
        value: "version_id",
        // Earlier versions of goose add a row when they undo a migration.
        applied: "version_id > 0 AND is_applied AND id IN (SELECT max(id) FROM goose_db_version GROUP BY version_id)",
        ..NAMES
    },
    Table {
        name: "schema_migrations",
        columns: &["version", "dirty"],
        format: Format::GolangMigrate,
        value: "version",
        unfinished: "dirty",
        ..NAMES
    },
    Table {
        name: "schema_migrations",
        columns: &["version"],
        format: Format::Dbmate,
        value: "version",
        ..NAMES
    },
    Table {
        name: "_sqlx_migrations",
        columns: &["version", "checksum", "success"],
        format: Format::Sqlx,
        value: "version || ' ' || lower(hex(checksum))",
        unfinished: "NOT success",
        ..NAMES
    },
    Table {
        name: "__diesel_schema_migrations",
        columns: &["version"],
        format: Format::Diesel,
        value: "version",
        ..NAMES
    },
];

/// What the other tools' tables say about the files.
#[derive(Default)]
pub(super) struct OtherRecords {
    /// The files that a table lists by their name or hash.
    pub(super) listed: BTreeSet<String>,
    /// The files whose version a table has. A later file may get such a version too.
    pub(super) by_version: BTreeSet<String>,
    /// The files that a table may count as applied, even if it is not understood, with that table.
    pub(super) suspected: BTreeMap<String, String>,
    /// The first record that is not understood, as the subject and predicate of a sentence.
    pub(super) problem: Option<String>,
}

/// `tables` are the existing tables, and `own_table` is a Wrangler project's `migrations_table`.
pub(super) async fn read(
    client: &Client,
    tables: &BTreeSet<String>,
    own_table: Option<&str>,
    files: &[Migration],
) -> Result<OtherRecords> {
    let files = Vec::from_iter(files.iter().filter(|it| it.role != Role::Undo));
    let own_table = own_table.map(str::to_ascii_lowercase);
    let mut records = OtherRecords::default();
    for name in tables {
        let is_own = own_table.as_ref() == Some(name);
        let is_named_like_record = name.split('_').any(|word| word.starts_with("migration"))
            || TABLE_NAME_PARTS.iter().any(|part| name.contains(part));
        if !is_own && !is_named_like_record {
            continue;
        }
        let columns = column_names(client, name).await?;
        let select = async |value: &str, condition: &str| {
            let table = quote_identifier(name);
            let sql = format!(
                "SELECT DISTINCT ifnull({value}, '') || '' AS name FROM {table} WHERE {condition}"
            );
            query_names(client, &sql).await
        };
        // A `migrations_table` may have another tool's name, and then the columns of either tool.
        let known = TABLES
            .iter()
            .filter(|table| table.name == name)
            .chain(is_own.then_some(&NAMES))
            .find(|table| table.columns.iter().all(|column| columns.contains(*column)));
        let Some(table) = known else {
            if !select("1", "1").await?.is_empty() {
                records.report(name, "seems to be another tool's record of migrations");
            }
            continue;
        };
        let is_finished = select("1", table.unfinished).await?.is_empty();
        if !is_finished {
            records.report(name, UNFINISHED);
        }
        let values = select(table.value, table.applied).await?;
        match table.format {
            _ if values.is_empty() => {}
            Format::Names => records.add_names(name, &values, &files),
            Format::Drizzle => records.add_hashes(name, &values, &files),
            format => records.add_versions(name, format, &values, is_finished, &files),
        }
    }
    if records.listed.is_empty() && records.by_version.is_empty() && !tables.is_empty() {
        let sql =
            "SELECT user_version || '' AS name FROM pragma_user_version WHERE user_version <> 0";
        if let Some(version) = query_names(client, sql).await?.first() {
            let problem = format!(
                "PRAGMA user_version is {version}, by which some tools count their migrations"
            );
            records.problem.get_or_insert(problem);
        }
    }
    Ok(records)
}

impl OtherRecords {
    fn report(&mut self, table: &str, problem: &str) {
        self.problem
            .get_or_insert_with(|| format!("the table {table} {problem}"));
    }

    fn suspect<'a>(&mut self, table: &str, files: impl Iterator<Item = &'a Migration>) {
        self.suspected
            .extend(files.map(|it| (it.name.clone(), table.to_owned())));
    }

    fn add_names(&mut self, table: &str, values: &BTreeSet<String>, files: &[&Migration]) {
        let mut unmatched = BTreeSet::from_iter(values.iter().map(|it| names::unpadded(it)));
        for file in files {
            if [&file.name, &file.relative]
                .iter()
                .any(|it| unmatched.remove(names::unpadded(it)))
            {
                self.listed.insert(file.name.clone());
            }
        }
        // A file may have been renamed since.
        let versions = BTreeSet::from_iter(unmatched.iter().filter_map(|it| names::version(it)));
        let has_version =
            |it: &&Migration| names::version(&it.name).is_some_and(|it| versions.contains(&it));
        self.suspect(table, files.iter().copied().filter(has_version));
    }

    fn add_hashes(&mut self, table: &str, rows: &BTreeSet<String>, files: &[&Migration]) {
        let mut unmatched = BTreeMap::<&str, usize>::new();
        for (hash, _) in rows.iter().filter_map(|row| row.split_once(' ')) {
            *unmatched.entry(hash).or_default() += 1;
        }
        for file in files {
            let hashes = file.contents.hashes(&SHA256);
            let found = hashes
                .iter()
                .find(|hash| unmatched.get(hash.as_str()).is_some_and(|left| *left > 0));
            if let Some(left) = found.and_then(|hash| unmatched.get_mut(hash.as_str())) {
                *left -= 1;
                self.listed.insert(file.name.clone());
            }
        }
        // A file may have been edited since, which Drizzle would not run again.
        if unmatched.values().any(|left| *left > 0) {
            self.report(table, NO_MATCH);
            self.suspect(table, files.iter().copied().take(rows.len()));
        }
    }

    fn add_versions(
        &mut self,
        table: &str,
        format: Format,
        values: &BTreeSet<String>,
        is_finished: bool,
        files: &[&Migration],
    ) {
        let versions = BTreeSet::from_iter(values.iter().filter_map(|it| names::version(it)));
        let last = versions.last().copied();
        let is_applied = |file: &&Migration| match (format, names::version(&file.name)) {
            (Format::Diesel, _) => {
                names::diesel_version(&file.name).is_some_and(|it| values.contains(&it))
            }
            (Format::GolangMigrate, Some(version)) => {
                Some(version) < last || Some(version) == last && is_finished
            }
            (_, version) => version.is_some_and(|it| versions.contains(&it)),
        };
        let (applied, others): (Vec<_>, Vec<_>) = files.iter().copied().partition(is_applied);
        // A table of golang-migrate would otherwise claim the small numbers of any other folder.
        let may_be_its_file =
            |it: &&Migration| format != Format::GolangMigrate || layout::is_up_file(it);
        self.suspect(table, applied.iter().copied().filter(may_be_its_file));

        let mut seen = BTreeSet::new();
        let foreign = applied.iter().filter(|it| it.is_sql()).find(|it| {
            !is_tools_file(format, values, it)
                || !seen.insert((names::version(&it.name), names::diesel_version(&it.name)))
        });
        let has_last = applied.iter().any(|it| names::version(&it.name) == last);
        let late = others
            .iter()
            .find(|it| names::version(&it.name).is_some_and(|it| Some(it) < last));
        if let Some(file) = foreign {
            self.report(
                table,
                &format!(
                    "has the version of {}, but that is not the file that its tool has applied",
                    file.name
                ),
            );
        } else if applied.is_empty()
            || format == Format::GolangMigrate && (values.len() > 1 || !has_last)
        {
            self.report(table, NO_MATCH);
        } else if let Some(file) = late.filter(|_| format == Format::Goose) {
            self.report(
                table,
                &format!("has later versions than {}, but not that one", file.name),
            );
        } else if is_finished {
            self.by_version
                .extend(applied.iter().map(|it| it.name.clone()));
        }
    }
}

/// Whether a file with a recorded version is one that the record's tool can have applied.
fn is_tools_file(format: Format, values: &BTreeSet<String>, file: &Migration) -> bool {
    match format {
        Format::Goose => {
            file.contents.tool() == Some(Tool::Goose)
                || file.contents.script().is_ok_and(|it| it.steps.is_empty())
        }
        Format::Dbmate => file.contents.tool() == Some(Tool::Dbmate),
        Format::GolangMigrate => layout::is_up_file(file),
        Format::Sqlx => {
            let version = names::version(&file.name).unwrap_or_default();
            file.contents
                .hashes(&SHA384)
                .iter()
                .any(|hash| values.contains(&format!("{version} {hash}")))
        }
        Format::Diesel | Format::Names | Format::Drizzle => true,
    }
}
