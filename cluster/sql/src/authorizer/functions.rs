//! The SQL functions that reads, writes and ALTER TABLE may call.

use super::{FirstWord, Mode};

fn not_in_writes(name: &str) -> String {
    format!("the function {name}() is not allowed in a write: its answer can differ between nodes")
}

/// Checks the functions that an ALTER calls. SQLite does not authorize functions in the CHECK or expression of an added
/// column, because it parses them with the schema.
pub(crate) fn check_alter_functions(called: &[String]) -> Result<(), String> {
    let is_read_only = |name: &&String| READ_FUNCTIONS.binary_search(&name.as_str()).is_ok();
    match called.iter().find(is_read_only) {
        Some(name) => Err(not_in_writes(name)),
        None => Ok(()),
    }
}

pub(super) fn check_function(name: &str, mode: Mode, word: FirstWord) -> Result<bool, String> {
    let is_one_of = |names: &[&str]| {
        names
            .binary_search(&name.to_ascii_lowercase().as_str())
            .is_ok()
    };
    if is_one_of(&FUNCTIONS)
        || (mode == Mode::Read && is_one_of(&READ_FUNCTIONS))
        || (word == FirstWord::Alter && is_one_of(&ALTER_FUNCTIONS))
    {
        return Ok(false);
    }
    if is_one_of(&READ_FUNCTIONS) {
        return Err(not_in_writes(name));
    }
    if name.eq_ignore_ascii_case("sqlite_add_constraint") {
        return Err(
            "a CHECK or NOT NULL cannot be added to a table that exists: make it anew".into(),
        );
    }
    Err(format!("the function {name}() is not allowed"))
}

/// Functions whose result depends only on arguments, rows and the entry. Sorted. It is an allowlist, so that the
/// functions of a newer SQLite are reviewed first.
#[rustfmt::skip]
pub(super) const FUNCTIONS: [&str; 113] = [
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

/// Functions whose result depends on the build or the connection, and math functions whose last digits depend on the
/// system library. Sorted.
#[rustfmt::skip]
pub(super) const READ_FUNCTIONS: [&str; 25] = [
    "acos", "acosh", "asin", "asinh", "atan", "atan2", "atanh", "cos", "cosh", "exp", "ln", "log", "log10",
    "log2", "pow", "power", "sin", "sinh", "sqlite_compileoption_get", "sqlite_compileoption_used",
    "sqlite_source_id", "sqlite_version", "tan", "tanh", "total_changes",
];

/// Functions that only SQLite's own ALTER TABLE statements can call. Sorted. `sqlite_add_constraint` is omitted,
/// because it would check existing rows with SQLite's built-in functions instead of our replacements.
pub(super) const ALTER_FUNCTIONS: [&str; 8] = [
    "sqlite_drop_column",
    "sqlite_drop_constraint",
    "sqlite_fail",
    "sqlite_find_constraint",
    "sqlite_rename_column",
    "sqlite_rename_quotefix",
    "sqlite_rename_table",
    "sqlite_rename_test",
];
