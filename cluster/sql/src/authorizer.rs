//! Decides what a tenant's statement may touch. SQLite asks while it prepares the statement.
//!
//! One function decides; `authorizer/tests.rs` is the table of what is allowed. Two aims:
//! nothing leaves the tenant's own tables, and nothing that is written depends on the
//! connection, the process or the host.

#[cfg(test)]
mod tests;

use rusqlite::hooks::{AuthAction, AuthContext};

use super::dump::pragma_of;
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

/// The word a statement begins with, as far as it matters: some statements write SQLite's own
/// tables on the way, which no other may.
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
        // SQLite refuses `vacuum_1`. Replicas have always refused it as they do VACUUM, and have to go on.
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
    /// Whether the entry's rules have them, and the vector functions.
    pub(super) may_create: bool,
    /// Whether one is in use. Then all members support them, whatever the entry's rules are.
    pub(super) is_connected: bool,
}

/// Whether an action may happen; if so, whether it changes the schema or the planner's statistics. If not,
/// why, for the tenant.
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
    reserved(action)?;
    // `CREATE TABLE temp.t` is told as CREATE TABLE. ALTER goes over the temporary schema too.
    let temporary = context
        .database_name
        .is_some_and(|name| name.eq_ignore_ascii_case("temp"));
    if temporary && word != FirstWord::Alter && !is_reading(action) {
        return Err(TEMPORARY.into());
    }
    match *action {
        AuthAction::Select | AuthAction::Recursive => Ok(false),
        AuthAction::Read { table_name, .. } => readable(table_name),
        AuthAction::Function { function_name }
            if (mode == Mode::Read || search.may_create)
                && crate::functions::vector::is_one(function_name) =>
        {
            Ok(false)
        }
        AuthAction::Function { function_name } => match search.is_connected {
            true if SEARCH_FUNCTIONS.contains(&function_name) => Ok(false),
            true if function_name.eq_ignore_ascii_case(RANKING_FUNCTION) => ranking(mode),
            _ => function(function_name, mode, word),
        },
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
        } => pragma(pragma_name, pragma_value, mode),

        AuthAction::Attach { .. } | AuthAction::Detach { .. } => {
            Err("ATTACH and DETACH are not allowed: a namespace has one database".into())
        }
        AuthAction::Transaction { .. } | AuthAction::Savepoint { .. } => Err(BRACKETS.into()),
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
            virtual_table(module_name, search)
        }

        // EXPLAIN shows these, and does not run them.
        AuthAction::Insert { .. } | AuthAction::Delete { .. } | AuthAction::Update { .. }
            if mode == Mode::Read && word == FirstWord::Explain =>
        {
            Ok(false)
        }
        _ if mode == Mode::Read => Err(CHANGES.into()),
        AuthAction::Insert { table_name }
        | AuthAction::Delete { table_name }
        | AuthAction::Update { table_name, .. } => writable(table_name, word),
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

fn virtual_table(module: &str, search: Search) -> Result<bool, String> {
    if !search.may_create {
        return Err(NO_VIRTUAL_TABLES.into());
    }
    let mut known = SEARCH_MODULES.iter();
    if !known.any(|known| known.eq_ignore_ascii_case(module)) {
        return Err("virtual tables other than fts5 and fts5vocab are not allowed".into());
    }
    Ok(true)
}

/// Whether a write failed as it does only under rules without virtual tables and vector functions.
pub fn needs_search_rules(message: &str) -> bool {
    let function = message
        .strip_prefix("no such function: ")
        .or_else(|| message.strip_prefix("unknown function: "))
        .or_else(|| message.strip_prefix("the function "))
        .and_then(|rest| rest.split('(').next());
    message == NO_VIRTUAL_TABLES || function.is_some_and(crate::functions::vector::is_one)
}

fn ranking(mode: Mode) -> Result<bool, String> {
    match mode {
        Mode::Read => Ok(false),
        _ => Err(
            "bm25() and rank are not allowed in a write: they can differ between nodes, use a query"
                .into(),
        ),
    }
}

/// The error for a read that writes. Each surface adds its own advice (`SqlHint`).
pub(super) const CHANGES: &str = "this changes the database";
/// The error for statements that begin or end transactions.
pub(super) const BRACKETS: &str = "BEGIN, COMMIT, ROLLBACK and SAVEPOINT are not allowed";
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

/// Whether a name begins like those of our own tables.
fn is_reserved(name: &str) -> bool {
    name.get(..7)
        .is_some_and(|begin| begin.eq_ignore_ascii_case("_orama_"))
}

/// Whether a read asks for the structure of one of our own tables or indexes. Such a PRAGMA returns no rows instead
/// of failing, because drivers run it for every name in `sqlite_schema`.
pub(super) fn is_skipped(action: &AuthAction<'_>, mode: Mode) -> bool {
    let AuthAction::Pragma {
        pragma_name,
        pragma_value: Some(value),
    } = *action
    else {
        return false;
    };
    let mut pragmas = SCHEMA_PRAGMAS.iter().chain(&COLUMN_PRAGMAS);
    mode == Mode::Read
        && is_reserved(value)
        && pragmas.any(|known| known.eq_ignore_ascii_case(pragma_name))
}

/// Refuses whatever names one of our own tables.
fn reserved(action: &AuthAction<'_>) -> Result<(), String> {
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
    // ANALYZE and REINDEX without a name go over all tables; ours has one row.
    let all = matches!(
        action,
        AuthAction::Analyze { .. } | AuthAction::Reindex { .. }
    );
    if !all && names.into_iter().any(is_reserved) {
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

fn readable(table: &str) -> Result<bool, String> {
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
        .is_some_and(|begin| begin.eq_ignore_ascii_case("sqlite_stat"))
}

fn writable(table: &str, word: FirstWord) -> Result<bool, String> {
    // A connection that is open would not notice and plan otherwise than one that opens the file later.
    if is_statistics(table) && !word.keeps_statistics() {
        return Err(format!("{table} is SQLite's own: use ANALYZE"));
    }
    // SQLite refuses to write its schema table but for statements about the schema;
    // sqlite_sequence is an ordinary table.
    Ok(false)
}

/// SQLite itself asks for this PRAGMA, to check the rows of a table that gets a column with a CHECK, or that is
/// STRICT.
pub(super) const CHECKS_ROWS: &str = "quick_check";
/// PRAGMAs that show the schema, which is the same on every replica.
const SCHEMA_PRAGMAS: [&str; 5] = [
    "foreign_key_check",
    "foreign_key_list",
    "index_info",
    "index_list",
    "index_xinfo",
];
/// PRAGMAs that show columns, of views too. In reads only, for two reasons. When more than five columns have the
/// same name SQLite draws names for the others at random, on each replica different ones. And a connection learns
/// a view's columns when it first needs them, which takes steps and memory of that statement.
const COLUMN_PRAGMAS: [&str; 3] = ["table_info", "table_list", "table_xinfo"];
/// PRAGMAs for numbers in the file's header that are the tenant's own.
const NUMBER_PRAGMAS: [&str; 2] = ["application_id", "user_version"];
/// PRAGMAs that show the file or the library: in reads only, and only without a value.
const READ_PRAGMAS: [&str; 9] = [
    "collation_list",
    "compile_options",
    "encoding",
    "foreign_keys",
    "freelist_count",
    "function_list",
    "page_count",
    "page_size",
    "schema_version",
];

/// Why a transaction refuses a PRAGMA, for whoever wants to know before it is sent. `None`: it takes it, or
/// the statement is none.
pub fn refused_pragma(sql: &str) -> Option<String> {
    let unquoted = |text| str::trim_matches(text, ['"', '\'', '`', '[', ']']);
    let (name, value) = pragma_of(sql)?;
    pragma(unquoted(name), value.map(unquoted), Mode::Write).err()
}

fn pragma(name: &str, value: Option<&str>, mode: Mode) -> Result<bool, String> {
    let among = |names: &[&str]| names.iter().any(|known| known.eq_ignore_ascii_case(name));
    if among(&COLUMN_PRAGMAS) && mode == Mode::Write {
        return Err(format!(
            "PRAGMA {name} is not allowed in a write: its answer can differ between nodes, ask it with a query"
        ));
    }
    if among(&SCHEMA_PRAGMAS)
        || among(&COLUMN_PRAGMAS)
        || (among(&NUMBER_PRAGMAS) && (value.is_none() || mode == Mode::Write))
        || (among(&READ_PRAGMAS) && value.is_none() && mode == Mode::Read)
    {
        return Ok(false);
    }
    // Writes know what to do with them.
    let keys = among(&["foreign_keys", "defer_foreign_keys"]) && value.is_some();
    if mode == Mode::Read && (among(&NUMBER_PRAGMAS) || keys) {
        return Err(CHANGES.into());
    }
    if mode == Mode::Write && among(&["defer_foreign_keys"]) && value.is_some_and(is_on) {
        // Statements are compiled otherwise then, as after a change of the schema. It ends with the
        // entry (`Connection::settle_foreign_keys`); OFF would forget what was violated.
        return Ok(true);
    }
    if mode == Mode::Write && among(&["foreign_keys"]) && value.is_some() {
        return Err(
            "PRAGMA foreign_keys = OFF must be the first of a transaction's ops: it holds for those after it, and no longer".into(),
        );
    }
    Err(format!("PRAGMA {name} is not allowed here"))
}

fn is_on(value: &str) -> bool {
    ["on", "1", "true", "yes"]
        .iter()
        .any(|on| on.eq_ignore_ascii_case(value))
}

fn not_in_writes(name: &str) -> String {
    format!("the function {name}() is not allowed in a write: its answer can differ between nodes")
}

/// Whether an ALTER may call these. SQLite does not ask for those in the CHECK or the expression of a column that
/// it adds: it reads them with the schema.
pub(super) fn altering(called: &[String]) -> Result<(), String> {
    let refused = |name: &&String| READ_FUNCTIONS.binary_search(&name.as_str()).is_ok();
    match called.iter().find(refused) {
        Some(name) => Err(not_in_writes(name)),
        None => Ok(()),
    }
}

fn function(name: &str, mode: Mode, word: FirstWord) -> Result<bool, String> {
    let among = |names: &[&str]| {
        names
            .binary_search(&name.to_ascii_lowercase().as_str())
            .is_ok()
    };
    if among(&FUNCTIONS)
        || (mode == Mode::Read && among(&READ_FUNCTIONS))
        || (word == FirstWord::Alter && among(&ALTER_FUNCTIONS))
    {
        return Ok(false);
    }
    if among(&READ_FUNCTIONS) {
        return Err(not_in_writes(name));
    }
    if name.eq_ignore_ascii_case("sqlite_add_constraint") {
        return Err(
            "a CHECK or NOT NULL cannot be added to a table that exists: make it anew".into(),
        );
    }
    Err(format!("the function {name}() is not allowed"))
}

/// Functions whose answer depends on arguments, rows and the entry only. Sorted.
/// A list of what is allowed, so that one that a later SQLite brings is looked at first.
#[rustfmt::skip]
const FUNCTIONS: [&str; 113] = [
    "->", "->>", "abs", "avg", "ceil", "ceiling", "changes", "char", "coalesce", "concat", "concat_ws",
    "count", "cume_dist", "current_date", "current_time", "current_timestamp", "date", "datetime", "degrees",
    "dense_rank", "first_value", "floor", "format", "glob", "group_concat", "hex", "if", "ifnull", "iif",
    "instr", "json", "json_array", "json_array_insert", "json_array_length", "json_error_position",
    "json_extract", "json_group_array", "json_group_object", "json_insert", "json_object", "json_patch",
    "json_pretty", "json_quote", "json_remove", "json_replace", "json_set", "json_type", "json_valid",
    "jsonb", "jsonb_array", "jsonb_array_insert", "jsonb_extract", "jsonb_group_array", "jsonb_group_object",
    "jsonb_insert", "jsonb_object", "jsonb_patch", "jsonb_remove", "jsonb_replace", "jsonb_set", "julianday",
    "lag", "last_insert_rowid", "last_value", "lead", "length", "like", "likelihood", "likely", "lower",
    "ltrim", "max", "min", "mod", "nth_value", "ntile", "nullif", "octet_length", "percent_rank", "pi",
    "printf", "quote", "radians", "random", "randomblob", "rank", "replace", "round", "row_number", "rtrim",
    "sign", "soundex", "sqrt", "strftime", "string_agg", "substr", "substring", "subtype", "sum", "time",
    "timediff", "total", "trim", "trunc", "typeof", "unhex", "unicode", "unistr", "unistr_quote", "unixepoch",
    "unlikely", "upper", "zeroblob",
];

/// Functions that tell builds or connections apart, and those of mathematics whose last digits depend on the
/// system's library. Sorted.
#[rustfmt::skip]
const READ_FUNCTIONS: [&str; 25] = [
    "acos", "acosh", "asin", "asinh", "atan", "atan2", "atanh", "cos", "cosh", "exp", "ln", "log", "log10",
    "log2", "pow", "power", "sin", "sinh", "sqlite_compileoption_get", "sqlite_compileoption_used",
    "sqlite_source_id", "sqlite_version", "tan", "tanh", "total_changes",
];

/// What ALTER TABLE calls inside; SQLite knows them in its own statements only. Sorted. Not among them is
/// `sqlite_add_constraint`: rows are held to a CHECK that is added by SQLite's own functions, not by ours.
const ALTER_FUNCTIONS: [&str; 8] = [
    "sqlite_drop_column",
    "sqlite_drop_constraint",
    "sqlite_fail",
    "sqlite_find_constraint",
    "sqlite_rename_column",
    "sqlite_rename_quotefix",
    "sqlite_rename_table",
    "sqlite_rename_test",
];
