// Imports the files of a script from the list that ../src/module.rs writes.
//
// The list holds pairs of strings. Each string has a 4-byte little-endian length prefix and a terminating zero. A pair
// is either a file's name and its source, or "importer\nspecifier" and the name of the resolved file.
#include "engine.h"

#define RUNTIME "orama:"

typedef struct File {
    struct File *next;
    // Freed when the file has been compiled, unless it is shared.
    char *text;
    uint32_t length;
    // Whether functions point into the text.
    bool is_shared;
    char name[];
} File;

static File *files;
// The file whose functions are being compiled, if they keep their source text.
static File *compiling;
bool drops_source;

static const char *next_text(const uint8_t **at, uint32_t *length) {
    memcpy(length, *at, sizeof *length);
    const char *text = (const char *)*at + sizeof *length;
    *at += sizeof *length + *length + 1;
    return text;
}

static File *find(const char *name) {
    File *file = files;
    while (file && strcmp(file->name, name) != 0) file = file->next;
    return file;
}

static char *joined(JSContext *js, const char *first, const char *between, const char *second) {
    char *text = js_malloc(js, strlen(first) + strlen(between) + strlen(second) + 1);
    return text ? strcat(strcat(strcpy(text, first), between), second) : NULL;
}

// The rest of a text that starts with the prefix, or NULL.
static const char *after(const char *text, const char *prefix) {
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

// Resolves a specifier that starts with "./" or "../" between files of the runtime.
static char *relative(JSContext *js, const char *importer, const char *specifier) {
    char *name = joined(js, importer, "", specifier);
    if (!name) return NULL;
    char *root = name + strlen(RUNTIME), *end = name + strlen(importer);
    for (const char *rest;; specifier = rest, end--) {
        while (end > root && end[-1] != '/') end--;
        if (end == root || !(rest = after(specifier, "../"))) break;
    }
    strcpy(end, after(specifier, "./") ?: specifier);
    return name;
}

// Resolves "node:NAME" or "cloudflare:NAME" to a file in that folder of the runtime.
static char *built_in(JSContext *js, const char *specifier, const char *folder, const char *module) {
    char *name = joined(js, folder, module, ".js");
    if (!name || find(name)) return name;
    js_free(js, name);
    JS_ThrowTypeError(js, "cannot import \"%s\": Orama does not provide this module", specifier);
    return NULL;
}

static char *resolve(JSContext *js, const char *importer, const char *specifier, void *opaque) {
    const char *module;
    if (strcmp(specifier, "orama") == 0) return js_strdup(js, RUNTIME "orama.js");
    if ((module = after(specifier, "node:"))) return built_in(js, specifier, RUNTIME "node/", module);
    if ((module = after(specifier, "cloudflare:"))) return built_in(js, specifier, RUNTIME "cloudflare/", module);
    if (after(importer, RUNTIME)) {
        if (after(specifier, "./") || after(specifier, "../")) return relative(js, importer, specifier);
        if (strcmp(specifier, RUNTIME "native") == 0) return js_strdup(js, specifier);
    }
    char *key = joined(js, importer, "\n", specifier);
    if (!key) return NULL;
    File *target = find(key);
    js_free(js, key);
    if (target) return js_strdup(js, target->text);
    JS_ThrowTypeError(js, "cannot import \"%s\": only files that were found at the build are deployed", specifier);
    return NULL;
}

static bool contains(const File *file, const void *at) { return (uintptr_t)at - (uintptr_t)file->text < file->length; }

char *keep_source(JSContext *js, const uint8_t *start, size_t length) {
    if (!compiling || !contains(compiling, start)) return js_strndup(js, (const char *)start, length);
    compiling->is_shared = true;
    return (char *)start;
}

void free_source(JSRuntime *runtime, char *source) {
    if (!source) return;
    for (File *file = files; file; file = file->next)
        if (file->is_shared && contains(file, source)) return;
    js_free_rt(runtime, source);
}

static JSModuleDef *compile(JSContext *js, const char *name, void *opaque) {
    File *file = find(name);
    if (!file || !file->text) {
        JS_ThrowReferenceError(js, "there is no file %s", name);
        return NULL;
    }
    // QuickJS finishes a module's functions before it compiles the module's imports.
    drops_source = after(name, RUNTIME);
    compiling = drops_source ? NULL : file;
    JSValue module = JS_Eval(js, file->text, file->length, name, JS_EVAL_TYPE_MODULE | JS_EVAL_FLAG_COMPILE_ONLY);
    drops_source = false;
    compiling = NULL;
    if (JS_IsException(module)) return NULL;
    if (!file->is_shared) {
        free(file->text);
        file->text = NULL;
    }
    // The context keeps the module.
    JS_FreeValue(js, module);
    return JS_VALUE_GET_PTR(module);
}

// Copies the built-in `node:` modules if `of_node` is set, and all other entries otherwise.
static void copy_files(const uint8_t *at, const uint8_t *end, bool of_node) {
    for (uint32_t name_length, length; at < end;) {
        const char *name = next_text(&at, &name_length), *text = next_text(&at, &length);
        if ((after(name, RUNTIME "node/") != NULL) != of_node) continue;
        File *file = malloc(sizeof *file + name_length + 1);
        char *copy = malloc(length + 1);
        if (!file || !copy) fatal(JS_NULL);
        *file = (File){files, memcpy(copy, text, length + 1), length};
        memcpy(file->name, name, name_length + 1);
        files = file;
    }
}

void read_files(uint8_t *list, size_t length) {
    copy_files(list, list + length, false);
    if (find(RUNTIME "uses-node")) copy_files(list, list + length, true);
    free(list);
}

bool uses_process(void) { return find(RUNTIME "uses-process"); }

bool is_service_worker(void) { return find(RUNTIME "sloppy"); }

bool is_sloppy(const char *file) { return !after(file, RUNTIME) && is_service_worker(); }

void use_files(JSContext *js) { JS_SetModuleLoaderFunc(JS_GetRuntime(js), resolve, compile, NULL); }

void compile_script(JSContext *js) {
    File *entry = find(RUNTIME "main.js\nscript");
    if (entry && !compile(js, entry->text, NULL)) JS_FreeValue(js, JS_GetException(js));
}
