// Declarations shared by the files that connect SQLite to the runtime. Only the engine for Durable Objects has them.
#include "../engine.h"
#include "sqlite3.h"

// The object's database, or NULL until it is first used.
extern sqlite3 *database;

// Calls `function(argument)` on SQLite's own stack. Use it for all that parses, runs or frees SQL, which recurses.
// The function must not call QuickJS.
int on_sqlite_stack(int (*function)(void *), void *argument);

// Throws the database's latest error, in workerd's words.
JSValue throw_sql_error(JSContext *js, int code);
// Whether an error has shown that the database's pages cannot be trusted.
extern bool is_damaged;
// Explains a status with which the host rejects a write.
const char *write_rejection(int status);

// The host's status for the latest page that it rejected, or 0.
extern int rejected_write;

// The file's pages, from 0. These functions bypass SQLite's cache.
#define PAGE_BYTES 1024
int zero_page(uint32_t number);
bool copy_page(uint32_t number, uint8_t *to);
// Call it after anything that may end a transaction.
void zero_freed_pages(void);

// Restricts a script's SQL. `is_trusted` lifts the restrictions for the runtime's own statements.
void restrict_sql(sqlite3 *connection);
extern bool is_trusted;
// Set when a statement is denied because it begins or ends a transaction.
extern bool denied_transaction;

extern const sqlite3_mem_methods ALLOCATOR;

void add_statement_functions(JSContext *js, JSValueConst object);
