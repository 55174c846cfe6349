// The texts of errors: `error.stack` as packages and error trackers expect it, and alternatives to missing APIs.
#include "engine.h"

// The property as text, or NULL if it is undefined or reading it throws.
static const char *text_of(JSContext *js, JSValueConst error, const char *property, size_t *length) {
    JSValue value = JS_GetPropertyStr(js, error, property);
    const char *text = JS_IsUndefined(value) || JS_IsException(value) ? NULL : JS_ToCStringLen(js, length, value);
    JS_FreeValue(js, value);
    JS_FreeValue(js, JS_GetException(js));
    return text;
}

// As in V8: "Name: message", then the frames, without a newline at the end.
JSValue stack_with_message(JSContext *js, JSValueConst error, const char *frames, size_t length) {
    JSValue pending = JS_GetException(js), stack = JS_NULL;
    size_t name_length = 0, message_length = 0;
    const char *name = text_of(js, error, "name", &name_length);
    const char *message = text_of(js, error, "message", &message_length);
    if (!name) name_length = strlen("Error");
    char *text = malloc(name_length + strlen(": ") + message_length + length);
    if (text) {
        char *end = mempcpy(text, name ?: "Error", name_length);
        if (name_length > 0 && message_length > 0) end = mempcpy(end, ": ", 2);
        if (message_length > 0) end = mempcpy(end, message, message_length);
        if (length > 0) end = mempcpy(mempcpy(end, "\n", 1), frames, length - 1);
        stack = JS_NewStringLen(js, text, end - text);
    }
    free(text);
    JS_FreeCString(js, name);
    JS_FreeCString(js, message);
    JS_Throw(js, pending);
    return JS_IsException(stack) ? JS_NULL : stack;
}

JSValue throw_not_defined(JSContext *js, const char *name) {
    static const char *const hints[][2] = {
        {"Buffer", ": import it from node:buffer"},
        {"HTMLRewriter", ": on Orama, use an HTML parser from npm, such as htmlparser2"},
        {"WebAssembly", ": on Orama, deploy the code as a Rust or Go function, and call it with invoke"},
        {"WebSocketPair", ": write `new WebSocketPair()`, or set `build.engine` to `extended` in function.yaml"},
    };
    const char *hint = "";
    for (size_t i = 0; i < COUNT(hints); i++)
        if (strcmp(name, hints[i][0]) == 0) hint = hints[i][1];
    return JS_ThrowReferenceError(js, "%s is not defined%s", name, hint);
}
