// Turns the host's SQL results into JavaScript values.
#include <stdlib.h>

#include "engine.h"

// An array up to this length is allocated once.
#define SHORT_ARRAY 16
// An integer with this many digits fits into an int32_t.
#define INTEGER_DIGITS 9
#define SAFE_INTEGER_MAX ((1LL << 53) - 1)

// Reads JSON as the host writes it: valid UTF-8, without spaces, and only a few levels deep.
typedef struct {
    JSContext *js;
    char *at;
    // The envelope's closing brace. No token reaches beyond it.
    char *last;
    // The function that decodes a BLOB of the SDK's `db`. It is undefined for D1, which also rounds large integers.
    JSValueConst to_bytes;
} Reader;

static JSValue read_value(Reader *reader);

static JSValue malformed(Reader *reader) { return JS_ThrowSyntaxError(reader->js, "the SQL result is malformed"); }

static bool skip(Reader *reader, char expected) {
    if (reader->at > reader->last || *reader->at != expected) return false;
    reader->at++;
    return true;
}

// Leaves the token that was just read to QuickJS, which needs a terminating zero.
static JSValue parse_token(Reader *reader, const char *start) {
    char next = *reader->at;
    *reader->at = 0;
    JSValue value = JS_ParseJSON(reader->js, start, reader->at - start, "<sql>");
    *reader->at = next;
    return value;
}

static uint64_t has_byte(uint64_t word, uint8_t byte) {
    const uint64_t ones = UINT64_MAX / 255;
    word ^= ones * byte;
    return (word - ones) & ~word & ones * 0x80;
}

static JSValue read_string(Reader *reader) {
    char *start = reader->at, *at = start + 1;
    bool has_escape = false;
    // Skip eight bytes at once, while none is a quote or a backslash.
    for (uint64_t word; at + sizeof word < reader->last; at += sizeof word) {
        memcpy(&word, at, sizeof word);
        if (has_byte(word, '"') | has_byte(word, '\\')) break;
    }
    for (; at < reader->last && *at != '"'; at++) {
        if (*at != '\\') continue;
        has_escape = true;
        at++;
    }
    if (at >= reader->last) return malformed(reader);
    reader->at = at + 1;
    return has_escape ? parse_token(reader, start) : JS_NewStringLen(reader->js, start + 1, at - start - 1);
}

// Reads a number, a boolean or null.
static JSValue read_literal(Reader *reader) {
    char *start = reader->at, *at = start;
    uint32_t integer = 0;
    bool is_integer = true;
    for (; *at != ',' && *at != ']' && *at != '}'; at++) {
        is_integer &= *at >= '0' && *at <= '9';
        integer = integer * 10 + (*at - '0');
    }
    reader->at = at;
    size_t length = at - start;
    if (is_integer && length > 0 && length <= INTEGER_DIGITS) return JS_NewInt32(reader->js, integer);
    if (!JS_IsUndefined(reader->to_bytes)) {
        char *end;
        long long number = strtoll(start, &end, 10);
        bool is_safe = number >= -SAFE_INTEGER_MAX && number <= SAFE_INTEGER_MAX;
        if (end == at && length > 0) return (is_safe ? JS_NewInt64 : JS_NewBigInt64)(reader->js, number);
    }
    return length == 4 && memcmp(start, "null", 4) == 0 ? JS_NULL : parse_token(reader, start);
}

// Ends an array or an object whose members have been read. Frees it if that has failed.
static JSValue end_with(Reader *reader, char closing, JSValue value, bool has_failed) {
    if (!has_failed && skip(reader, closing)) return value;
    JS_FreeValue(reader->js, value);
    return has_failed ? JS_EXCEPTION : malformed(reader);
}

static JSValue read_array(Reader *reader) {
    if (skip(reader, ']')) return JS_NewArray(reader->js);
    JSValue first[SHORT_ARRAY];
    uint32_t length = 0;
    bool has_failed;
    do {
        first[length] = read_value(reader);
        has_failed = JS_IsException(first[length++]);
    } while (!has_failed && length < SHORT_ARRAY && skip(reader, ','));
    JSValue array = JS_NewArrayFrom(reader->js, length, first);
    has_failed |= JS_IsException(array);
    while (!has_failed && skip(reader, ',')) {
        JSValue item = read_value(reader);
        has_failed = JS_IsException(item) ||
                     JS_DefinePropertyValueUint32(reader->js, array, length++, item, JS_PROP_C_W_E) < 0;
    }
    return end_with(reader, ']', array, has_failed);
}

// Only a BLOB is an object within an object.
static JSValue read_member_value(Reader *reader) {
    bool is_blob = *reader->at == '{' && !JS_IsUndefined(reader->to_bytes);
    JSValue value = read_value(reader);
    if (!is_blob || JS_IsException(value)) return value;
    JSValue bytes = JS_Call(reader->js, reader->to_bytes, JS_UNDEFINED, 1, &value);
    JS_FreeValue(reader->js, value);
    return bytes;
}

static bool read_member(Reader *reader, JSValueConst object) {
    JSValue name = read_value(reader);
    if (JS_IsException(name)) return false;
    JSAtom key = JS_ValueToAtom(reader->js, name);
    JS_FreeValue(reader->js, name);
    if (key == JS_ATOM_NULL) return false;
    JSValue value = skip(reader, ':') ? read_member_value(reader) : malformed(reader);
    bool is_read = !JS_IsException(value) && JS_DefinePropertyValue(reader->js, object, key, value, JS_PROP_C_W_E) >= 0;
    JS_FreeAtom(reader->js, key);
    return is_read;
}

static JSValue read_object(Reader *reader) {
    JSValue object = JS_NewObject(reader->js);
    if (JS_IsException(object) || skip(reader, '}')) return object;
    bool is_read;
    do is_read = read_member(reader, object);
    while (is_read && skip(reader, ','));
    return end_with(reader, '}', object, !is_read);
}

static JSValue read_value(Reader *reader) {
    if (reader->at >= reader->last) return malformed(reader);
    if (skip(reader, '[')) return read_array(reader);
    if (skip(reader, '{')) return read_object(reader);
    return *reader->at == '"' ? read_string(reader) : read_literal(reader);
}

// parseEnvelope(bytes, toBytes): a faster `JSON.parse(decode(bytes))` for the result of an SQL host function.
FUNCTION(parse_envelope) {
    size_t length;
    char *start = (char *)JS_GetUint8Array(js, &length, arguments[0]);
    if (!start) return JS_EXCEPTION;
    Reader reader = {js, start, start + length - 1, arguments[1]};
    return length > 0 && *reader.last == '}' ? read_value(&reader) : malformed(&reader);
}

// toObjects(names, rows): replaces each row with `toObject(names, row)`.
FUNCTION(to_objects) {
    int64_t width, height;
    if (JS_GetLength(js, arguments[0], &width) || JS_GetLength(js, arguments[1], &height)) return JS_EXCEPTION;
    JSAtom *keys = js_mallocz(js, (width + 1) * sizeof *keys);
    if (!keys) return JS_EXCEPTION;
    bool is_ok = true;
    for (uint32_t i = 0; is_ok && i < width; i++) {
        JSValue name = JS_GetPropertyUint32(js, arguments[0], i);
        is_ok = (keys[i] = JS_ValueToAtom(js, name)) != JS_ATOM_NULL;
        JS_FreeValue(js, name);
    }
    for (uint32_t at = 0; is_ok && at < height; at++) {
        JSValue row = JS_GetPropertyUint32(js, arguments[1], at);
        JSValue object = JS_NewObject(js);
        is_ok = !JS_IsException(object) && JS_SetPropertyUint32(js, arguments[1], at, JS_DupValue(js, object)) >= 0;
        for (uint32_t i = 0; is_ok && i < width; i++)
            is_ok = JS_DefinePropertyValue(js, object, keys[i], JS_GetPropertyUint32(js, row, i), JS_PROP_C_W_E) >= 0;
        JS_FreeValue(js, object);
        JS_FreeValue(js, row);
    }
    for (uint32_t i = 0; i < width; i++) JS_FreeAtom(js, keys[i]);
    js_free(js, keys);
    return is_ok ? JS_UNDEFINED : JS_EXCEPTION;
}

// toNumbers(bytes): a faster `Array.from(bytes)`.
FUNCTION(to_numbers) {
    size_t length;
    uint8_t *bytes = JS_GetUint8Array(js, &length, arguments[0]);
    JSValue *numbers = bytes ? js_calloc(js, length + 1, sizeof *numbers) : NULL;
    if (!numbers) return JS_EXCEPTION;
    for (size_t at = 0; at < length; at++) numbers[at] = JS_NewInt32(js, bytes[at]);
    JSValue array = JS_NewArrayFrom(js, length, numbers);
    js_free(js, numbers);
    return array;
}

void add_sql_result_functions(JSContext *js, JSValueConst object) {
    JS_SetPropertyStr(js, object, "parseEnvelope", JS_NewCFunction(js, parse_envelope, "parseEnvelope", 2));
    JS_SetPropertyStr(js, object, "toObjects", JS_NewCFunction(js, to_objects, "toObjects", 2));
    JS_SetPropertyStr(js, object, "toNumbers", JS_NewCFunction(js, to_numbers, "toNumbers", 1));
}
