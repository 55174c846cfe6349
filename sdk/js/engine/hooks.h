// The hooks that QuickJS calls once ../build/patches.rs is applied. Changing this file recompiles QuickJS.
#pragma once
#include "quickjs.h"

// Enlarges the function's frame in linear memory.
#define PAD_FRAME(bytes) \
    char padding[bytes]; \
    __asm__ volatile("" : : "r"(padding))

// Below `stack_limit` the stack has overflowed. Below `stack_call_limit`, calls continue on a new stack.
extern uintptr_t stack_limit, stack_call_limit;

typedef JSValue CallFunction(JSContext *js, JSValueConst function, JSValueConst this, JSValueConst new_target,
                             int count, JSValueConst *arguments, int flags);
JSValue call_on_next_stack(CallFunction *call, JSContext *js, JSValueConst function, JSValueConst this,
                           JSValueConst new_target, int count, JSValueConst *arguments, int flags);

// Returns the value of `error.stack` for these lines of frames.
JSValue stack_with_message(JSContext *js, JSValueConst error, const char *frames, size_t length);
// Whether that function has also defined an accessor, which formats the stack on first use.
bool has_late_stack(JSContext *js, JSValueConst error);

// Throws the ReferenceError for a global variable that does not exist.
JSValue throw_not_defined(JSContext *js, const char *name);

// Whether a module is compiled without strict mode.
bool is_sloppy(const char *file);

// Whether functions are compiled without their source text.
extern bool drops_source;

// Returns the source text to keep for a function that is being compiled. It has no terminating zero.
char *keep_source(JSContext *js, const uint8_t *start, size_t length);
void free_source(JSRuntime *runtime, char *source);

// Takes a callback, or undefined, and returns one that runs in the current context of `AsyncLocalStorage`.
JSValue with_async_context(JSContext *js, JSValue callback);
