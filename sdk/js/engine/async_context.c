// The current context of `AsyncLocalStorage`, which jobs inherit from the code that schedules them.
//
// The context is an opaque value of ../runtime/node/async_hooks.js. While it is undefined, nothing is wrapped.
#include "engine.h"

static JSValue current = JS_UNDEFINED;

void set_async_context(JSContext *js, JSValueConst context) {
    // Skip the redundant write, so that scripts without a context do not dirty this memory page.
    if (JS_IsUndefined(current) && JS_IsUndefined(context)) return;
    JSValue previous = current;
    current = JS_DupValue(js, context);
    JS_FreeValue(js, previous);
}

// The context stays set until the job ends, because the job then resolves a promise with the result.
static JSValue enter(JSContext *js, JSValueConst this, int count, JSValueConst *arguments, int magic,
                     JSValueConst *data) {
    set_async_context(js, data[1]);
    return JS_Call(js, data[0], this, count, arguments);
}

JSValue with_async_context(JSContext *js, JSValue callback) {
    if (JS_IsUndefined(current) || JS_IsUndefined(callback)) return callback;
    JSValueConst data[] = {callback, current};
    JSValue wrapped = JS_NewCFunctionData(js, enter, 0, 0, COUNT(data), data);
    if (JS_IsException(wrapped)) fatal(JS_GetException(js));
    JS_FreeValue(js, callback);
    return wrapped;
}

static JSValue get(JSContext *js, JSValueConst this, int count, JSValueConst *arguments) {
    return JS_DupValue(js, current);
}

static JSValue set(JSContext *js, JSValueConst this, int count, JSValueConst *arguments) {
    set_async_context(js, arguments[0]);
    return JS_UNDEFINED;
}

void add_async_context_functions(JSContext *js, JSValueConst object) {
    JS_SetPropertyStr(js, object, "context", JS_NewCFunction(js, get, "context", 0));
    JS_SetPropertyStr(js, object, "setContext", JS_NewCFunction(js, set, "setContext", 1));
}
