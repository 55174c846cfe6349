// Opens and closes the object's database, and runs the runtime's own SQL. See `sqlite` in ../../native.d.ts.
#include "database.h"

// Without `cache_spill`, pages are written only by a commit. If the host rejects one there, SQLite restores the others.
// After a rejected spill it would drop its journal while a cursor is open, and leave half a transaction in the file.
#define SETTINGS "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = MEMORY; PRAGMA synchronous = OFF;" \
                 "PRAGMA cache_spill = OFF"

sqlite3 *database;

typedef struct {
    const char *sql;
    // The first column of the last row.
    double result;
} Command;

static int keep_result(void *command, int count, char **values, char **names) {
    ((Command *)command)->result = values[0] ? strtoul(values[0], NULL, 10) : 0;
    return 0;
}

static int run_command(void *command) {
    is_trusted = true;
    int code = sqlite3_exec(database, ((Command *)command)->sql, keep_result, command, NULL);
    is_trusted = false;
    zero_freed_pages();
    return code;
}

static int open_database(void *unused) {
    int code = sqlite3_open_v2("object", &database, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, NULL);
    if (code == SQLITE_OK) code = run_command(&(Command){SETTINGS});
    if (code == SQLITE_OK) restrict_sql(database);
    return code;
}

// The connection is freed with its last statement. Until then the runtime must not run those.
static int close_database(void *unused) {
    sqlite3_close_v2(database);
    database = NULL;
    zero_freed_pages();
    return SQLITE_OK;
}

FUNCTION(open_once) {
    int code = database ? SQLITE_OK : on_sqlite_stack(open_database, NULL);
    if (code == SQLITE_OK) return JS_UNDEFINED;
    throw_sql_error(js, code);
    on_sqlite_stack(close_database, NULL);
    return JS_EXCEPTION;
}

FUNCTION(close_if_open) {
    on_sqlite_stack(close_database, NULL);
    return JS_UNDEFINED;
}

FUNCTION(run) {
    Command command = {JS_ToCString(js, arguments[0])};
    if (!command.sql) return JS_EXCEPTION;
    int code = on_sqlite_stack(run_command, &command);
    JS_FreeCString(js, command.sql);
    return code == SQLITE_OK ? JS_NewNumber(js, command.result) : throw_sql_error(js, code);
}

FUNCTION(in_transaction) { return JS_NewBool(js, database && !sqlite3_get_autocommit(database)); }

FUNCTION(damaged) { return JS_NewBool(js, is_damaged); }

FUNCTION(explain_rejection) { return JS_NewString(js, write_rejection(JS_VALUE_GET_INT(arguments[0]))); }

void add_sqlite_functions(JSContext *js, JSValueConst object) {
    // This runs before the snapshot, so all objects share the memory that it writes.
    sqlite3_config(SQLITE_CONFIG_MALLOC, &ALLOCATOR);
    if (sqlite3_initialize() != SQLITE_OK) fatal(JS_NULL);
    JS_SetPropertyStr(js, object, "open", JS_NewCFunction(js, open_once, "open", 0));
    JS_SetPropertyStr(js, object, "close", JS_NewCFunction(js, close_if_open, "close", 0));
    JS_SetPropertyStr(js, object, "run", JS_NewCFunction(js, run, "run", 1));
    JS_SetPropertyStr(js, object, "inTransaction", JS_NewCFunction(js, in_transaction, "inTransaction", 0));
    JS_SetPropertyStr(js, object, "isDamaged", JS_NewCFunction(js, damaged, "isDamaged", 0));
    JS_SetPropertyStr(js, object, "rejection", JS_NewCFunction(js, explain_rejection, "rejection", 1));
    add_statement_functions(js, object);
}
