// What a script's SQL may do: workerd's limits and rules, so that a project behaves the same on both.
//
// The sandbox does not depend on them. They keep a script from breaking its own object, for example by turning off the
// journal or by leaving a transaction open.
#include "database.h"

bool is_trusted, denied_transaction;

static const struct {
    int limit, value;
} LIMITS[] = {
    {SQLITE_LIMIT_LENGTH, 4 * 1024 * 1024}, {SQLITE_LIMIT_SQL_LENGTH, 100000},
    {SQLITE_LIMIT_COLUMN, 100},             {SQLITE_LIMIT_EXPR_DEPTH, 100},
    {SQLITE_LIMIT_COMPOUND_SELECT, 5},      {SQLITE_LIMIT_VDBE_OP, 25000},
    {SQLITE_LIMIT_FUNCTION_ARG, 127},       {SQLITE_LIMIT_ATTACHED, 0},
    {SQLITE_LIMIT_LIKE_PATTERN_LENGTH, 50}, {SQLITE_LIMIT_VARIABLE_NUMBER, 100},
    {SQLITE_LIMIT_TRIGGER_DEPTH, 10},
};

static const char *const READ_ONLY_PRAGMAS[] = {"data_version", "page_size", NULL};
static const char *const PRAGMAS[] = {
    "case_sensitive_like", "defer_foreign_keys", "foreign_key_check", "foreign_key_list",
    "foreign_keys",        "ignore_check_constraints", "index_info",  "index_list",
    "index_xinfo",         "integrity_check",    "legacy_alter_table", "optimize",
    "quick_check",         "recursive_triggers", "reverse_unordered_selects", "table_info",
    "table_list",          "table_xinfo",        NULL,
};
static const char *const MODULES[] = {"fts5", "fts5vocab", "rtree", "rtree_i32", NULL};
static const char *const DENIED_FUNCTIONS[] = {
    "sqlite_compileoption_get", "sqlite_compileoption_used", "sqlite_source_id", "sqlite_version", NULL,
};

static bool is_in(const char *const *names, const char *name) {
    while (*names && sqlite3_stricmp(*names, name) != 0) names++;
    return *names;
}

// workerd keeps its own tables under this prefix.
static bool is_reserved(const char *name) { return name && sqlite3_strnicmp(name, "_cf_", 4) == 0; }

static bool is_allowed(int action, const char *first, const char *second, const char *schema) {
    // `ALTER TABLE` reads and updates the temporary schema, which is always empty.
    if (schema && strcmp(schema, "temp") == 0 && action != SQLITE_READ && action != SQLITE_UPDATE) return false;
    switch (action) {
    case SQLITE_SELECT:
    case SQLITE_RECURSIVE:
    case SQLITE_ANALYZE:
        return true;
    case SQLITE_READ:
    case SQLITE_INSERT:
    case SQLITE_UPDATE:
    case SQLITE_DELETE:
    case SQLITE_REINDEX:
    case SQLITE_CREATE_TABLE:
    case SQLITE_DROP_TABLE:
    case SQLITE_CREATE_VIEW:
    case SQLITE_DROP_VIEW:
        return !is_reserved(first);
    case SQLITE_ALTER_TABLE:
    case SQLITE_CREATE_INDEX:
    case SQLITE_DROP_INDEX:
    case SQLITE_CREATE_TRIGGER:
    case SQLITE_DROP_TRIGGER:
        return !is_reserved(first) && !is_reserved(second);
    case SQLITE_CREATE_VTABLE:
    case SQLITE_DROP_VTABLE:
        return !is_reserved(first) && is_in(MODULES, second);
    case SQLITE_FUNCTION:
        return !is_in(DENIED_FUNCTIONS, second);
    case SQLITE_PRAGMA:
        return is_in(PRAGMAS, first) ? !is_reserved(second) : is_in(READ_ONLY_PRAGMAS, first) && !second;
    case SQLITE_TRANSACTION:
    case SQLITE_SAVEPOINT:
        denied_transaction = true;
        return false;
    default:
        return false;
    }
}

static int authorize(void *opaque, int action, const char *first, const char *second, const char *schema,
                     const char *trigger) {
    return is_trusted || is_allowed(action, first, second, schema) ? SQLITE_OK : SQLITE_DENY;
}

void restrict_sql(sqlite3 *connection) {
    sqlite3_db_config(connection, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    for (size_t i = 0; i < COUNT(LIMITS); i++) sqlite3_limit(connection, LIMITS[i].limit, LIMITS[i].value);
    sqlite3_set_authorizer(connection, authorize, NULL);
}
