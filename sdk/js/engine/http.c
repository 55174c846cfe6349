// The parts of `Request`, `Response` and `Headers` that every invocation uses, and that are slow in JavaScript.
#include "engine.h"

static JSClassID plain_class;
static JSAtom content_type[2], method_atom, url_atom;

// The start of a JSON text's value, by a key such as `"path":"`. Returns NULL if there is none after `from`.
static const char *value_of(const char *from, const char *end, const char *key, size_t length) {
    // Search for the key's first letter, because quotes are everywhere.
    for (const char *at = from; at && end - at > length; at++) {
        const char *letter = memchr(at + 1, key[1], end - at - length);
        if (!letter) break;
        at = letter - 1;
        if (*at == '"' && memcmp(at, key, length) == 0) return at + length;
    }
    return NULL;
}

#define VALUE_OF(from, end, key) value_of(from, end, key, sizeof key - 1)

// Copies a JSON string's content, and returns the end of the copy. Returns NULL if it is missing or has an escape.
static char *append(char *to, const char *value) {
    if (!to || !value) return NULL;
    for (; *value != '"'; value++) {
        if (*value == '\\') return NULL;
        *to++ = *value;
    }
    return to;
}

// requestLine(head): `{ method, url }` without parsing the headers, or undefined if the head is an object, or
// JSON that must be parsed.
//
// A substring search for the keys is safe: quotes inside strings are escaped, and header values are arrays. It
// expects the order in which the gateway writes them.
FUNCTION(request_line) {
    if (JS_GetTypedArrayType(arguments[0]) != JS_TYPED_ARRAY_UINT8) return JS_UNDEFINED;
    Bytes head;
    head.start = JS_GetUint8Array(js, &head.length, arguments[0]);
    if (!head.start) return JS_EXCEPTION;
    const char *start = (const char *)head.start, *limit = start + head.length;
    const char *method = VALUE_OF(start, limit, "\"method\":\""), *host = VALUE_OF(method, limit, "\"host\":\"");
    const char *path = VALUE_OF(host, limit, "\"path\":\""), *query = VALUE_OF(path, limit, "\"query\":\"");
    const char *headers = VALUE_OF(query, limit, "\"headers\":");
    if (!headers) return JS_UNDEFINED;
    bool is_secure = VALUE_OF(headers, limit, "\"X-Forwarded-Proto\":[\"https\"");
    // `head.length` is enough: the JSON keys that are dropped are longer than the scheme and separators added.
    char *text = js_malloc(js, head.length);
    if (!text) return JS_EXCEPTION;
    char *url = append(text, method), *end = append(url, is_secure ? "https://\"" : "http://\"");
    end = append(append(end, *host == '"' ? "function\"" : host), path);
    if (*query != '"') end = append(append(end, "?\""), query);
    JSValue line = end ? JS_NewObject(js) : JS_UNDEFINED;
    if (JS_IsObject(line)) {
        JSValue method_text = JS_NewStringLen(js, text, url - text), url_text = JS_NewStringLen(js, url, end - url);
        if (JS_IsException(method_text) || JS_IsException(url_text)) fatal(JS_NULL);
        JS_DefinePropertyValue(js, line, method_atom, method_text, JS_PROP_C_W_E);
        JS_DefinePropertyValue(js, line, url_atom, url_text, JS_PROP_C_W_E);
    }
    js_free(js, text);
    return line;
}

static bool is_upper(uint8_t c) { return c >= 'A' && c <= 'Z'; }

static bool is_in_token(uint8_t c) {
    return (c >= 'a' && c <= 'z') || c == '-' || is_upper(c) || (c >= '0' && c <= '9') ||
           (c && strchr("!#$%&'*+.^_`|~", c));
}

// lowerToken(text): the text in lower case, or undefined unless it is an HTTP token.
FUNCTION(lower_token) {
    size_t length, valid = 0;
    const char *text = JS_ToCStringLen(js, &length, arguments[0]);
    if (!text) return JS_EXCEPTION;
    char *lower = js_malloc(js, length + 1);
    for (; lower && valid < length && is_in_token(text[valid]); valid++)
        lower[valid] = is_upper(text[valid]) ? text[valid] - 'A' + 'a' : text[valid];
    JSValue token = lower ? JS_UNDEFINED : JS_EXCEPTION;
    if (valid > 0 && valid == length) token = JS_NewStringLen(js, lower, length);
    js_free(js, lower);
    JS_FreeCString(js, text);
    return token;
}

static bool is_blank(uint8_t c) { return c == ' ' || c == '\t'; }

// isHeaderValue(text): whether it is Latin-1 without NUL, line breaks, or blanks at its ends.
FUNCTION(is_header_value) {
    size_t length;
    const uint8_t *text = (const uint8_t *)JS_ToCStringLen(js, &length, arguments[0]);
    if (!text) return JS_EXCEPTION;
    bool is_valid = length == 0 || !(is_blank(text[0]) || is_blank(text[length - 1]));
    // In UTF-8, the characters above U+00FF begin with 0xC4 or more.
    for (size_t i = 0; is_valid && i < length; i++)
        is_valid = text[i] != 0 && text[i] != '\r' && text[i] != '\n' && text[i] < 0xC4;
    JS_FreeCString(js, (const char *)text);
    return JS_NewBool(js, is_valid);
}

bool is_plain_object(JSContext *js, JSValueConst value) {
    if (JS_GetClassID(value) != plain_class) return false;
    JSValue prototype = JS_GetPrototype(js, value), expected = JS_GetClassProto(js, plain_class);
    bool is_plain = JS_IsStrictEqual(js, prototype, expected);
    JS_FreeValue(js, prototype);
    JS_FreeValue(js, expected);
    return is_plain;
}

// onlyContentType(headers): the value if they are a plain object with a valid content type and nothing else. It runs
// no getter or other code of the script.
FUNCTION(only_content_type) {
    if (!is_plain_object(js, arguments[0])) return JS_UNDEFINED;
    JSPropertyEnum *names;
    uint32_t length;
    int kinds = JS_GPN_STRING_MASK | JS_GPN_SYMBOL_MASK;
    if (JS_GetOwnPropertyNames(js, &names, &length, arguments[0], kinds)) return JS_EXCEPTION;
    JSValue type = JS_UNDEFINED;
    JSPropertyDescriptor found;
    if (length == 1 && (names->atom == content_type[0] || names->atom == content_type[1]) &&
        JS_GetOwnProperty(js, &found, arguments[0], names->atom) > 0) {
        bool is_text = JS_IsString(found.value) && found.flags & JS_PROP_ENUMERABLE;
        JSValue is_valid = is_text ? is_header_value(js, this, 1, &found.value) : JS_FALSE;
        if (JS_IsException(is_valid)) type = JS_EXCEPTION;
        else if (JS_ToBool(js, is_valid)) type = JS_DupValue(js, found.value);
        JS_FreeValue(js, found.value);
        JS_FreeValue(js, found.getter);
        JS_FreeValue(js, found.setter);
    }
    JS_FreePropertyEnum(js, names, length);
    return type;
}

void add_http_functions(JSContext *js, JSValueConst object) {
    plain_class = JS_GetClassID(object);
    content_type[0] = JS_NewAtom(js, "Content-Type");
    content_type[1] = JS_NewAtom(js, "content-type");
    method_atom = JS_NewAtom(js, "method");
    url_atom = JS_NewAtom(js, "url");
    JS_SetPropertyStr(js, object, "onlyContentType", JS_NewCFunction(js, only_content_type, "onlyContentType", 1));
    JS_SetPropertyStr(js, object, "requestLine", JS_NewCFunction(js, request_line, "requestLine", 1));
    JS_SetPropertyStr(js, object, "lowerToken", JS_NewCFunction(js, lower_token, "lowerToken", 1));
    JS_SetPropertyStr(js, object, "isHeaderValue", JS_NewCFunction(js, is_header_value, "isHeaderValue", 1));
}
