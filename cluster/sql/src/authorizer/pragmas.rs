//! The PRAGMAs that reads and writes may run.

use rusqlite::hooks::AuthAction;

use super::{CHANGES, Mode, is_reserved};
use crate::dump::pragma_of;

/// SQLite runs this PRAGMA itself when a column is added with a CHECK, or to a STRICT table.
pub(crate) const CHECKS_ROWS: &str = "quick_check";
/// PRAGMAs that show the schema, which is the same on every replica.
const SCHEMA_PRAGMAS: [&str; 5] = [
    "foreign_key_check",
    "foreign_key_list",
    "index_info",
    "index_list",
    "index_xinfo",
];
/// PRAGMAs that list the columns of tables and views. They are allowed only in reads, for two reasons. If more than
/// five columns share a name, SQLite names the rest at random. And a connection resolves a view's columns on first use,
/// which costs that statement steps and memory.
const COLUMN_PRAGMAS: [&str; 3] = ["table_info", "table_list", "table_xinfo"];
/// PRAGMAs for header fields that belong to the tenant.
const NUMBER_PRAGMAS: [&str; 2] = ["application_id", "user_version"];
/// PRAGMAs that describe the file or the library. They are allowed only in reads, and only without a value.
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

/// The reason why a transaction would reject a PRAGMA, so that clients can check before sending it. `None` if it is
/// allowed, or if the statement is not a PRAGMA.
pub fn pragma_rejection(sql: &str) -> Option<String> {
    let unquoted = |text| str::trim_matches(text, ['"', '\'', '`', '[', ']']);
    let (name, value) = pragma_of(sql)?;
    check_pragma(unquoted(name), value.map(unquoted), Mode::Write).err()
}

pub(super) fn check_pragma(name: &str, value: Option<&str>, mode: Mode) -> Result<bool, String> {
    let is_one_of = |names: &[&str]| names.iter().any(|known| known.eq_ignore_ascii_case(name));
    if is_one_of(&COLUMN_PRAGMAS) && mode == Mode::Write {
        return Err(format!(
            "PRAGMA {name} is not allowed in a write: its answer can differ between nodes, ask it with a query"
        ));
    }
    if is_one_of(&SCHEMA_PRAGMAS)
        || is_one_of(&COLUMN_PRAGMAS)
        || (is_one_of(&NUMBER_PRAGMAS) && (value.is_none() || mode == Mode::Write))
        || (is_one_of(&READ_PRAGMAS) && value.is_none() && mode == Mode::Read)
    {
        return Ok(false);
    }
    // These PRAGMAs are valid in a write, so a read gets the error that suggests one.
    let sets_foreign_keys = is_one_of(&["foreign_keys", "defer_foreign_keys"]) && value.is_some();
    if mode == Mode::Read && (is_one_of(&NUMBER_PRAGMAS) || sets_foreign_keys) {
        return Err(CHANGES.into());
    }
    if mode == Mode::Write && is_one_of(&["defer_foreign_keys"]) && value.is_some_and(is_on) {
        // Report a schema change, because deferring changes how statements compile. `Connection::settle_foreign_keys`
        // resets it after the entry. OFF is not allowed, because it would discard pending violations.
        return Ok(true);
    }
    if mode == Mode::Write && is_one_of(&["foreign_keys"]) && value.is_some() {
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

/// Whether a read asks for the structure of one of our own tables or indexes. Such a PRAGMA returns no rows instead
/// of failing, because drivers run it for every name in `sqlite_schema`.
pub(crate) fn is_skipped(action: &AuthAction<'_>, mode: Mode) -> bool {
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

/// The table whose columns a PRAGMA lists.
pub(crate) fn described_table<'a>(action: &AuthAction<'a>) -> Option<&'a str> {
    match *action {
        AuthAction::Pragma {
            pragma_name,
            pragma_value,
        } if pragma_name.eq_ignore_ascii_case("table_info")
            || pragma_name.eq_ignore_ascii_case("table_xinfo") =>
        {
            pragma_value
        }
        _ => None,
    }
}
