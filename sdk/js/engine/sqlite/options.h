// How SQLite is compiled. The build puts this file before the amalgamation, so changing it recompiles SQLite.

// The only file system is vfs.c.
#define SQLITE_OS_OTHER 1
#define SQLITE_THREADSAFE 0
#define SQLITE_TEMP_STORE 3
#define SQLITE_OMIT_WAL 1
#define SQLITE_OMIT_AUTOINIT 1
#define SQLITE_OMIT_DEPRECATED 1
#define SQLITE_OMIT_DESERIALIZE 1
#define SQLITE_OMIT_LOAD_EXTENSION 1
#define SQLITE_OMIT_PROGRESS_CALLBACK 1
#define SQLITE_OMIT_SHARED_CACHE 1
#define SQLITE_OMIT_TRACE 1
#define SQLITE_OMIT_UTF16 1
#define SQLITE_UNTESTABLE 1

// As in workerd.
#define SQLITE_ENABLE_FTS5 1
#define SQLITE_ENABLE_MATH_FUNCTIONS 1
#define SQLITE_ENABLE_RTREE 1
#define SQLITE_DEFAULT_FOREIGN_KEYS 1
#define SQLITE_MAX_ALLOCATION_SIZE (16 * 1024 * 1024)
#define SQLITE_PRINTF_PRECISION_LIMIT 100000

// The size of a stored page. It is part of the stored format.
#define SQLITE_DEFAULT_PAGE_SIZE 1024
// A freed page becomes zeros, which are not stored.
#define SQLITE_SECURE_DELETE 1

// A node has thousands of live objects, so allocate nothing in advance.
#define SQLITE_DEFAULT_CACHE_SIZE -256
#define SQLITE_DEFAULT_PCACHE_INITSZ 0
#define SQLITE_DEFAULT_MEMSTATUS 0
#define SQLITE_OMIT_LOOKASIDE 1
