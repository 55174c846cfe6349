// Imports the files of a script from the list that ../src/module.rs writes.
//
// The list is pairs of texts, each with its length before it (four bytes, little end first) and a zero after it. A
// pair is a file's name and its source, or "importer\nspecifier" and the name of the file that this means.
#include "engine.h"

#define RUNTIME "orama:"

static const uint8_t *list, *list_end;

static const char *next_text(const uint8_t **at, uint32_t *length) {
    memcpy(length, *at, sizeof *length);
    const char *text = (const char *)*at + sizeof *length;
    *at += sizeof *length + *length + 1;
    return text;
}

static const char *find(const char *name, uint32_t *length) {
    for (const uint8_t *at = list; at < list_end;) {
        const char *key = next_text(&at, length), *value = next_text(&at, length);
        if (strcmp(key, name) == 0) return value;
    }
    return NULL;
}

static char *joined(JSContext *js, const char *first, const char *between, const char *second) {
    char *text = js_malloc(js, strlen(first) + strlen(between) + strlen(second) + 1);
    return text ? strcat(strcat(strcpy(text, first), between), second) : NULL;
}

static char *resolve(JSContext *js, const char *importer, const char *specifier, void *opaque) {
    if (strcmp(specifier, "orama") == 0) return js_strdup(js, RUNTIME "orama.js");
    if (strncmp(importer, RUNTIME, strlen(RUNTIME)) == 0) {
        if (strncmp(specifier, "./", 2) == 0) return joined(js, RUNTIME, "", specifier + 2);
        if (strcmp(specifier, RUNTIME "native") == 0) return js_strdup(js, specifier);
    }
    char *key = joined(js, importer, "\n", specifier);
    if (!key) return NULL;
    uint32_t length;
    const char *name = find(key, &length);
    js_free(js, key);
    if (name) return js_strdup(js, name);
    JS_ThrowTypeError(js, "cannot import \"%s\": only files that were found at the build are deployed", specifier);
    return NULL;
}

static JSModuleDef *compile(JSContext *js, const char *name, void *opaque) {
    uint32_t length;
    const char *source = find(name, &length);
    if (!source) {
        JS_ThrowReferenceError(js, "there is no file %s", name);
        return NULL;
    }
    JSValue module = JS_Eval(js, source, length, name, JS_EVAL_TYPE_MODULE | JS_EVAL_FLAG_COMPILE_ONLY);
    if (JS_IsException(module)) return NULL;
    // The context keeps the module.
    JS_FreeValue(js, module);
    return JS_VALUE_GET_PTR(module);
}

void use_files(JSContext *js, const uint8_t *start, size_t length) {
    list = start;
    list_end = start + length;
    JS_SetModuleLoaderFunc(JS_GetRuntime(js), resolve, compile, NULL);
}
