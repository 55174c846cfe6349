// What the files of the engine share.
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "quickjs.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

// The bytes of a JavaScript value: of a Uint8Array as they are, of anything else as text in UTF-8.
typedef struct {
    const uint8_t *start;
    size_t length;
    // What has to be freed afterwards, if anything.
    const char *text;
} Bytes;

// Returns false when it has thrown an exception.
bool bytes_of(JSContext *js, JSValueConst value, Bytes *bytes);
void bytes_free(JSContext *js, Bytes *bytes);
// Makes a Uint8Array that owns memory from `malloc`.
JSValue bytes_adopt(JSContext *js, uint8_t *start, size_t length);

// Reads the call's input.
JSValue read_input(JSContext *js);
void write_all(int descriptor, const uint8_t *start, size_t length);

// Each adds its functions to an object.
void add_host_functions(JSContext *js, JSValueConst object);
void add_system_functions(JSContext *js, JSValueConst object);

// Has the context import the files of a script. The bytes must stay where they are.
void use_files(JSContext *js, const uint8_t *start, size_t length);

// Whether the script's top level is running. There is no call then.
extern bool at_top_level;
