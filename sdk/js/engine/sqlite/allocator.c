// Keeps SQLite's small allocations together.
//
// `malloc` would put each into one of the holes that are all over the snapshot, and an object pays for every memory
// page that it writes to.
#include "database.h"

#define POOLED_MAX 512
#define ALIGNMENT 8
#define CHUNK_BYTES (16 * 1024)

typedef struct Block {
    // Of the data, a multiple of ALIGNMENT.
    uint32_t size;
    struct Block *next_free;
    uint8_t data[];
} Block;

static Block *free_blocks[POOLED_MAX / ALIGNMENT + 1];
static uint8_t *chunk;
static size_t chunk_left;

static int round_up(int size) { return (size + ALIGNMENT - 1) & -ALIGNMENT; }

static Block *block_of(void *data) { return (Block *)data - 1; }

static Block *take_pooled(int size) {
    Block **list = &free_blocks[size / ALIGNMENT], *block = *list;
    if (block) {
        *list = block->next_free;
        return block;
    }
    size_t needed = sizeof *block + size;
    if (chunk_left < needed) {
        chunk = malloc(CHUNK_BYTES);
        chunk_left = chunk ? CHUNK_BYTES : 0;
        if (!chunk) return NULL;
    }
    chunk_left -= needed;
    return (Block *)(chunk + chunk_left);
}

static void *allocate(int size) {
    size = round_up(size);
    Block *block = size <= POOLED_MAX ? take_pooled(size) : malloc(sizeof *block + size);
    if (!block) return NULL;
    block->size = size;
    return block->data;
}

static void release(void *data) {
    Block *block = block_of(data);
    if (block->size > POOLED_MAX) return free(block);
    block->next_free = free_blocks[block->size / ALIGNMENT];
    free_blocks[block->size / ALIGNMENT] = block;
}

static int size_of(void *data) { return block_of(data)->size; }

static void *resize(void *data, int size) {
    size = round_up(size);
    if (size > POOLED_MAX && size_of(data) > POOLED_MAX) {
        Block *block = realloc(block_of(data), sizeof *block + size);
        if (!block) return NULL;
        block->size = size;
        return block->data;
    }
    void *moved = allocate(size);
    if (!moved) return NULL;
    memcpy(moved, data, size < size_of(data) ? size : size_of(data));
    release(data);
    return moved;
}

static int initialize(void *unused) { return SQLITE_OK; }

const sqlite3_mem_methods ALLOCATOR = {allocate, release, resize, size_of, round_up, initialize};
