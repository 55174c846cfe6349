//! Lists the schema objects of a database in the order in which a dump must create them.

use std::collections::{HashMap, HashSet};

use orama_proto::sql::SqlValue;
use rusqlite::Connection;
use rusqlite::types::ValueRef;

use super::search::SearchTable;
use super::{DumpError, first_word, sql_statements};
use crate::connection::STATE_TABLE;

/// Prefix of the names of this platform's tables.
const PLATFORM_PREFIX: &str = "_orama_";
/// Prefix of the names of SQLite's own tables.
const SQLITE_PREFIX: &str = "sqlite_";

pub(super) struct Table {
    pub(super) name: String,
    pub(super) sql: String,
    /// Columns that have values of their own; generated ones do not.
    pub(super) columns: Vec<String>,
    /// The name for the rowid, in tables where no column stands for it.
    pub(super) rowid: Option<&'static str>,
    pub(super) autoincrement: bool,
    /// The number from which AUTOINCREMENT continues.
    pub(super) counter: Option<SqlValue>,
}

pub(super) struct Schema {
    pub(super) tables: Vec<Table>,
    pub(super) indexes: Vec<String>,
    pub(super) search_tables: Vec<SearchTable>,
    /// A tenant's indexes on the shadow tables of full-text tables.
    pub(super) shadow_indexes: Vec<String>,
    pub(super) views: Vec<String>,
    /// Triggers, which come after the views because a trigger may belong to one.
    pub(super) triggers: Vec<String>,
    /// The names of all schema objects, in lower case.
    pub(super) names: HashSet<String>,
    /// The header fields that belong to the tenant, by PRAGMA name.
    pub(super) numbers: Vec<(&'static str, i64)>,
}

impl Schema {
    pub(super) fn read(conn: &Connection, only: Option<&str>) -> Result<Self, DumpError> {
        debug_assert!(STATE_TABLE.starts_with(PLATFORM_PREFIX));
        // Read bytes, because an untrusted file may have names that are not UTF-8.
        let mut statement = conn.prepare(
            "SELECT CAST(type AS BLOB), CAST(name AS BLOB), CAST(tbl_name AS BLOB), \
             CAST(sql AS BLOB) FROM sqlite_schema ORDER BY rowid",
        )?;
        let mut rows = statement.raw_query();
        let mut tables = Vec::new();
        let mut search_tables = Vec::new();
        let mut indexes = Vec::new();
        let mut views = Vec::new();
        let mut triggers = Vec::new();
        let mut names = HashSet::new();
        while let Some(row) = rows.next()? {
            let text = |column: usize| -> Result<Option<String>, DumpError> {
                let bytes: Option<Vec<u8>> = row.get(column)?;
                bytes.map(utf8).transpose()
            };
            let name = text(1)?.unwrap_or_default();
            let table = text(2)?.unwrap_or_default();
            names.insert(name.to_ascii_lowercase());
            let is_internal =
                |name: &str| has_prefix(name, PLATFORM_PREFIX) || has_prefix(name, SQLITE_PREFIX);
            let is_other_table = only.is_some_and(|only| !only.eq_ignore_ascii_case(&table));
            if is_internal(&name) || is_internal(&table) || is_other_table {
                continue;
            }
            // An index that a constraint made has no text.
            let Some(sql) = text(3)? else { continue };
            one_statement(&name, &sql)?;
            match text(0)?.as_deref() {
                Some("table") if is_virtual(&sql) => {
                    search_tables.push(SearchTable::read(conn, name, &sql)?);
                }
                Some("table") => tables.push(Table {
                    columns: columns(conn, &name)?,
                    rowid: rowid(conn, &name)?,
                    autoincrement: super::split::has_word(&sql, "autoincrement"),
                    counter: None,
                    name,
                    sql,
                }),
                Some("index") => indexes.push((table, sql)),
                Some("view") => views.push(sql),
                _ => triggers.push(sql),
            }
        }
        let is_shadow = |name: &str| search_tables.iter().any(|table| table.owns(name));
        tables.retain(|table| !is_shadow(&table.name));
        let shadow_indexes = indexes
            .extract_if(.., |(table, _)| is_shadow(table))
            .map(|(_, sql)| sql)
            .collect();
        if let Some(only) = only.filter(|_| tables.is_empty() && search_tables.is_empty()) {
            return Err(DumpError::File(format!("there is no table {only:?}")));
        }
        let mut tables = parents_first(conn, tables)?;
        counters(conn, &mut tables)?;
        let number = |pragma| -> Result<(&'static str, i64), DumpError> {
            Ok((
                pragma,
                conn.pragma_query_value(None, pragma, |row| row.get(0))?,
            ))
        };
        Ok(Self {
            tables,
            indexes: indexes.into_iter().map(|(_, sql)| sql).collect(),
            search_tables,
            shadow_indexes,
            views,
            triggers,
            names,
            numbers: match only {
                None => vec![number("user_version")?, number("application_id")?],
                Some(_) => Vec::new(),
            },
        })
    }
}

fn utf8(bytes: Vec<u8>) -> Result<String, DumpError> {
    String::from_utf8(bytes).map_err(|e| {
        DumpError::Unsupported(format!(
            "{:?} in the schema is not UTF-8",
            String::from_utf8_lossy(e.as_bytes())
        ))
    })
}

fn has_prefix(name: &str, prefix: &str) -> bool {
    name.get(..prefix.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// Rejects a definition that is not a single CREATE. SQLite ignores further statements, but an import would run them.
fn one_statement(name: &str, sql: &str) -> Result<(), DumpError> {
    let mut statements = sql_statements(sql);
    let first = statements.next().map(|statement| first_word(statement.sql));
    let is_create = first.is_some_and(|word| word.eq_ignore_ascii_case("create"));
    if !is_create || statements.next().is_some() {
        return Err(DumpError::Unsupported(format!(
            "the schema's text of {name} is not one statement"
        )));
    }
    Ok(())
}

fn is_virtual(sql: &str) -> bool {
    super::split::words(sql)
        .nth(1)
        .is_some_and(|word| word.eq_ignore_ascii_case("virtual"))
}

pub(super) fn columns(conn: &Connection, table: &str) -> Result<Vec<String>, DumpError> {
    // hidden: 2 and 3 are generated columns.
    let mut statement = conn.prepare(
        "SELECT CAST(name AS BLOB) FROM pragma_table_xinfo(?1) WHERE hidden = 0 ORDER BY cid",
    )?;
    let names = statement.query_map([table], |row| row.get::<_, Vec<u8>>(0))?;
    names.map(|name| utf8(name?)).collect()
}

/// Sorts referenced tables before the tables that refer to them.
fn parents_first(conn: &Connection, mut tables: Vec<Table>) -> Result<Vec<Table>, DumpError> {
    let mut parents: HashMap<String, Vec<String>> = HashMap::new();
    let mut statement = conn.prepare(
        "SELECT DISTINCT CAST(\"table\" AS BLOB) FROM pragma_foreign_key_list(?1) ORDER BY id",
    )?;
    for table in &tables {
        let names: Result<Vec<String>, DumpError> = statement
            .query_map([&table.name], |row| row.get::<_, Vec<u8>>(0))?
            .map(|name| Ok(utf8(name?)?.to_ascii_lowercase()))
            .collect();
        parents.insert(table.name.to_ascii_lowercase(), names?);
    }
    let mut positions = HashMap::new();
    let mut seen = HashSet::new();
    for table in &tables {
        let name = table.name.to_ascii_lowercase();
        if !seen.insert(name.clone()) {
            continue;
        }
        // Avoid recursion, because an untrusted file may have a chain of any length.
        let mut path = vec![(name, 0)];
        while let Some((name, next)) = path.last_mut() {
            let parent = parents.get(name).and_then(|parents| parents.get(*next));
            *next += 1;
            match parent {
                Some(parent) if parents.contains_key(parent) && seen.insert(parent.clone()) => {
                    path.push((parent.clone(), 0));
                }
                Some(_) => {}
                None => {
                    if let Some((name, _)) = path.pop() {
                        positions.insert(name, positions.len());
                    }
                }
            }
        }
    }
    tables.sort_by_key(|table| positions.get(&table.name.to_ascii_lowercase()).copied());
    Ok(tables)
}

/// Reads the AUTOINCREMENT counters, ignoring non-numeric values that a tenant may have written.
fn counters(conn: &Connection, tables: &mut [Table]) -> Result<(), DumpError> {
    let tables = tables.iter_mut().filter(|table| table.autoincrement);
    for table in tables {
        let mut statement = conn.prepare_cached(
            "SELECT seq FROM sqlite_sequence WHERE name = ?1 AND typeof(seq) IN ('integer', 'real')",
        )?;
        let mut rows = statement.query([&table.name])?;
        if let Some(row) = rows.next()? {
            table.counter = match row.get_ref(0)? {
                ValueRef::Integer(seq) => Some(SqlValue::Integer(seq)),
                ValueRef::Real(seq) if seq.is_finite() => Some(SqlValue::Real(seq)),
                _ => None,
            };
        }
    }
    Ok(())
}

/// An unused alias of the rowid, if the table has a rowid that no column exposes. The dump preserves rowids, because
/// applications may store them.
fn rowid(conn: &Connection, table: &str) -> Result<Option<&'static str>, DumpError> {
    let needs_no_alias: bool = conn
        .prepare_cached(
            "SELECT EXISTS(SELECT 1 FROM pragma_table_list(?1) WHERE schema = 'main' AND wr)
                OR ((SELECT count(*) FROM pragma_table_xinfo(?1) WHERE pk) = 1
                    AND EXISTS(SELECT 1 FROM pragma_table_xinfo(?1)
                        WHERE pk AND type = 'INTEGER' COLLATE NOCASE)
                    AND NOT EXISTS(SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk'))",
        )?
        .query_row([table], |row| row.get(0))?;
    if needs_no_alias {
        return Ok(None);
    }
    let mut column_exists = conn.prepare_cached(
        "SELECT EXISTS(SELECT 1 FROM pragma_table_xinfo(?1) WHERE name = ?2 COLLATE NOCASE)",
    )?;
    for name in ["rowid", "_rowid_", "oid"] {
        if !column_exists.query_row([table, name], |row| row.get::<_, bool>(0))? {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
