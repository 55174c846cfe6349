// Turns SQLite's errors into exceptions. Libraries match their texts, so these are the same as in workerd.
#include "database.h"

#define NAMED(code) {code, #code}

#define LARGE_TABLE_ADVICE                                                                                             \
    "To change a large table, move its rows to a new table in batches, await storage.sync() after each, and drop the " \
    "old table"

bool is_damaged;

static const struct {
    int code;
    const char *name;
} NAMES[] = {
    NAMED(SQLITE_ERROR),
    NAMED(SQLITE_INTERNAL),
    NAMED(SQLITE_ABORT),
    NAMED(SQLITE_ABORT_ROLLBACK),
    NAMED(SQLITE_BUSY),
    NAMED(SQLITE_LOCKED),
    NAMED(SQLITE_LOCKED_VTAB),
    NAMED(SQLITE_NOMEM),
    NAMED(SQLITE_READONLY),
    NAMED(SQLITE_IOERR),
    NAMED(SQLITE_CORRUPT),
    NAMED(SQLITE_CORRUPT_INDEX),
    NAMED(SQLITE_CORRUPT_SEQUENCE),
    NAMED(SQLITE_CORRUPT_VTAB),
    NAMED(SQLITE_FULL),
    NAMED(SQLITE_CANTOPEN),
    NAMED(SQLITE_SCHEMA),
    NAMED(SQLITE_TOOBIG),
    NAMED(SQLITE_CONSTRAINT),
    NAMED(SQLITE_CONSTRAINT_CHECK),
    NAMED(SQLITE_CONSTRAINT_DATATYPE),
    NAMED(SQLITE_CONSTRAINT_FOREIGNKEY),
    NAMED(SQLITE_CONSTRAINT_NOTNULL),
    NAMED(SQLITE_CONSTRAINT_PRIMARYKEY),
    NAMED(SQLITE_CONSTRAINT_ROWID),
    NAMED(SQLITE_CONSTRAINT_TRIGGER),
    NAMED(SQLITE_CONSTRAINT_UNIQUE),
    NAMED(SQLITE_CONSTRAINT_VTAB),
    NAMED(SQLITE_ERROR_MISSING_COLLSEQ),
    NAMED(SQLITE_MISMATCH),
    NAMED(SQLITE_MISUSE),
    NAMED(SQLITE_AUTH),
    NAMED(SQLITE_RANGE),
    NAMED(SQLITE_NOTADB),
};

static const char *name_of(int code) {
    for (size_t i = 0; i < COUNT(NAMES); i++)
        if (NAMES[i].code == code) return NAMES[i].name;
    return NULL;
}

const char *write_rejection(int status) {
    switch (status) {
    case 1:
        return "the Durable Objects of this namespace have used up their share of its database";
    case 2:
        return "a Durable Object can write at most 32 MiB in one turn or transaction. " LARGE_TABLE_ADVICE;
    default:
        return "a key can have at most 2 KiB, and a value 8 MiB";
    }
}

static char *message_of(int code, int extended) {
    sqlite3_str *text = sqlite3_str_new(NULL);
    if (code == SQLITE_AUTH && denied_transaction) {
        sqlite3_str_appendall(text, "To execute a transaction, please use the state.storage.transaction() or "
                                    "state.storage.transactionSync() APIs instead of the SQL BEGIN TRANSACTION or "
                                    "SAVEPOINT statements. The JavaScript API is safer because it will automatically "
                                    "roll back on exceptions, and because it interacts correctly with Durable "
                                    "Objects' automatic atomic write coalescing.");
        return sqlite3_str_finish(text);
    }
    sqlite3_str_appendall(text, sqlite3_errmsg(database));
    int offset = sqlite3_error_offset(database);
    if (offset >= 0) sqlite3_str_appendf(text, " at offset %d", offset);
    sqlite3_str_appendf(text, ": %s", name_of(code) ?: "SQLITE_ERROR");
    if (extended != code && name_of(extended)) sqlite3_str_appendf(text, " (extended: %s)", name_of(extended));
    if (code == SQLITE_FULL && rejected_write) sqlite3_str_appendf(text, " (%s)", write_rejection(rejected_write));
    if (code == SQLITE_NOMEM) sqlite3_str_appendall(text, " (" LARGE_TABLE_ADVICE ")");
    return sqlite3_str_finish(text);
}

// Whether the pages can no longer be trusted. A search index that differs from its table is only the script's mistake.
static bool is_damage(int code, int extended) {
    return code == SQLITE_IOERR || code == SQLITE_NOTADB || (code == SQLITE_CORRUPT && extended != SQLITE_CORRUPT_VTAB);
}

JSValue throw_sql_error(JSContext *js, int code) {
    int extended = sqlite3_extended_errcode(database);
    is_damaged |= is_damage(code, extended);
    char *message = message_of(code, extended);
    rejected_write = 0;
    denied_transaction = false;
    if (!message) return JS_ThrowOutOfMemory(js);
    JS_ThrowPlainError(js, "%s", message);
    // QuickJS has cut a long message short.
    JSValue error = JS_GetException(js), text = JS_NewString(js, message);
    sqlite3_free(message);
    if (!JS_IsException(text))
        JS_DefinePropertyValueStr(js, error, "message", text, JS_PROP_WRITABLE | JS_PROP_CONFIGURABLE);
    return JS_Throw(js, error);
}
