// Zeroes the pages of a large deletion in the file, so that they need no memory, and those that the rollback of a
// savepoint has freed. See ../../patches/sqlite/.
//
// SQLite never reads the content of a leaf of its freelist. The host commits the zeros with the same turn.

#include "database.h"

// SQLite zeroes this many pages of a transaction itself, which saves the walk through the freelist.
#define ZEROED_AT_ONCE_MAX 2048
// In the file's header, and in a trunk page of the freelist. All are big-endian u32s, and pages count from 1.
#define FIRST_TRUNK_OFFSET 32
#define LEAF_COUNT_OFFSET 4
#define LEAVES_OFFSET 8

static uint32_t freed_count;
// A bit for each page.
static uint8_t *deferred;
static size_t deferred_bytes;

// Has the page zeroed if it is free after the commit. Returns false for lack of memory.
int zero_if_free(uint32_t page) {
    if (page / 8 >= deferred_bytes) {
        size_t bytes = page / 4 + 1;
        uint8_t *grown = realloc(deferred, bytes);
        if (!grown) return false;
        memset(grown + deferred_bytes, 0, bytes - deferred_bytes);
        deferred = grown;
        deferred_bytes = bytes;
    }
    deferred[page / 8] |= 1 << page % 8;
    return true;
}

// Returns whether `zero_freed_pages` takes care of the page.
int defer_zeroing(uint32_t page) { return ++freed_count > ZEROED_AT_ONCE_MAX && zero_if_free(page); }

static uint32_t number_at(const uint8_t *page, size_t offset) {
    uint32_t number;
    memcpy(&number, page + offset, sizeof number);
    return __builtin_bswap32(number);
}

static void zero_leaves(const uint8_t *trunk) {
    uint32_t count = number_at(trunk, LEAF_COUNT_OFFSET);
    for (size_t at = LEAVES_OFFSET; count > 0 && at < PAGE_BYTES; count--, at += 4) {
        uint32_t leaf = number_at(trunk, at);
        bool is_deferred = leaf / 8 < deferred_bytes && deferred[leaf / 8] >> leaf % 8 & 1;
        // SQLite has committed, so only a trap can undo the deletion.
        if (is_deferred && zero_page(leaf - 1) != SQLITE_OK) __builtin_trap();
    }
}

// A page may be in use again, after a rollback or an insert. So only the freelist says which are free.
void zero_freed_pages(void) {
    if (freed_count == 0 && !deferred) return;
    if (database && sqlite3_txn_state(database, "main") == SQLITE_TXN_WRITE) return;
    freed_count = 0;
    static uint8_t page[PAGE_BYTES];
    if (deferred && database && copy_page(0, page)) {
        uint32_t trunk = number_at(page, FIRST_TRUNK_OFFSET);
        for (; trunk != 0 && copy_page(trunk - 1, page); trunk = number_at(page, 0)) zero_leaves(page);
    }
    free(deferred);
    deferred = NULL;
    deferred_bytes = 0;
}
