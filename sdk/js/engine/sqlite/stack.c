// Gives SQLite a stack of its own, because it never checks how much is left.
//
// A script may call it on a stack from `malloc` (see ../stack.c), where an overflow would overwrite the heap, and with
// it the page cache. SQLite's stack is at the start of the memory instead, where an overflow traps and so discards the
// turn. One is enough, because SQLite never calls JavaScript.
#include "database.h"

__asm__(".globaltype __stack_pointer, i32");

// This must not have a frame of its own in linear memory.
__attribute__((noinline)) int on_sqlite_stack(int (*function)(void *), void *argument) {
    uintptr_t previous;
    __asm__ volatile("global.get __stack_pointer\nlocal.set %0" : "=r"(previous));
    __asm__ volatile("local.get %0\nglobal.set __stack_pointer" : : "r"(SQLITE_STACK_BYTES) : "memory");
    int result = function(argument);
    __asm__ volatile("local.get %0\nglobal.set __stack_pointer" : : "r"(previous) : "memory");
    return result;
}
