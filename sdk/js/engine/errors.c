// The texts of errors: `error.stack` as packages and error trackers expect it, and alternatives to missing APIs.
#include "engine.h"

enum { NAME = 1, MESSAGE = 2 };

// The property as text, or NULL if it is undefined or reading it throws.
static const char *text_of(JSContext *js, JSValueConst error, const char *property, size_t *length) {
    JSValue value = JS_GetPropertyStr(js, error, property);
    const char *text = JS_IsUndefined(value) || JS_IsException(value) ? NULL : JS_ToCStringLen(js, length, value);
    JS_FreeValue(js, value);
    JS_FreeValue(js, JS_GetException(js));
    return text;
}

// Whether reading the property would call a getter of the script. Those of a DOMException are the engine's own.
static bool has_getter(JSContext *js, JSValueConst error, const char *property) {
    if (!JS_IsError(error)) return false;
    JSAtom name = JS_NewAtom(js, property);
    JSPropertyDescriptor found;
    JSValue object = JS_DupValue(js, error);
    int result = 0;
    while (JS_IsObject(object) && !JS_IsProxy(object) && !(result = JS_GetOwnProperty(js, &found, object, name))) {
        JSValue prototype = JS_GetPrototype(js, object);
        JS_FreeValue(js, object);
        object = prototype;
    }
    JS_FreeValue(js, object);
    JS_FreeAtom(js, name);
    if (result <= 0) return false;
    JS_FreeValue(js, found.value);
    JS_FreeValue(js, found.getter);
    JS_FreeValue(js, found.setter);
    return (found.flags & JS_PROP_TMASK) == JS_PROP_GETSET;
}

// As in V8: "Name: message", then the frames, without a newline at the end.
static JSValue format_stack(JSContext *js, JSValueConst error, const char *frames, size_t length, int unread) {
    JSValue stack = JS_NULL;
    size_t name_length = 0, message_length = 0;
    const char *name = unread & NAME ? NULL : text_of(js, error, "name", &name_length);
    const char *message = unread & MESSAGE ? NULL : text_of(js, error, "message", &message_length);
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
    return JS_IsException(stack) ? JS_NULL : stack;
}

// The getter and setter of a stack that is formatted on first use. Either replaces them with a value.
static JSValue late_stack(JSContext *js, JSValueConst error, int count, JSValueConst *values, int magic,
                          JSValueConst *frames) {
    const int flags = JS_PROP_CONFIGURABLE | JS_PROP_WRITABLE;
    // This comes first, because a getter may read the stack.
    JSValue stack = JS_DupValue(js, count > 0 ? values[0] : *frames);
    if (JS_DefinePropertyValueStr(js, error, "stack", stack, flags) < 0) return JS_EXCEPTION;
    if (count > 0) return JS_UNDEFINED;
    size_t length;
    const char *text = JS_ToCStringLen(js, &length, *frames);
    if (!text) return JS_EXCEPTION;
    stack = format_stack(js, error, text, length, 0);
    JS_FreeCString(js, text);
    JS_DefinePropertyValueStr(js, error, "stack", JS_DupValue(js, stack), flags);
    return stack;
}

bool has_late_stack(JSContext *js, JSValueConst error) {
    return has_getter(js, error, "name") || has_getter(js, error, "message");
}

// This runs inside `super()`, where the getters of a subclass would miss its fields.
JSValue stack_with_message(JSContext *js, JSValueConst error, const char *frames, size_t length) {
    JSValue pending = JS_GetException(js);
    int unread = (has_getter(js, error, "name") ? NAME : 0) | (has_getter(js, error, "message") ? MESSAGE : 0);
    JSValue stack = format_stack(js, error, frames, length, unread);
    if (unread) {
        JSValue text = JS_NewStringLen(js, frames, length);
        JSValue accessor = JS_IsException(text) ? text : JS_NewCFunctionData(js, late_stack, 0, 0, 1, &text);
        JSAtom name = JS_NewAtom(js, "stack");
        if (!JS_IsException(accessor))
            JS_DefinePropertyGetSet(js, error, name, JS_DupValue(js, accessor), accessor, JS_PROP_CONFIGURABLE);
        JS_FreeAtom(js, name);
        JS_FreeValue(js, text);
    }
    JS_Throw(js, pending);
    return stack;
}

JSValue throw_not_defined(JSContext *js, const char *name) {
    static const char *const hints[][2] = {
        {"Buffer", ": import it from node:buffer"},
        {"WebAssembly", ": on Orama, deploy the code as a Rust or Go function, and call it with invoke"},
        {"WebSocketPair", ": write `new WebSocketPair()`, or set `build.engine` to `extended` in function.yaml"},
    };
    const char *hint = "";
    for (size_t i = 0; i < COUNT(hints); i++)
        if (strcmp(name, hints[i][0]) == 0) hint = hints[i][1];
    return JS_ThrowReferenceError(js, "%s is not defined%s", name, hint);
}
