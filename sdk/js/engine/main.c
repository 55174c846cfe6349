// The engine's exports. `orama_load` runs once for a script; each of the others begins with the memory that it left.
// What they do is written in JavaScript: see ../runtime/main.js.
#include <wasi/api.h>

#include "engine.h"

#define EXPORT(name) __attribute__((export_name(name)))

// The part of the stack that QuickJS leaves to the C functions below its last check.
#define STACK_RESERVE (32 * 1024)
#define PAGE 65536
// The memory that a call can take before the engine has to ask for more.
#define HEADROOM_PAGES 8
// A call collects cycles only when it has allocated this much, since that touches every page of the state.
#define FIRST_COLLECTION (4 * 1024 * 1024)

bool at_top_level = true;

static JSContext *js;
// What `main.js` exports.
static JSValue load, call, open_socket, frame, close_socket, rejected;

void __wasm_call_ctors(void);

// Takes the place of the C library's, which takes the end of the memory for the end of the heap. With this one the
// memory can have room that `malloc` has not written to, and that is not stored with the state.
void *sbrk(intptr_t increment) {
    static uint64_t heap_end;
    uint64_t memory_end = (uint64_t)__builtin_wasm_memory_size(0) * PAGE;
    if (heap_end == 0) heap_end = memory_end;
    if (increment < 0) return (void *)-1;
    if (heap_end + increment > memory_end) {
        size_t pages = (heap_end + increment - memory_end + PAGE - 1) / PAGE;
        if (__builtin_wasm_memory_grow(0, pages) == (size_t)-1) return (void *)-1;
    }
    heap_end += increment;
    return (void *)(uintptr_t)(heap_end - increment);
}

// Ends the instance after an exception of the runtime itself, which has no memory or stack left to report it.
static _Noreturn void give_up(JSValue error) {
    const char *text = JS_IsNull(error) ? NULL : JS_ToCString(js, error);
    text = text ? text : "out of memory";
    write_all(2, (const uint8_t *)text, strlen(text));
    __wasi_proc_exit(1);
}

static JSValue checked(JSValue value) {
    if (JS_IsException(value)) give_up(JS_GetException(js));
    return value;
}

// Calls a function of the runtime that answers a number.
static int32_t enter(JSValueConst function, JSValue argument) {
    checked(argument);
    JSValue answer = checked(JS_Call(js, function, JS_UNDEFINED, 1, &argument));
    JS_FreeValue(js, argument);
    return JS_VALUE_GET_TAG(answer) == JS_TAG_INT ? JS_VALUE_GET_INT(answer) : 0;
}

static void track_rejection(JSContext *js, JSValueConst promise, JSValueConst reason, bool is_handled, void *opaque) {
    JSValueConst arguments[] = {promise, reason, JS_NewBool(js, is_handled)};
    JS_FreeValue(js, checked(JS_Call(js, rejected, JS_UNDEFINED, COUNT(arguments), arguments)));
}

static int export_natives(JSContext *js, JSModuleDef *module) {
    JSValue host = JS_NewObject(js), system = JS_NewObject(js);
    add_host_functions(js, host);
    add_system_functions(js, system);
    return JS_SetModuleExport(js, module, "host", host) | JS_SetModuleExport(js, module, "system", system);
}

static JSValue import_runtime(void) {
    JSModuleDef *natives = JS_NewCModule(js, "orama:native", export_natives);
    JS_AddModuleExport(js, natives, "host");
    JS_AddModuleExport(js, natives, "system");
    JSValue promise = checked(JS_LoadModule(js, "orama:", "./main.js", JS_UNDEFINED));
    for (JSContext *job; JS_ExecutePendingJob(JS_GetRuntime(js), &job) > 0;) {}
    JSValue exports = JS_PromiseResult(js, promise);
    if (JS_PromiseState(js, promise) != JS_PROMISE_FULFILLED) give_up(exports);
    return exports;
}

// Runs the top level of a script. Returns the bits that say what it handles.
EXPORT("orama_load") int32_t orama_load(const uint8_t *files, size_t length) {
    __wasm_call_ctors();
    JSRuntime *runtime = JS_NewRuntime();
    JS_SetMaxStackSize(runtime, STACK_BYTES - STACK_RESERVE);
    js = JS_NewContext(runtime);
    use_files(js, files, length);
    JSValue exports = import_runtime();
    load = JS_GetPropertyStr(js, exports, "load");
    call = JS_GetPropertyStr(js, exports, "call");
    open_socket = JS_GetPropertyStr(js, exports, "open");
    frame = JS_GetPropertyStr(js, exports, "frame");
    close_socket = JS_GetPropertyStr(js, exports, "close");
    rejected = JS_GetPropertyStr(js, exports, "rejected");
    JS_SetHostPromiseRejectionTracker(runtime, track_rejection, NULL);
    int32_t handles = enter(load, JS_UNDEFINED);

    JS_RunGC(runtime);
    JSMemoryUsage usage;
    JS_ComputeMemoryUsage(runtime, &usage);
    JS_SetGCThreshold(runtime, usage.malloc_size + FIRST_COLLECTION);
    __builtin_wasm_memory_grow(0, HEADROOM_PAGES);
    // The stack begins the memory. What is left on it would be stored with the state.
    uint8_t *volatile bottom = (uint8_t *)1;
    memset(bottom, 0, STACK_BYTES - 1024);
    at_top_level = false;
    return handles;
}

EXPORT("orama_alloc") void *orama_alloc(size_t length) { return malloc(length); }

EXPORT("_start") void start(void) { enter(call, read_input(js)); }

// The platform calls this before `ws_open`, in place of `_start`.
EXPORT("_initialize") void initialize(void) {}

EXPORT("ws_open") int32_t ws_open(uint8_t *hello, size_t length) {
    return enter(open_socket, bytes_adopt(js, hello, length));
}

EXPORT("ws_frame") int32_t ws_frame(uint8_t *data, size_t length) {
    return enter(frame, bytes_adopt(js, data, length));
}

EXPORT("ws_close") void ws_close(uint8_t *reason, size_t length) {
    enter(close_socket, bytes_adopt(js, reason, length));
}
