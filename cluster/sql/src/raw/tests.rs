use super::*;

/// The compile options of every release. A node with other options might apply an entry differently.
const RELEASE_OPTIONS: &str = "ATOMIC_INTRINSICS=1 DEFAULT_AUTOVACUUM DEFAULT_CACHE_SIZE=-64 DEFAULT_FILE_FORMAT=4 \
    DEFAULT_FOREIGN_KEYS DEFAULT_JOURNAL_SIZE_LIMIT=-1 DEFAULT_MMAP_SIZE=0 DEFAULT_PAGE_SIZE=4096 \
    DEFAULT_PCACHE_INITSZ=0 DEFAULT_RECURSIVE_TRIGGERS DEFAULT_SECTOR_SIZE=4096 DEFAULT_SYNCHRONOUS=2 \
    DEFAULT_WAL_AUTOCHECKPOINT=1000 DEFAULT_WAL_SYNCHRONOUS=2 DEFAULT_WORKER_THREADS=0 DIRECT_OVERFLOW_READ \
    ENABLE_API_ARMOR ENABLE_COLUMN_METADATA ENABLE_DBSTAT_VTAB ENABLE_FTS3 ENABLE_FTS3_PARENTHESIS ENABLE_FTS5 \
    ENABLE_LOAD_EXTENSION ENABLE_MATH_FUNCTIONS ENABLE_PREUPDATE_HOOK ENABLE_RTREE ENABLE_STAT4 HAVE_ISNAN \
    MALLOC_SOFT_LIMIT=1024 MAX_ATTACHED=10 MAX_COLUMN=2000 MAX_COMPOUND_SELECT=500 MAX_DEFAULT_PAGE_SIZE=8192 \
    MAX_EXPR_DEPTH=1000 MAX_FUNCTION_ARG=1000 MAX_LENGTH=1000000000 MAX_LIKE_PATTERN_LENGTH=50000 \
    MAX_MMAP_SIZE=0x7fff0000 MAX_PAGE_COUNT=0xfffffffe MAX_PAGE_SIZE=65536 MAX_SCHEMA=10000000 \
    MAX_SQL_LENGTH=1000000000 MAX_TRIGGER_DEPTH=1000 MAX_VARIABLE_NUMBER=32766 MAX_VDBE_OP=250000000 \
    MAX_WORKER_THREADS=8 MUTEX_PTHREADS SOUNDEX SYSTEM_MALLOC TEMP_STORE=1 THREADSAFE=1 USE_URI";

#[test]
fn sqlite_is_built_as_in_every_release() {
    register().unwrap();
    let conn = Connection::open_in_memory().unwrap();
    let mut statement = conn.prepare("PRAGMA compile_options").unwrap();
    let options: Vec<_> = statement
        .query_map([], |row| row.get::<_, String>(0))
        .unwrap()
        .map(Result::unwrap)
        .filter(|o| !o.starts_with("COMPILER="))
        .collect();
    assert_eq!(options.join(" "), RELEASE_OPTIONS);
}

#[test]
fn every_build_option_is_in_the_release_list() {
    for option in OPTIONS {
        let name = option.strip_prefix("SQLITE_").unwrap_or(option);
        assert!(RELEASE_OPTIONS.split(' ').any(|o| o == name), "{option}");
    }
}
