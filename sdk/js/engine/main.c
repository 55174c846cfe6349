// The exports of the engine. `orama_compile` and `orama_load` run once per script, and the other exports start from the
// resulting memory snapshot. Their logic is written in JavaScript: see ../runtime/main.js.
#include <wasi/api.h>

#include "engine.h"

// The memory that an invocation can allocate before the engine has to grow it.
#define HEADROOM_PAGES 8
// Bytes allocated before the first garbage collection. It is delayed so that most new instances end without one.
#define FIRST_COLLECTION (2 * 1024 * 1024)

bool at_top_level = true;

static JSContext *js;
// The exports of `main.js`.
static JSValue load, call, begin_next, open_socket, frame, close_socket, rejected;
// The exports of `environment.js`.
static JSValue needs_top_level, report_reads;

void __wasm_call_ctors(void);
// With `reuse: true`, ends the invocation and waits for another. Otherwise returns false.
__attribute__((import_module("orama"), import_name("next_invocation"))) bool next_invocation(int32_t exit_code);

_Noreturn void fatal(JSValue error) {
    const char *text = JS_IsNull(error) ? NULL : JS_ToCString(js, error);
    text = text ? text : "out of memory";
    write_all(2, (const uint8_t *)text, strlen(text));
    __wasi_proc_exit(1);
}

static JSValue checked(JSValue value) {
    if (JS_IsException(value)) fatal(JS_GetException(js));
    return value;
}

// Calls a function of the runtime that returns a number.
static int32_t enter(JSValueConst function, JSValue argument) {
    checked(argument);
    JSValue result = checked(JS_Call(js, function, JS_UNDEFINED, 1, &argument));
    JS_FreeValue(js, argument);
    return JS_VALUE_GET_TAG(result) == JS_TAG_INT ? JS_VALUE_GET_INT(result) : 0;
}

static void track_rejection(JSContext *js, JSValueConst promise, JSValueConst reason, bool is_handled, void *opaque) {
    JSValueConst arguments[] = {promise, reason, JS_NewBool(js, is_handled)};
    // Lift the call limit, because the rejection may itself be a stack overflow.
    uintptr_t limit = stack_call_limit;
    stack_call_limit = 0;
    JS_FreeValue(js, checked(JS_Call(js, rejected, JS_UNDEFINED, COUNT(arguments), arguments)));
    stack_call_limit = limit;
}

static int export_natives(JSContext *js, JSModuleDef *module) {
    JSValue host = JS_NewObject(js), system = JS_NewObject(js);
    add_host_functions(js, host);
    add_system_functions(js, system);
    add_async_context_functions(js, system);
    add_operation_functions(js, system);
    add_sql_result_functions(js, system);
    add_http_functions(js, system);
    add_json_functions(js, system);
#ifdef DURABLE_OBJECTS
    JSValue sqlite = JS_NewObject(js);
    add_sqlite_functions(js, sqlite);
    if (JS_SetModuleExport(js, module, "sqlite", sqlite)) return -1;
#endif
    return JS_SetModuleExport(js, module, "host", host) | JS_SetModuleExport(js, module, "system", system);
}

static JSValue import_runtime(const char *file) {
    JSValue promise = checked(JS_LoadModule(js, "orama:", file, JS_UNDEFINED));
    for (JSContext *job; JS_ExecutePendingJob(JS_GetRuntime(js), &job) > 0;) {}
    JSValue exports = JS_PromiseResult(js, promise);
    if (JS_PromiseState(js, promise) != JS_PROMISE_FULFILLED) fatal(exports);
    return exports;
}

// Also freezes the objects that remain, so that later collections skip them.
static void collect_garbage(void) {
    JSRuntime *runtime = JS_GetRuntime(js);
    JS_RunGC(runtime);
    JSMemoryUsage usage;
    JS_ComputeMemoryUsage(runtime, &usage);
    JS_SetGCThreshold(runtime, usage.malloc_size + FIRST_COLLECTION);
}

// Loads the runtime, and compiles the script without running it.
EXPORT("orama_compile") void orama_compile(uint8_t *files, size_t length) {
    __wasm_call_ctors();
    read_files(files, length);
    JSRuntime *runtime = JS_NewRuntime();
    js = JS_NewContext(runtime);
    use_files(js);
    JSModuleDef *natives = JS_NewCModule(js, "orama:native", export_natives);
    JS_AddModuleExport(js, natives, "host");
    JS_AddModuleExport(js, natives, "system");
#ifdef DURABLE_OBJECTS
    JS_AddModuleExport(js, natives, "sqlite");
#endif
    JSValue exports = import_runtime("./main.js");
    load = JS_GetPropertyStr(js, exports, "load");
    call = JS_GetPropertyStr(js, exports, "call");
    begin_next = JS_GetPropertyStr(js, exports, "beginNext");
    open_socket = JS_GetPropertyStr(js, exports, "open");
    frame = JS_GetPropertyStr(js, exports, "frame");
    close_socket = JS_GetPropertyStr(js, exports, "close");
    rejected = JS_GetPropertyStr(js, exports, "rejected");
    JS_SetHostPromiseRejectionTracker(runtime, track_rejection, NULL);

    exports = import_runtime("./environment.js");
    needs_top_level = JS_GetPropertyStr(js, exports, "needsTopLevel");
    report_reads = JS_GetPropertyStr(js, exports, "reportReads");
    // Install `process` only if it is needed, because scripts use its presence to detect Node.js.
    if (uses_process()) enter(JS_GetPropertyStr(js, exports, "installProcess"), JS_UNDEFINED);
    if (is_service_worker()) import_runtime("./service-worker.js");
    compile_script(js);
    collect_garbage();
    set_checkpoint();
}

// Runs the top level of the script. Returns flags that describe its handlers.
EXPORT("orama_load") int32_t orama_load(const uint8_t *files, size_t length) {
    int32_t handles = enter(load, JS_UNDEFINED);
    bool read_environment = enter(report_reads, JS_UNDEFINED);
    collect_garbage();
    forget_random_seed();
    if (read_environment && !write_undo_log()) fatal(JS_NULL);
    __builtin_wasm_memory_grow(0, HEADROOM_PAGES);
    // The stack is at the start of the memory. Clear it, so that its leftovers are not stored in the snapshot.
    uint8_t *volatile bottom = (uint8_t *)1;
    memset(bottom, 0, FIRST_STACK_TOP - 1024);
    at_top_level = false;
    return handles;
}

EXPORT("orama_alloc") void *orama_alloc(size_t length) { return malloc(length); }

// Runs the top level again if the snapshot was taken without a variable or a secret that this instance has.
static void begin_instance(void) {
    if (!has_undo_log() || !enter(needs_top_level, JS_UNDEFINED)) return;
    undo_top_level();
    at_top_level = false;
    enter(load, JS_UNDEFINED);
}

EXPORT("_start") void start(void) {
    begin_instance();
    int32_t exit_code;
    for (;;) {
        exit_code = enter(call, read_input(js));
        // Do not reuse an instance with a pending job, which would run during the next caller's invocation.
        if (JS_IsJobPending(JS_GetRuntime(js)) || !next_invocation(exit_code)) break;
        set_async_context(js, JS_UNDEFINED);
        forget_random_seed();
        enter(begin_next, JS_UNDEFINED);
    }
    if (exit_code != 0) __wasi_proc_exit(exit_code);
}

// The platform calls this before `ws_open`, in place of `_start`.
EXPORT("_initialize") void initialize(void) { begin_instance(); }

EXPORT("ws_open") int32_t ws_open(uint8_t *hello, size_t length) {
    return enter(open_socket, bytes_adopt(js, hello, length));
}

EXPORT("ws_frame") int32_t ws_frame(uint8_t *data, size_t length) {
    return enter(frame, bytes_adopt(js, data, length));
}

EXPORT("ws_close") void ws_close(uint8_t *reason, size_t length) {
    enter(close_socket, bytes_adopt(js, reason, length));
}
