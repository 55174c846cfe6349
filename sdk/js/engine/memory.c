// Manages the end of the heap, and the undo log that restores the memory to its state before the top-level code.
#include <wasi/api.h>

#include "engine.h"

// A block of the memory as it was at the checkpoint.
typedef struct {
    uint8_t *at;
    uint8_t bytes[64];
} Block;

static uint64_t heap_end;
static uintptr_t checkpoint;
static Block *undo_log, *undo_log_end;

// Replaces libc's `sbrk`, which assumes that the heap ends where the memory ends. This version allows spare pages that
// `malloc` has not touched, and that the snapshot therefore omits.
void *sbrk(intptr_t increment) {
    uint64_t memory_end = (uint64_t)__builtin_wasm_memory_size(0) * PAGE;
    if (heap_end == 0) heap_end = memory_end;
    if (increment < 0) return (void *)-1;
    if (heap_end + increment > memory_end) {
        size_t pages = (heap_end + increment - memory_end + PAGE - 1) / PAGE;
        if (__builtin_wasm_memory_grow(0, pages) == (size_t)-1) return (void *)-1;
    }
    heap_end += increment;
    return (void *)(uintptr_t)(heap_end - increment);
}

void set_checkpoint(void) { checkpoint = heap_end; }

// Records the blocks that changed since the checkpoint, whose memory image the node provides on stdin. Avoids `malloc`,
// which would change the heap being compared.
bool write_undo_log(void) {
    uint8_t before[16 * 1024];
    Block *log = sbrk(0);
    for (uintptr_t start = 0; start < checkpoint; start += sizeof before) {
        __wasi_iovec_t whole = {before, sizeof before};
        __wasi_size_t read;
        if (__wasi_fd_read(0, &whole, 1, &read) != 0 || read != sizeof before) return false;
        for (size_t i = 0; start >= FIRST_STACK_TOP && i < sizeof before; i += sizeof log->bytes) {
            uint8_t *at = (uint8_t *)start + i;
            if (start + i >= checkpoint || memcmp(at, before + i, sizeof log->bytes) == 0) continue;
            Block *block = sbrk(sizeof *block);
            if (block == (void *)-1) return false;
            block->at = at;
            memcpy(block->bytes, before + i, sizeof block->bytes);
        }
    }
    undo_log = log;
    undo_log_end = sbrk(0);
    return true;
}

bool has_undo_log(void) { return undo_log; }

void undo_top_level(void) {
    for (Block *block = undo_log, *end = undo_log_end; block < end; block++)
        memcpy(block->at, block->bytes, sizeof block->bytes);
    // Reset these explicitly: they changed while the log was being written, so it may not cover them.
    heap_end = checkpoint;
    undo_log = NULL;
}
