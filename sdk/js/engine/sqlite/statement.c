// Prepared statements as JavaScript objects. See `sqlite` in ../../native.d.ts.
#include "database.h"

// The counters that ../../patches/sqlite/ adds to `sqlite3_stmt_status`.
#define ROWS_READ 9
#define ROWS_WRITTEN 10

static JSClassID statement_class;

typedef struct {
    Bytes sql;
    sqlite3_stmt *statement;
    const char *rest;
} Preparation;

static int prepare_statement(void *argument) {
    Preparation *p = argument;
    return sqlite3_prepare_v2(database, (const char *)p->sql.start, p->sql.length, &p->statement, &p->rest);
}

static int step_statement(void *statement) {
    int code = sqlite3_step(statement);
    zero_freed_pages();
    return code;
}


static int reset_statement(void *statement) {
    sqlite3_reset(statement);
    zero_freed_pages();
    return sqlite3_clear_bindings(statement);
}

static int finalize_statement(void *statement) { return sqlite3_finalize(statement); }

static sqlite3_stmt *statement_of(JSValueConst object) { return JS_GetOpaque(object, statement_class); }

static void finalize(JSRuntime *runtime, JSValueConst object) {
    on_sqlite_stack(finalize_statement, statement_of(object));
}

// Takes ownership of the statement.
static JSValue wrap(JSContext *js, sqlite3_stmt *statement, const char *rest, size_t rest_length) {
    JSValue object = JS_NewObjectProtoClass(js, JS_NULL, statement_class);
    if (JS_IsException(object)) {
        on_sqlite_stack(finalize_statement, statement);
        return object;
    }
    JS_SetOpaque(object, statement);
    JSValue text = JS_NewStringLen(js, rest, rest_length);
    JSValue parameters = JS_NewInt32(js, sqlite3_bind_parameter_count(statement));
    if (JS_IsException(text) || JS_DefinePropertyValueStr(js, object, "rest", text, 0) < 0 ||
        JS_DefinePropertyValueStr(js, object, "parameters", parameters, 0) < 0 ||
        JS_DefinePropertyValueStr(js, object, "writes", JS_NewBool(js, !sqlite3_stmt_readonly(statement)), 0) < 0) {
        JS_FreeValue(js, object);
        return JS_EXCEPTION;
    }
    return object;
}

FUNCTION(prepare) {
    Preparation p = {0};
    if (!bytes_of(js, arguments[0], &p.sql)) return JS_EXCEPTION;
    int code = on_sqlite_stack(prepare_statement, &p);
    JSValue result;
    if (code != SQLITE_OK) {
        result = throw_sql_error(js, code);
    } else if (!p.statement) {
        result = JS_ThrowPlainError(js, "SQL code did not contain a statement.");
    } else {
        p.rest += strspn(p.rest, " \t\n\r\v\f");
        result = wrap(js, p.statement, p.rest, (const char *)p.sql.start + p.sql.length - p.rest);
    }
    bytes_free(js, &p.sql);
    return result;
}

// Returns false when it has thrown an exception.
static bool bind_value(JSContext *js, sqlite3_stmt *statement, int index, JSValueConst value) {
    int code;
    if (JS_IsNull(value) || JS_IsUndefined(value)) {
        code = sqlite3_bind_null(statement, index);
    } else if (JS_IsNumber(value)) {
        // Always REAL, as in workerd. A column with INTEGER affinity converts it.
        double number;
        JS_ToFloat64(js, &number, value);
        code = sqlite3_bind_double(statement, index, number);
    } else {
        Bytes bytes;
        if (!bytes_of(js, value, &bytes)) return false;
        // SQLite binds a null pointer as NULL.
        const char *start = bytes.length ? (const char *)bytes.start : "";
        code = bytes.text ? sqlite3_bind_text(statement, index, start, bytes.length, SQLITE_TRANSIENT)
                          : sqlite3_bind_blob(statement, index, start, bytes.length, SQLITE_TRANSIENT);
        bytes_free(js, &bytes);
    }
    if (code != SQLITE_OK) throw_sql_error(js, code);
    return code == SQLITE_OK;
}

FUNCTION(bind) {
    sqlite3_stmt *statement = statement_of(arguments[0]);
    sqlite3_stmt_status(statement, ROWS_READ, true);
    sqlite3_stmt_status(statement, ROWS_WRITTEN, true);
    for (int i = 0, parameters = sqlite3_bind_parameter_count(statement); i < parameters; i++) {
        JSValue value = JS_GetPropertyUint32(js, arguments[1], i);
        bool is_bound = !JS_IsException(value) && bind_value(js, statement, i + 1, value);
        JS_FreeValue(js, value);
        if (!is_bound) return JS_EXCEPTION;
    }
    return JS_UNDEFINED;
}

FUNCTION(step) {
    int code = on_sqlite_stack(step_statement, statement_of(arguments[0]));
    if (code == SQLITE_ROW || code == SQLITE_DONE) return JS_NewBool(js, code == SQLITE_ROW);
    return throw_sql_error(js, code);
}

FUNCTION(reset) {
    on_sqlite_stack(reset_statement, statement_of(arguments[0]));
    return JS_UNDEFINED;
}

static JSValue column_value(JSContext *js, sqlite3_stmt *statement, int column) {
    int type = sqlite3_column_type(statement, column);
    if (type == SQLITE_NULL) return JS_NULL;
    if (type == SQLITE_INTEGER) return JS_NewInt64(js, sqlite3_column_int64(statement, column));
    if (type == SQLITE_FLOAT) return JS_NewNumber(js, sqlite3_column_double(statement, column));
    // This also reads text, without a copy that ends in a zero. Text may contain zeros.
    const void *start = sqlite3_column_blob(statement, column);
    int length = sqlite3_column_bytes(statement, column);
    if (!start && (length > 0 || sqlite3_errcode(database) == SQLITE_NOMEM)) return JS_ThrowOutOfMemory(js);
    if (type == SQLITE_TEXT) return JS_NewStringLen(js, start ?: "", length);
    return JS_NewArrayBufferCopy(js, start ?: "", length);
}

static JSValue column_name(JSContext *js, sqlite3_stmt *statement, int column) {
    const char *name = sqlite3_column_name(statement, column);
    return name ? JS_NewString(js, name) : JS_ThrowOutOfMemory(js);
}

static JSValue map_columns(JSContext *js, sqlite3_stmt *statement, JSValue (*read)(JSContext *, sqlite3_stmt *, int)) {
    JSValue array = JS_NewArray(js);
    for (int i = 0, columns = sqlite3_column_count(statement); i < columns && !JS_IsException(array); i++) {
        JSValue value = read(js, statement, i);
        if (JS_IsException(value) || JS_DefinePropertyValueUint32(js, array, i, value, JS_PROP_C_W_E) < 0) {
            JS_FreeValue(js, array);
            array = JS_EXCEPTION;
        }
    }
    return array;
}

FUNCTION(row) { return map_columns(js, statement_of(arguments[0]), column_value); }

FUNCTION(column_names) { return map_columns(js, statement_of(arguments[0]), column_name); }

FUNCTION(rows_read) { return JS_NewUint32(js, sqlite3_stmt_status(statement_of(arguments[0]), ROWS_READ, false)); }

FUNCTION(rows_written) {
    return JS_NewUint32(js, sqlite3_stmt_status(statement_of(arguments[0]), ROWS_WRITTEN, false));
}

void add_statement_functions(JSContext *js, JSValueConst object) {
    static const struct {
        const char *name;
        int arguments;
        JSCFunction *function;
    } functions[] = {
        {"prepare", 1, prepare},    {"bind", 2, bind}, {"step", 1, step},
        {"reset", 1, reset},        {"row", 1, row},   {"columnNames", 1, column_names},
        {"rowsRead", 1, rows_read}, {"rowsWritten", 1, rows_written},
    };
    JSRuntime *runtime = JS_GetRuntime(js);
    JS_NewClass(runtime, JS_NewClassID(runtime, &statement_class), &(JSClassDef){"Statement", finalize});
    for (size_t i = 0; i < COUNT(functions); i++) {
        JSValue function = JS_NewCFunction(js, functions[i].function, functions[i].name, functions[i].arguments);
        JS_SetPropertyStr(js, object, functions[i].name, function);
    }
}
