// Lets calls nest deeply, and turns an overflow into a RangeError.
//
// The engine has two stacks: one in linear memory, which it can measure, and the node's native stack of 512 KiB, whose
// overflow is a trap. A call uses up to 4 times as much native stack as linear stack, and other recursion up to 3 times
// (see patch 3 in ../patches/). Limiting the linear stack therefore also protects the native stack. A call beyond the
// limit continues on a new pair of stacks.
#include "engine.h"

// The parts of a stack that calls may use, and that any recursion may use. The rest is for unchecked C functions.
#define FOR_CALLS (72 * 1024)
#define FOR_RECURSION (128 * 1024)

uintptr_t stack_limit = FIRST_STACK_TOP - FOR_RECURSION, stack_call_limit = FIRST_STACK_TOP - FOR_CALLS;

typedef struct {
    CallFunction *call;
    JSContext *js;
    JSValueConst function, this, new_target, *arguments;
    int count, flags;
    uintptr_t stack_top;
    JSValue result;
} Call;

// Calls `orama_continue` on a new native stack. Returns false if the node provides none.
__attribute__((import_module("orama"), import_name("call_on_new_stack"))) bool call_on_new_stack(Call *call);

__asm__(".globaltype __stack_pointer, i32");

// This must not have a frame of its own in linear memory.
EXPORT("orama_continue") void orama_continue(Call *c) {
    uintptr_t previous;
    __asm__ volatile("global.get __stack_pointer\nlocal.set %0" : "=r"(previous));
    __asm__ volatile("local.get %0\nglobal.set __stack_pointer" : : "r"(c->stack_top) : "memory");
    c->result = c->call(c->js, c->function, c->this, c->new_target, c->count, c->arguments, c->flags);
    __asm__ volatile("local.get %0\nglobal.set __stack_pointer" : : "r"(previous) : "memory");
}

JSValue call_on_next_stack(CallFunction *call, JSContext *js, JSValueConst function, JSValueConst this,
                           JSValueConst new_target, int count, JSValueConst *arguments, int flags) {
    uint8_t *stack = malloc(STACK_BYTES);
    Call next = {call, js, function, this, new_target, arguments, count, flags, (uintptr_t)stack + STACK_BYTES};
    uintptr_t limit = stack_limit, call_limit = stack_call_limit;
    stack_limit = next.stack_top - FOR_RECURSION;
    stack_call_limit = next.stack_top - FOR_CALLS;
    bool was_called = stack && call_on_new_stack(&next);
    stack_limit = limit;
    stack_call_limit = call_limit;
    free(stack);
    return was_called ? next.result : JS_ThrowRangeError(js, "Maximum call stack size exceeded");
}
