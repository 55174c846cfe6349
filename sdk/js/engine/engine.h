// Declarations shared by the engine's files.
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "hooks.h"

#define EXPORT(name) __attribute__((export_name(name)))
#define FUNCTION(name) static JSValue name(JSContext *js, JSValueConst this, int count, JSValueConst *arguments)
#define PAGE 65536
// The memory starts with SQLite's stack, if the engine has SQLite, and then the first stack of JavaScript.
#define FIRST_STACK_TOP (SQLITE_STACK_BYTES + STACK_BYTES)
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

// The bytes of a JavaScript value: the contents of a Uint8Array, or any other value as a UTF-8 string.
typedef struct {
    const uint8_t *start;
    size_t length;
    // The string to free afterwards, or NULL.
    const char *text;
} Bytes;

// Returns false when it has thrown an exception.
bool bytes_of(JSContext *js, JSValueConst value, Bytes *bytes);
void bytes_free(JSContext *js, Bytes *bytes);
// Makes a Uint8Array that owns memory from `malloc`.
JSValue bytes_adopt(JSContext *js, uint8_t *start, size_t length);

// Whether the value is an ordinary object whose prototype is `Object.prototype`.
bool is_plain_object(JSContext *js, JSValueConst value);

// Reads the call's input.
JSValue read_input(JSContext *js);
void write_all(int descriptor, const uint8_t *start, size_t length);

// Each adds its functions to an object.
void add_async_context_functions(JSContext *js, JSValueConst object);
void add_host_functions(JSContext *js, JSValueConst object);
void add_http_functions(JSContext *js, JSValueConst object);
void add_json_functions(JSContext *js, JSValueConst object);
void add_system_functions(JSContext *js, JSValueConst object);
void add_operation_functions(JSContext *js, JSValueConst object);
void add_sql_result_functions(JSContext *js, JSValueConst object);
void add_sqlite_functions(JSContext *js, JSValueConst object);

void set_async_context(JSContext *js, JSValueConst context);
// Makes `Math.random` take a new seed.
void forget_random_seed(void);

// Takes ownership of the list of a script's files, which was allocated with `malloc`.
void read_files(uint8_t *list, size_t length);
// Whether the script needs the global `process`.
bool uses_process(void);
// Whether the script has event listeners in place of a default export.
bool is_service_worker(void);
// Installs the module loader for these files.
void use_files(JSContext *js);
// Compiles the entry file and its static imports. An error is thrown again when the file is imported.
void compile_script(JSContext *js);

// See memory.c.
void set_checkpoint(void);
bool write_undo_log(void);
bool has_undo_log(void);
void undo_top_level(void);

// Exits after an exception in the runtime itself, when no memory or stack is left for normal error reporting.
_Noreturn void fatal(JSValue error);

// Whether the script's top level is running for the snapshot. There is no invocation then.
extern bool at_top_level;
