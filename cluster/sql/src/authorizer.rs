//! Decides which actions a tenant's statement may perform. SQLite calls it while preparing the statement.
//!
//! [`decide`] has two goals: statements access only the tenant's tables, and writes never depend on the connection, the
//! process or the host. `authorizer/tests.rs` lists the allowed statements.

mod functions;
mod pragmas;
#[cfg(test)]
mod tests;

use rusqlite::hooks::{AuthAction, AuthContext};

pub(super) use self::functions::check_alter_functions;
use self::functions::check_function;
use self::pragmas::check_pragma;
pub use self::pragmas::pragma_rejection;
pub(super) use self::pragmas::{CHECKS_ROWS, described_table, is_skipped};
use super::tokens::{Token, Tokens};

/// On whose behalf a statement is prepared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Mode {
    /// This engine's own statement: everything is allowed.
    Open,
    /// A tenant's statement in an entry of the log.
    Write,
    /// A tenant's statement in a read.
    Read,
}

impl From<u8> for Mode {
    fn from(number: u8) -> Self {
        match number {
            0 => Self::Open,
            2 => Self::Read,
            _ => Self::Write,
        }
    }
}

/// A statement's first keyword. It matters because only some statements may write SQLite's internal tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum FirstWord {
    Other,
    Alter,
    Analyze,
    Drop,
    Explain,
    Reindex,
    Vacuum,
}

impl From<u8> for FirstWord {
    fn from(number: u8) -> Self {
        match number {
            1 => Self::Alter,
            2 => Self::Analyze,
            3 => Self::Drop,
            4 => Self::Explain,
            5 => Self::Reindex,
            6 => Self::Vacuum,
            _ => Self::Other,
        }
    }
}

impl FirstWord {
    /// The first word of a text; `None` when it holds nothing but space, comments and semicolons.
    pub(super) fn first(sql: &str) -> Option<Self> {
        let first = Tokens(sql.as_bytes()).find(|token| !matches!(token, Token::Other(b';')))?;
        let Token::Word(word) = first else {
            return Some(Self::Other);
        };
        // Match only the leading letters: `vacuum_1` has always failed with VACUUM's error, and replicas of all
        // versions must agree.
        let mut letters = word.split(|byte| !byte.is_ascii_alphabetic());
        Some(match letters.next().unwrap_or_default() {
            b"alter" => Self::Alter,
            b"analyze" => Self::Analyze,
            b"drop" => Self::Drop,
            b"explain" => Self::Explain,
            b"reindex" => Self::Reindex,
            b"vacuum" => Self::Vacuum,
            _ => Self::Other,
        })
    }
    /// Whether SQLite itself writes the tables of statistics for such a statement.
    fn keeps_statistics(self) -> bool {
        matches!(
            self,
            Self::Alter | Self::Analyze | Self::Drop | Self::Reindex
        )
    }
}

/// The modules of the virtual tables that tenants may create.
pub(super) const SEARCH_MODULES: [&str; 2] = ["fts5", "fts5vocab"];
/// Functions of full-text tables whose results are the same everywhere.
const SEARCH_FUNCTIONS: [&str; 3] = ["highlight", "match", "snippet"];
/// The function behind `rank`. It takes logarithms, whose last digits depend on the system's library.
const RANKING_FUNCTION: &str = "bm25";

/// What a statement may do with full-text tables.
#[derive(Debug, Clone, Copy)]
pub(super) struct Search {
    /// Whether the entry's rules support full-text tables and vector functions.
    pub(super) may_create: bool,
    /// Whether a full-text table is in use. If so, all members support FTS5, regardless of the entry's rules.
    pub(super) is_connected: bool,
}

/// Allows an action and returns whether it changes the schema or the planner's statistics, or rejects it with a message
/// for the tenant.
pub(super) fn decide(
    context: &AuthContext<'_>,
    mode: Mode,
    word: FirstWord,
    search: Search,
) -> Result<bool, String> {
    let action = &context.action;
    if mode == Mode::Open {
        return Ok(false);
    }
    check_reserved_names(action)?;
    // `CREATE TABLE temp.t` is reported as CREATE TABLE. ALTER also visits the temporary schema.
    let is_temporary = context
        .database_name
        .is_some_and(|name| name.eq_ignore_ascii_case("temp"));
    if is_temporary && word != FirstWord::Alter && !is_reading(action) {
        return Err(TEMPORARY.into());
    }
    match *action {
        AuthAction::Select | AuthAction::Recursive => Ok(false),
        AuthAction::Read { table_name, .. } => check_read(table_name),
        AuthAction::Function { function_name }
            if (mode == Mode::Read || search.may_create)
                && crate::functions::vector::is_vector_function(function_name) =>
        {
            Ok(false)
        }
        AuthAction::Function { function_name } => {
            if search.is_connected && SEARCH_FUNCTIONS.contains(&function_name) {
                Ok(false)
            } else if search.is_connected && function_name.eq_ignore_ascii_case(RANKING_FUNCTION) {
                check_ranking(mode)
            } else {
                check_function(function_name, mode, word)
            }
        }
        AuthAction::Pragma {
            pragma_name,
            pragma_value,
        } if word == FirstWord::Alter
            && mode == Mode::Write
            && pragma_name.eq_ignore_ascii_case(CHECKS_ROWS)
            && pragma_value.is_some() =>
        {
            Ok(false)
        }
        AuthAction::Pragma {
            pragma_name,
            pragma_value,
        } => check_pragma(pragma_name, pragma_value, mode),

        AuthAction::Attach { .. } | AuthAction::Detach { .. } => {
            Err("ATTACH and DETACH are not allowed: a namespace has one database".into())
        }
        AuthAction::Transaction { .. } | AuthAction::Savepoint { .. } => {
            Err(TRANSACTION_CONTROL.into())
        }
        AuthAction::CreateTempIndex { .. }
        | AuthAction::CreateTempTable { .. }
        | AuthAction::CreateTempTrigger { .. }
        | AuthAction::CreateTempView { .. }
        | AuthAction::DropTempIndex { .. }
        | AuthAction::DropTempTable { .. }
        | AuthAction::DropTempTrigger { .. }
        | AuthAction::DropTempView { .. } => Err(TEMPORARY.into()),
        AuthAction::CreateVtable { module_name, .. }
        | AuthAction::DropVtable { module_name, .. }
            if mode == Mode::Write =>
        {
            check_virtual_table(module_name, search)
        }

        // A read may EXPLAIN a write, because the write does not run.
        AuthAction::Insert { .. } | AuthAction::Delete { .. } | AuthAction::Update { .. }
            if mode == Mode::Read && word == FirstWord::Explain =>
        {
            Ok(false)
        }
        _ if mode == Mode::Read => Err(CHANGES.into()),
        AuthAction::Insert { table_name }
        | AuthAction::Delete { table_name }
        | AuthAction::Update { table_name, .. } => check_write(table_name, word),
        AuthAction::DropTable { table_name } if is_statistics(table_name) => {
            Err(format!("{table_name} is SQLite's own: use ANALYZE"))
        }
        AuthAction::CreateIndex { .. }
        | AuthAction::CreateTable { .. }
        | AuthAction::CreateTrigger { .. }
        | AuthAction::CreateView { .. }
        | AuthAction::DropIndex { .. }
        | AuthAction::DropTable { .. }
        | AuthAction::DropTrigger { .. }
        | AuthAction::DropView { .. }
        | AuthAction::AlterTable { .. }
        | AuthAction::Reindex { .. }
        | AuthAction::Analyze { .. } => Ok(true),
        _ => Err("this kind of statement is not allowed".into()),
    }
}

fn check_virtual_table(module: &str, search: Search) -> Result<bool, String> {
    if !search.may_create {
        return Err(NO_VIRTUAL_TABLES.into());
    }
    let mut known = SEARCH_MODULES.iter();
    if !known.any(|known| known.eq_ignore_ascii_case(module)) {
        return Err("virtual tables other than fts5 and fts5vocab are not allowed".into());
    }
    Ok(true)
}

fn check_ranking(mode: Mode) -> Result<bool, String> {
    match mode {
        Mode::Read => Ok(false),
        _ => Err(
            "bm25() and rank are not allowed in a write: they can differ between nodes, use a query"
                .into(),
        ),
    }
}

/// The error for a read that writes. Each API adds its own advice (`SqlHint`).
pub(super) const CHANGES: &str = "this changes the database";
/// The error for statements that begin or end transactions.
pub(super) const TRANSACTION_CONTROL: &str =
    "BEGIN, COMMIT, ROLLBACK and SAVEPOINT are not allowed";
const NO_VIRTUAL_TABLES: &str = "virtual tables are not allowed";
const TEMPORARY: &str = "temporary tables, views and triggers are not allowed: use a table or WITH";

fn is_reading(action: &AuthAction<'_>) -> bool {
    matches!(
        action,
        AuthAction::Read { .. }
            | AuthAction::Select
            | AuthAction::Function { .. }
            | AuthAction::Pragma { .. }
    )
}

/// Whether a name has the prefix of the platform's tables.
pub(super) fn is_reserved(name: &str) -> bool {
    name.get(..7)
        .is_some_and(|prefix| prefix.eq_ignore_ascii_case("_orama_"))
}

/// Rejects any action that names a platform table.
fn check_reserved_names(action: &AuthAction<'_>) -> Result<(), String> {
    let names = match *action {
        AuthAction::CreateIndex {
            index_name,
            table_name,
        }
        | AuthAction::DropIndex {
            index_name,
            table_name,
        } => [index_name, table_name],
        AuthAction::CreateTrigger {
            trigger_name,
            table_name,
        }
        | AuthAction::DropTrigger {
            trigger_name,
            table_name,
        } => [trigger_name, table_name],
        AuthAction::CreateTable { table_name }
        | AuthAction::CreateVtable { table_name, .. }
        | AuthAction::DropTable { table_name }
        | AuthAction::AlterTable { table_name, .. }
        | AuthAction::Analyze { table_name }
        | AuthAction::Read { table_name, .. }
        | AuthAction::Insert { table_name }
        | AuthAction::Delete { table_name }
        | AuthAction::Update { table_name, .. } => [table_name, ""],
        AuthAction::CreateView { view_name } | AuthAction::DropView { view_name } => {
            [view_name, ""]
        }
        AuthAction::Reindex { index_name } => [index_name, ""],
        AuthAction::Pragma {
            pragma_value: Some(value),
            ..
        } => [value, ""],
        _ => return Ok(()),
    };
    // ANALYZE and REINDEX without a name visit all tables. That is harmless for the one-row state table.
    let visits_all_tables = matches!(
        action,
        AuthAction::Analyze { .. } | AuthAction::Reindex { .. }
    );
    if !visits_all_tables && names.into_iter().any(is_reserved) {
        return Err("names that begin with _orama_ are reserved".into());
    }
    Ok(())
}

/// Tables that show the file, the process or the connection instead of the tenant's rows.
const HIDDEN_TABLES: [&str; 7] = [
    "bytecode",
    "dbstat",
    "fts3tokenize",
    "sqlite_dbpage",
    "sqlite_memstat",
    "sqlite_stmt",
    "tables_used",
];

fn check_read(table: &str) -> Result<bool, String> {
    if HIDDEN_TABLES
        .iter()
        .any(|name| name.eq_ignore_ascii_case(table))
    {
        return Err(format!("{table} may not be read"));
    }
    Ok(false)
}

fn is_statistics(table: &str) -> bool {
    table
        .get(..11)
        .is_some_and(|prefix| prefix.eq_ignore_ascii_case("sqlite_stat"))
}

fn check_write(table: &str, word: FirstWord) -> Result<bool, String> {
    // Reject direct writes to statistics: an open connection would miss them, and plan differently from a new one.
    if is_statistics(table) && !word.keeps_statistics() {
        return Err(format!("{table} is SQLite's own: use ANALYZE"));
    }
    // SQLite itself protects its schema table, and sqlite_sequence is an ordinary table.
    Ok(false)
}
