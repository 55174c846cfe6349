// Wraps each entry of host_functions.h in a JavaScript function. DATA is a string or a Uint8Array, and a BYTES
// result is a Uint8Array or null. An I64 is a BigInt where a number would not be exact.
#include "engine.h"

#define ARGUMENTS_MAX 4
#define SAFE_INTEGER_MAX ((INT64_C(1) << 53) - 1)

typedef enum { NONE, I32, I64, BYTES, DATA } Kind;

typedef struct {
    Bytes bytes;
    int64_t number;
} Argument;

// How each kind is declared, passed and returned.
#define TYPE_DATA const uint8_t *, size_t
#define TYPE_I32 int32_t
#define TYPE_I64 int64_t
#define TYPE_BYTES int64_t
#define TYPE_NONE void
#define PASS_DATA(n) given[n].bytes.start, given[n].bytes.length
#define PASS_I32(n) given[n].number
#define PASS_I64(n) given[n].number
#define RETURN_NONE(call) call; return 0
#define RETURN_I32(call) return call
#define RETURN_I64(call) return call
#define RETURN_BYTES(call) return call

#define HOST0(result, name) HOST(result, name, (void), (), NONE)
#define HOST1(result, name, a) HOST(result, name, (TYPE_##a), (PASS_##a(0)), a)
#define HOST2(result, name, a, b) HOST(result, name, (TYPE_##a, TYPE_##b), (PASS_##a(0), PASS_##b(1)), a, b)
#define HOST3(result, name, a, b, c) \
    HOST(result, name, (TYPE_##a, TYPE_##b, TYPE_##c), (PASS_##a(0), PASS_##b(1), PASS_##c(2)), a, b, c)
#define HOST4(result, name, a, b, c, d)                          \
    HOST(result, name, (TYPE_##a, TYPE_##b, TYPE_##c, TYPE_##d), \
         (PASS_##a(0), PASS_##b(1), PASS_##c(2), PASS_##d(3)), a, b, c, d)

// First pass: declare each import, with a wrapper of a common signature.
#define HOST(result, name, types, values, ...)                                            \
    __attribute__((import_module("orama"), import_name(#name))) TYPE_##result name types; \
    static int64_t call_##name(const Argument *given) { RETURN_##result(name values); }
#include "host_functions.h"
#undef HOST

// Second pass: build the table of wrappers.
#define HOST(result, name, types, values, ...) {#name, call_##name, result, {__VA_ARGS__}},
static const struct {
    const char *name;
    int64_t (*call)(const Argument *);
    Kind result, kinds[ARGUMENTS_MAX];
} functions[] = {
#include "host_functions.h"
};

static volatile bool is_import_missing;

// A node links an import that it does not know to a stub, which calls this and returns 0.
EXPORT("orama_import_unknown") void orama_import_unknown(void) { is_import_missing = true; }

static JSValue throw_unsupported(JSContext *js, const char *name) {
    JSValue error = JS_NewPlainError(js, "%s needs a newer node", name);
    if (JS_IsException(error)) return error;
    JS_SetPropertyStr(js, error, "code", JS_NewString(js, "UNSUPPORTED"));
    return JS_Throw(js, error);
}

static JSValue to_js_value(JSContext *js, Kind kind, int64_t result) {
    if (kind == I64 && (result > SAFE_INTEGER_MAX || result < -SAFE_INTEGER_MAX)) return JS_NewBigInt64(js, result);
    if (kind != BYTES) return JS_NewInt64(js, result);
    return result == 0 ? JS_NULL : bytes_adopt(js, (uint8_t *)(uint32_t)(result >> 32), (uint32_t)result);
}

static JSValue call_host(JSContext *js, JSValueConst this, int count, JSValueConst *values, int index) {
    // `web_call` and `web_result` only compute, so their results are the same on every node.
    if (at_top_level && strncmp(functions[index].name, "web_", 4) != 0)
        return JS_ThrowPlainError(js, "the platform cannot be asked at the top level, which runs once for all calls: "
                                      "do this in a handler (%s)", functions[index].name);
    const Kind *kinds = functions[index].kinds;
    Argument given[ARGUMENTS_MAX] = {0};
    bool is_read = true;
    for (int i = 0; is_read && i < ARGUMENTS_MAX && kinds[i] != NONE; i++)
        is_read = kinds[i] == DATA ? bytes_of(js, values[i], &given[i].bytes)
                                   : JS_ToInt64Ext(js, &given[i].number, values[i]) == 0;
    JSValue result = is_read ? to_js_value(js, functions[index].result, functions[index].call(given)) : JS_EXCEPTION;
    for (int i = 0; i < ARGUMENTS_MAX; i++) bytes_free(js, &given[i].bytes);
    if (!is_import_missing) return result;
    is_import_missing = false;
    JS_FreeValue(js, result);
    return throw_unsupported(js, functions[index].name);
}

void add_host_functions(JSContext *js, JSValueConst object) {
    for (size_t i = 0; i < COUNT(functions); i++) {
        const char *name = functions[i].name;
        JS_SetPropertyStr(js, object, name, JS_NewCFunctionMagic(js, call_host, name, ARGUMENTS_MAX, JS_CFUNC_generic_magic, i));
    }
}
