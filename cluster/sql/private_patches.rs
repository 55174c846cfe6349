// Patches for private connections (`src/private.rs`), in the notation of `fts5_patches.rs`. They change nothing for any
// other connection.

const PRIVATE_PATCHES: &[(&str, &str)] = &[
    (
        "u8 memVfs;                  /* VFS-implemented",
        "u8 oramaPrivate; @",
    ),
    // It changes pages of its snapshot without the write lock, so it never blocks the writer.
    (
        "rc = sqlite3WalBeginWriteTransaction(pPager->pWal);",
        "if( !pPager->oramaPrivate ) @",
    ),
    // It can neither commit nor spill. `raw::TOO_MANY_PAGES` is this code.
    (
        "pPager->aStat[PAGER_STAT_WRITE] += nList;",
        "if( pPager->oramaPrivate ) return SQLITE_FULL | (100<<8); @",
    ),
    (
        "SQLITE_PRIVATE Pager *sqlite3BtreePager(Btree *p){",
        "void orama_make_private(sqlite3 *db){ db->aDb[0].pBt->pBt->pPager->oramaPrivate = 1; } @",
    ),
];
