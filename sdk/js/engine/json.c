// The fast path of the SDK's JSON encoder, ../runtime/encoder.js. A replacer would slow down `JSON.stringify`.
#include <math.h>

#include "engine.h"

// Deeper values are left to `JSON.stringify`, which detects cycles and checks the stack.
#define DEPTH_MAX 32

static JSAtom to_json_atom;

typedef struct {
    JSContext *js;
    // Returns the JSON of a value that is not plain, or undefined to leave it out.
    JSValueConst fallback;
    char *text;
    size_t length, capacity;
} Writer;

// Like all functions that write, this returns false when it has thrown an exception.
static bool write_bytes(Writer *writer, const char *start, size_t length) {
    if (length > writer->capacity - writer->length) {
        size_t capacity = writer->length + writer->length / 2 + length + 128;
        char *text = js_realloc(writer->js, writer->text, capacity);
        if (!text) return false;
        writer->text = text;
        writer->capacity = capacity;
    }
    memcpy(writer->text + writer->length, start, length);
    writer->length += length;
    return true;
}

static bool write_character(Writer *writer, char character) {
    if (writer->length == writer->capacity) return write_bytes(writer, &character, 1);
    writer->text[writer->length++] = character;
    return true;
}

// Writes a value as `String` would.
static bool write_text(Writer *writer, JSValueConst value) {
    size_t length;
    const char *text = JS_ToCStringLen(writer->js, &length, value);
    bool is_ok = text && write_bytes(writer, text, length);
    JS_FreeCString(writer->js, text);
    return is_ok;
}

static bool write_string(Writer *writer, JSValueConst value) {
    size_t length, plain = 0;
    const uint8_t *text = (const uint8_t *)JS_ToCStringLen(writer->js, &length, value);
    if (!text) return false;
    // 0xED may begin a lone surrogate, which also needs an escape.
    while (plain < length && text[plain] >= ' ' && text[plain] != '"' && text[plain] != '\\' && text[plain] != 0xED)
        plain++;
    bool is_ok;
    if (plain == length) {
        is_ok = write_character(writer, '"') && write_bytes(writer, (const char *)text, length) &&
                write_character(writer, '"');
        JS_FreeCString(writer->js, (const char *)text);
    } else {
        JS_FreeCString(writer->js, (const char *)text);
        JSValue quoted = JS_JSONStringify(writer->js, value, JS_UNDEFINED, JS_UNDEFINED);
        is_ok = !JS_IsException(quoted) && write_text(writer, quoted);
        JS_FreeValue(writer->js, quoted);
    }
    return is_ok;
}

static bool write_value(Writer *writer, JSValueConst value, int depth);

static bool write_array(Writer *writer, JSValueConst array, int depth) {
    int64_t length;
    bool is_ok = JS_GetLength(writer->js, array, &length) == 0 && write_character(writer, '[');
    for (uint32_t at = 0; is_ok && at < length; at++) {
        if (at > 0 && !write_character(writer, ',')) return false;
        size_t start = writer->length;
        JSValue item = JS_GetPropertyUint32(writer->js, array, at);
        is_ok = write_value(writer, item, depth) && (writer->length > start || write_bytes(writer, "null", 4));
        JS_FreeValue(writer->js, item);
    }
    return is_ok && write_character(writer, ']');
}

// Writes nothing if the value is undefined.
static bool write_member(Writer *writer, JSValueConst object, JSAtom key, bool is_first, int depth) {
    size_t start = writer->length;
    JSValue name = JS_AtomToString(writer->js, key);
    bool is_ok = !JS_IsException(name) && (is_first || write_character(writer, ',')) && write_string(writer, name) &&
                 write_character(writer, ':');
    JS_FreeValue(writer->js, name);
    if (!is_ok) return false;
    size_t value_start = writer->length;
    JSValue value = JS_GetProperty(writer->js, object, key);
    is_ok = write_value(writer, value, depth);
    JS_FreeValue(writer->js, value);
    if (writer->length == value_start) writer->length = start;
    return is_ok;
}

static bool write_object(Writer *writer, JSValueConst object, int depth) {
    JSPropertyEnum *names;
    uint32_t count;
    if (JS_GetOwnPropertyNames(writer->js, &names, &count, object, JS_GPN_STRING_MASK | JS_GPN_ENUM_ONLY)) return false;
    bool is_ok = write_character(writer, '{');
    size_t start = writer->length;
    for (uint32_t at = 0; is_ok && at < count; at++)
        is_ok = write_member(writer, object, names[at].atom, writer->length == start, depth);
    JS_FreePropertyEnum(writer->js, names, count);
    return is_ok && write_character(writer, '}');
}

static bool write_value(Writer *writer, JSValueConst value, int depth) {
    JSContext *js = writer->js;
    if (JS_IsException(value)) return false;
    if (JS_IsUndefined(value)) return true;
    if (JS_IsString(value)) return write_string(writer, value);
    int tag = JS_VALUE_GET_TAG(value);
    bool is_number = tag == JS_TAG_INT || (JS_TAG_IS_FLOAT64(tag) && isfinite(JS_VALUE_GET_FLOAT64(value)));
    if (is_number || JS_IsBool(value) || JS_IsNull(value)) return write_text(writer, value);
    bool is_array = JS_IsArray(value);
    if (depth < DEPTH_MAX && (is_array || is_plain_object(js, value))) {
        int has_to_json = JS_HasProperty(js, value, to_json_atom);
        if (has_to_json < 0) return false;
        if (!has_to_json) return (is_array ? write_array : write_object)(writer, value, depth + 1);
    }
    JSValue json = JS_Call(js, writer->fallback, JS_UNDEFINED, 1, &value);
    bool is_ok = JS_IsUndefined(json) || (!JS_IsException(json) && write_text(writer, json));
    JS_FreeValue(js, json);
    return is_ok;
}

// hasLongInteger(bytes): whether this JSON may have an integer beyond 2^53, which has at least 16 digits.
FUNCTION(has_long_integer) {
    size_t length, digits = 0;
    const uint8_t *json = JS_GetUint8Array(js, &length, arguments[0]);
    if (!json) return JS_EXCEPTION;
    bool is_text = false, is_fraction = false;
    for (size_t at = 0; at < length; at++) {
        uint8_t byte = json[at];
        if (byte >= '0' && byte <= '9') {
            if (!is_text && !is_fraction && ++digits == 16) return JS_TRUE;
            continue;
        }
        digits = 0;
        is_fraction = byte == '.';
        is_text ^= byte == '"';
        at += byte == '\\';
    }
    return JS_FALSE;
}

// stringify(value, fallback): like `JSON.stringify`, but gives "" in place of undefined.
FUNCTION(stringify) {
    Writer writer = {js, arguments[1]};
    bool is_ok = write_value(&writer, arguments[0], 0);
    JSValue json = is_ok ? JS_NewStringLen(js, writer.text ?: "", writer.length) : JS_EXCEPTION;
    js_free(js, writer.text);
    return json;
}

FUNCTION(is_plain) { return JS_NewBool(js, is_plain_object(js, arguments[0])); }

void add_json_functions(JSContext *js, JSValueConst object) {
    to_json_atom = JS_NewAtom(js, "toJSON");
    JS_SetPropertyStr(js, object, "isPlainObject", JS_NewCFunction(js, is_plain, "isPlainObject", 1));
    JS_SetPropertyStr(js, object, "hasLongInteger", JS_NewCFunction(js, has_long_integer, "hasLongInteger", 1));
    JS_SetPropertyStr(js, object, "stringify", JS_NewCFunction(js, stringify, "stringify", 2));
}
