// SQLite's operating system: one file, whose pages the host stores, a clock and random numbers.
#include <wasi/api.h>

#include "database.h"

// The most pages that the host reads at once, and how many are read at first. A small database has no more.
#define WINDOW_MAX 32
#define WINDOW_FIRST 8
// Where SQLite's header has the number of pages, as a big-endian u32.
#define PAGE_COUNT_OFFSET 28
#define UNIX_EPOCH_IN_JULIAN_MILLISECONDS 210866760000000

#define IMPORT(name) __attribute__((import_module("orama"), import_name(#name))) name
void IMPORT(durable_read_pages)(int32_t first, const uint8_t *buffer, size_t length);
int32_t IMPORT(durable_write_page)(int32_t number, const uint8_t *page, size_t length);

int rejected_write;

static uint32_t page_count;
// The pages that were read last.
static struct {
    uint32_t first, count;
    uint8_t pages[WINDOW_MAX][PAGE_BYTES];
} window;

static bool is_in_window(uint32_t number) { return number - window.first < window.count; }

static void read_window(uint32_t first, uint32_t count) {
    durable_read_pages(first, window.pages[0], count * PAGE_BYTES);
    window.first = first;
    window.count = count;
}

// Reads ahead further with each miss that follows closely on the window, and not at all after a jump.
static const uint8_t *page_at(uint32_t number) {
    if (!is_in_window(number)) {
        bool is_sequential = number - (window.first + window.count) <= window.count;
        uint32_t count = is_sequential ? 4 * window.count : 1;
        if (count > WINDOW_MAX) count = WINDOW_MAX;
        if (count > page_count - number) count = page_count - number;
        read_window(number, count);
    }
    return window.pages[number - window.first];
}

static int write_page(uint32_t number, const uint8_t *page) {
    int status = durable_write_page(number, page, PAGE_BYTES);
    if (status != 0) {
        rejected_write = status;
        return SQLITE_FULL;
    }
    if (is_in_window(number)) memcpy(window.pages[number - window.first], page, PAGE_BYTES);
    return SQLITE_OK;
}

int zero_page(uint32_t number) {
    static const uint8_t zeros[PAGE_BYTES];
    return write_page(number, zeros);
}

bool copy_page(uint32_t number, uint8_t *to) {
    if (number >= page_count) return false;
    memcpy(to, page_at(number), PAGE_BYTES);
    return true;
}

static int read_file(sqlite3_file *file, void *to, int length, sqlite3_int64 offset) {
    uint32_t number = offset / PAGE_BYTES, within = offset % PAGE_BYTES;
    if (within + length > PAGE_BYTES) return SQLITE_IOERR_READ;
    if (number >= page_count) {
        memset(to, 0, length);
        return SQLITE_IOERR_SHORT_READ;
    }
    memcpy(to, page_at(number) + within, length);
    return SQLITE_OK;
}

static int write_file(sqlite3_file *file, const void *page, int length, sqlite3_int64 offset) {
    if (length != PAGE_BYTES || offset % PAGE_BYTES != 0) return SQLITE_IOERR_WRITE;
    uint32_t number = offset / PAGE_BYTES;
    int code = write_page(number, page);
    if (code == SQLITE_OK && number >= page_count) page_count = number + 1;
    return code;
}

static int truncate_file(sqlite3_file *file, sqlite3_int64 size) {
    for (; page_count > size / PAGE_BYTES; page_count--)
        if (zero_page(page_count - 1) != SQLITE_OK) return SQLITE_IOERR_TRUNCATE;
    return SQLITE_OK;
}

static int file_size(sqlite3_file *file, sqlite3_int64 *size) {
    *size = (sqlite3_int64)page_count * PAGE_BYTES;
    return SQLITE_OK;
}

// The host makes a turn atomic and durable, and nothing else has the file. So there is nothing to sync or lock.
static int ignore(sqlite3_file *file, int flags) { return SQLITE_OK; }
static int close_file(sqlite3_file *file) { return SQLITE_OK; }
static int is_reserved(sqlite3_file *file, int *result) { return *result = 0, SQLITE_OK; }
static int control(sqlite3_file *file, int operation, void *argument) { return SQLITE_NOTFOUND; }
static int sector_size(sqlite3_file *file) { return PAGE_BYTES; }
static int characteristics(sqlite3_file *file) { return SQLITE_IOCAP_POWERSAFE_OVERWRITE; }

static int open_file(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *granted) {
    static const sqlite3_io_methods methods = {
        .iVersion = 1,
        .xClose = close_file,
        .xRead = read_file,
        .xWrite = write_file,
        .xTruncate = truncate_file,
        .xSync = ignore,
        .xFileSize = file_size,
        .xLock = ignore,
        .xUnlock = ignore,
        .xCheckReservedLock = is_reserved,
        .xFileControl = control,
        .xSectorSize = sector_size,
        .xDeviceCharacteristics = characteristics,
    };
    // Journals and temporary tables are in memory.
    file->pMethods = flags & SQLITE_OPEN_MAIN_DB ? &methods : NULL;
    if (!file->pMethods) return SQLITE_CANTOPEN;
    if (granted) *granted = flags;
    read_window(0, WINDOW_FIRST);
    memcpy(&page_count, window.pages[0] + PAGE_COUNT_OFFSET, sizeof page_count);
    page_count = __builtin_bswap32(page_count);
    return SQLITE_OK;
}

static int delete_file(sqlite3_vfs *vfs, const char *name, int sync) { return SQLITE_OK; }
static int exists(sqlite3_vfs *vfs, const char *name, int flags, int *result) { return *result = 0, SQLITE_OK; }

static int full_name(sqlite3_vfs *vfs, const char *name, int capacity, char *full) {
    sqlite3_snprintf(capacity, full, "%s", name);
    return SQLITE_OK;
}

// SQLite asks for its seed on first use, which is after the snapshot.
static int randomness(sqlite3_vfs *vfs, int length, char *bytes) {
    if (__wasi_random_get((uint8_t *)bytes, length) != 0) __builtin_trap();
    return length;
}

static int current_time(sqlite3_vfs *vfs, sqlite3_int64 *now) {
    __wasi_timestamp_t nanos;
    if (__wasi_clock_time_get(__WASI_CLOCKID_REALTIME, 1000, &nanos) != 0) return SQLITE_ERROR;
    *now = UNIX_EPOCH_IN_JULIAN_MILLISECONDS + nanos / 1000000;
    return SQLITE_OK;
}

int sqlite3_os_init(void) {
    static sqlite3_vfs vfs = {
        .iVersion = 2,
        .szOsFile = sizeof(sqlite3_file),
        .mxPathname = 64,
        .zName = "orama",
        .xOpen = open_file,
        .xDelete = delete_file,
        .xAccess = exists,
        .xFullPathname = full_name,
        .xRandomness = randomness,
        .xCurrentTimeInt64 = current_time,
    };
    return sqlite3_vfs_register(&vfs, true);
}

int sqlite3_os_end(void) { return SQLITE_OK; }
