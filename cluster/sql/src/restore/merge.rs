//! Builds the contents of a restored database from a past copy and the current file.
//!
//! One of the two is the base, which is rewritten into a new file. Some tables of that file are then replaced by
//! those of the other one, the donor. A whole restore starts from the past and takes the platform's tables from the
//! present. A restore of tables starts from the present and takes those tables from the past.
//!
//! Every step depends only on the rows and the schema of the two files, so all replicas allocate the same pages.
//! The donor is not attached, because a view or trigger that names `main.` cannot be loaded under another name.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use orama_proto::sql::{SqlCode, SqlError, SqlRules, quote_identifier};
use rusqlite::config::DbConfig;
use rusqlite::types::ToSqlOutput;
use rusqlite::{Connection as Sqlite, OpenFlags, OptionalExtension};

use super::{RestoreError, checks, counters};
use crate::compaction::{BUSY_TIMEOUT, write_compact};
use crate::connection::PAGE_BYTES;
use crate::{file_swap, functions, raw};

/// Table names in lower case, as SQLite compares them.
pub(super) type Names = BTreeSet<String>;

/// This ordinary table is never restored, because that would revive revoked sessions and used refresh tokens.
const WALLET_SESSIONS: &str = orama_proto::platform_sql!(WALLET_SESSIONS_TABLE);

/// Whether a table, named in lower case, keeps its current rows in every restore.
pub(super) fn stays_current(table: &str) -> bool {
    table.starts_with("_orama_") || table == WALLET_SESSIONS
}

/// Writes the restored database to the new file `to`. It may have `quota` pages, or as many as it has now.
pub(crate) fn merge(
    current: &Path,
    past: &Path,
    tables: &[String],
    quota: u32,
    rules: SqlRules,
    to: &Path,
) -> Result<(), RestoreError> {
    raw::register()?;
    raw::take_disk_full();
    raw::limit_scratch(raw::ScratchLimits::none(to.parent().map(Arc::from)));
    let current_db = open(current, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let past_db = open(past, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    // Read one snapshot, because a dry run (`rehearse`) is concurrent with writes.
    current_db.execute_batch("BEGIN")?;
    let max_pages = pages(&current_db)?.max(quota);
    let (base, donor, names): (_, _, Names) = if tables.is_empty() {
        let all = table_names(&current_db)?
            .into_iter()
            .chain(table_names(&past_db)?);
        (
            past,
            &current_db,
            all.filter(|t| stays_current(t)).collect(),
        )
    } else {
        let names = tables.iter().map(|t| t.to_ascii_lowercase()).collect();
        checks::tables(&current_db, &past_db, &names)?;
        (current, &past_db, names)
    };
    write_compact(base, to)?;
    let merged = open(to, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    // Skip the journal, because the file is discarded on failure. Skip constraints, which held when the rows were
    // written.
    merged.execute_batch(
        "PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; PRAGMA foreign_keys=OFF;
         PRAGMA ignore_check_constraints=ON",
    )?;
    replace_tables(&merged, donor, &names)?;
    let is_checked = rules >= SqlRules::CheckedRestores;
    if is_checked {
        counters::keep(&merged, &current_db)?;
    }
    if pages(&merged)? > max_pages {
        let bytes = u64::from(quota) * PAGE_BYTES;
        let message = format!("the restored database would exceed its quota of {bytes} bytes");
        return Err(SqlError::new(SqlCode::StorageQuotaExceeded, message).into());
    }
    if !tables.is_empty() {
        checks::schema_limits(to)?;
        checks::foreign_keys(&merged, &names)?;
        checks::full_text_indexes(&merged, &names)?;
        checks::triggers(&merged, &past_db, &names)?;
        if is_checked {
            checks::indexes_fed_by_triggers(&merged, &current_db, &names)?;
            checks::statements_compile(&merged, &current_db, &past_db, &names)?;
        }
    }
    Ok(())
}

pub(super) fn open(path: &Path, mode: OpenFlags) -> rusqlite::Result<file_swap::OpenFile> {
    let sqlite = file_swap::open(path, mode, BUSY_TIMEOUT)?;
    sqlite.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DDL, true)?;
    sqlite.execute_batch("PRAGMA temp_store=FILE; PRAGMA cache_size=-8192")?;
    // Indexes and generated columns may call our SQL functions.
    functions::install(&sqlite, &Arc::default())?;
    Ok(sqlite)
}

fn pages(sqlite: &Sqlite) -> rusqlite::Result<u32> {
    sqlite.query_row("PRAGMA page_count", [], |row| row.get(0))
}

/// The first column of a query's rows.
pub(super) fn texts(
    sqlite: &Sqlite,
    sql: &str,
    params: impl rusqlite::Params,
) -> rusqlite::Result<Vec<String>> {
    let mut statement = sqlite.prepare(sql)?;
    let rows = statement.query_map(params, |row| row.get(0))?;
    rows.collect()
}

pub(super) fn table_names(sqlite: &Sqlite) -> rusqlite::Result<Names> {
    let sql = "SELECT lower(name) FROM sqlite_schema WHERE type = 'table'";
    texts(sqlite, sql, []).map(Names::from_iter)
}

/// The statements that create a table's schema objects of one type, in their original order.
pub(super) fn definitions(
    sqlite: &Sqlite,
    kind: &str,
    table: &str,
) -> rusqlite::Result<Vec<String>> {
    let sql = "SELECT sql FROM sqlite_schema
        WHERE type = ?1 AND lower(tbl_name) = ?2 AND sql NOT NULL ORDER BY rowid";
    texts(sqlite, sql, [kind, table])
}

/// Gives `merged` the donor's version of each table, with its indexes and triggers. A table that the donor lacks is
/// dropped.
fn replace_tables(merged: &Sqlite, donor: &Sqlite, names: &Names) -> rusqlite::Result<()> {
    // All are dropped first: an index name may have moved from one of them to another.
    let mut counters = Vec::new();
    for name in names {
        counters.push(counter(merged, name)?.max(counter(donor, name)?));
        merged.execute(
            &format!("DROP TABLE IF EXISTS {}", quote_identifier(name)),
            [],
        )?;
    }
    for (name, counter) in names.iter().zip(counters) {
        let Some(create) = definitions(donor, "table", name)?.pop() else {
            continue;
        };
        let before = table_names(merged)?;
        merged.execute(&create, [])?;
        // A virtual table has its rows in the shadow tables that were created with it.
        for created in table_names(merged)?.difference(&before) {
            let sql =
                "SELECT rootpage > 0 FROM sqlite_schema WHERE type = 'table' AND lower(name) = ?1";
            let has_rows: bool = merged.query_row(sql, [created], |row| row.get(0))?;
            if has_rows && !created.starts_with("sqlite_") {
                copy_rows(merged, donor, created)?;
            }
        }
        // Triggers come after the rows, so none fires.
        for kind in ["index", "trigger"] {
            for create in definitions(donor, kind, name)? {
                merged.execute(&create, [])?;
            }
        }
        if let Some(counter) = counter.filter(|_| create.to_lowercase().contains("autoincrement")) {
            raise_counter(merged, name, counter)?;
        }
    }
    Ok(())
}

fn copy_rows(merged: &Sqlite, donor: &Sqlite, table: &str) -> rusqlite::Result<()> {
    // Generated columns are hidden, and are computed again.
    let stored = "SELECT name FROM pragma_table_xinfo(?1) WHERE hidden = 0 ORDER BY cid";
    let stored = texts(donor, stored, [table])?;
    let mut columns: Vec<String> = stored.iter().map(|name| quote_identifier(name)).collect();
    let columns_sql = "SELECT lower(name) FROM pragma_table_xinfo(?1)";
    let column_names = texts(donor, columns_sql, [table])?;
    let with_rowid = "SELECT NOT wr FROM pragma_table_list(?1)";
    if donor.query_row(with_rowid, [table], |row| row.get::<_, bool>(0))? {
        let aliases = ["rowid", "_rowid_", "oid"].map(String::from);
        columns.extend(
            aliases
                .into_iter()
                .find(|alias| !column_names.contains(alias)),
        );
    }
    let table = quote_identifier(table);
    let list = columns.join(",");
    let placeholders = vec!["?"; columns.len()].join(",");
    merged.execute_batch(&format!("BEGIN; DELETE FROM {table}"))?;
    let mut select = donor.prepare(&format!("SELECT {list} FROM {table} NOT INDEXED"))?;
    let mut insert = merged.prepare(&format!(
        "INSERT INTO {table}({list}) VALUES ({placeholders})"
    ))?;
    let mut rows = select.raw_query();
    while let Some(row) = rows.next()? {
        for column in 0..columns.len() {
            insert.raw_bind_parameter(column + 1, ToSqlOutput::Borrowed(row.get_ref(column)?))?;
        }
        insert.raw_execute()?;
    }
    merged.execute_batch("COMMIT")
}

/// The largest id that AUTOINCREMENT has issued for a table.
fn counter(sqlite: &Sqlite, table: &str) -> rusqlite::Result<Option<i64>> {
    if !table_names(sqlite)?.contains("sqlite_sequence") {
        return Ok(None);
    }
    let sql = "SELECT seq FROM sqlite_sequence WHERE lower(name) = ?1 AND typeof(seq) = 'integer'";
    sqlite.query_row(sql, [table], |row| row.get(0)).optional()
}

/// Keeps AUTOINCREMENT from issuing an id again, since other tables may still hold it.
fn raise_counter(merged: &Sqlite, table: &str, at_least: i64) -> rusqlite::Result<()> {
    let counter = counter(merged, table)?.unwrap_or(0).max(at_least);
    merged.execute(
        "DELETE FROM sqlite_sequence WHERE lower(name) = ?1",
        [table],
    )?;
    let insert = "INSERT INTO sqlite_sequence
        SELECT name, ?2 FROM sqlite_schema WHERE type = 'table' AND lower(name) = ?1";
    merged.execute(insert, (table, counter)).map(drop)
}
