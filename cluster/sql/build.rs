//! Compiles SQLite with the options that this crate needs.
//!
//! rusqlite brings SQLite's source and compiles it too (libsqlite3-sys), but has no feature for these
//! options that works without libclang. It would take them from an environment variable, which whoever
//! installs the program would have to set: cargo does not read this repository's `.cargo/config.toml` then.
//!
//! So the same source is compiled once more. A linker takes a function from the first archive that has it,
//! and this crate's archive comes before that of libsqlite3-sys, because this crate uses that one.
//! `src/raw.rs` asks for every option before the first database is opened. What libsqlite3-sys compiles is
//! not used by a node, so the workspace's Cargo.toml does not optimise it.

use std::fs;
use std::path::Path;

include!("sqlite_options.rs");
include!("fts5_patches.rs");
include!("private_patches.rs");

/// SQLite's planner refines its estimates with integer arguments, as in `LIMIT ?`, and therefore compiles such a
/// statement again for every run. We remove that. Writes never reach it (QPSG), so replicas are not affected.
const READS_INTEGER_ARGUMENT: &str = "if( p->op==TK_VARIABLE && pParse!=0 ){";
/// The place of `fts5_hooks.c`: after SQLite's own types, before FTS5's functions.
const FTS5_BEGINS: &str = "#define FTS5_MAX_TOKEN_SIZE 32768";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Clippy links nothing.
    if cfg!(clippy) {
        return Ok(());
    }
    // Told by libsqlite3-sys, because this crate depends on it directly.
    let dir = std::env::var("DEP_SQLITE3_INCLUDE").map_err(|_| {
        "libsqlite3-sys does not say where SQLite's source is: is LIBSQLITE3_SYS_USE_PKG_CONFIG set?"
    })?;
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=sqlite_options.rs");
    println!("cargo::rerun-if-changed=fts5_patches.rs");
    println!("cargo::rerun-if-changed=fts5_hooks.c");
    println!("cargo::rerun-if-changed=private_patches.rs");
    let mut source = fs::read_to_string(Path::new(&dir).join("sqlite3.c"))?;
    let patches = [
        (READS_INTEGER_ARGUMENT, "if( 0 ){"),
        // What `orama_begin_statement` sets.
        (
            "i64 lastRowid;                /* ROWID",
            "i64 oramaRowid; int oramaTokenLists; @",
        ),
        (
            "sqlite3_result_int64(context, sqlite3_last_insert_rowid(db));",
            "sqlite3_result_int64(context, db->lastRowid ? db->lastRowid : db->oramaRowid);",
        ),
        (FTS5_BEGINS, concat!(include_str!("fts5_hooks.c"), "@")),
    ];
    for (old, new) in patches.iter().chain(FTS5_PATCHES).chain(PRIVATE_PATCHES) {
        let found: Vec<usize> = source.match_indices(old).map(|(at, _)| at).collect();
        let [at] = found[..] else {
            return Err(format!("the patch of `{old}` does not fit this version of SQLite").into());
        };
        source.replace_range(at..at + old.len(), &new.replace('@', old));
    }
    let patched = Path::new(&std::env::var("OUT_DIR")?).join("sqlite3.c");
    fs::write(&patched, source)?;
    let mut build = cc::Build::new();
    build.file(patched).warnings(false).debug(false);
    if std::env::var("PROFILE")? == "debug" {
        // This level compiles much faster, and is fast enough for tests.
        build.opt_level(1);
    }
    for option in OPTIONS {
        let (name, value) = option.split_once('=').unwrap_or((option, "1"));
        build.define(name, value);
    }
    // Not to be asked for; without it, times are computed under a lock.
    build.define("HAVE_LOCALTIME_R", "1");
    build.try_compile("orama_sqlite3")?;
    Ok(())
}
