// Changes to FTS5 that `build.rs` applies. OVERVIEW.md explains them under "Full-text search".
//
// They only affect databases with full-text tables. They decide what an entry costs and whether it fails, so they
// are part of the replicated rules: all members of a cluster must have the same.

/// Text that occurs once in SQLite's source, and its replacement, in which `@` stands for that text.
#[rustfmt::skip]
const FTS5_PATCHES: &[(&str, &str)] = &[
    // Connection state.
    ("const char **azConfig = (const char**)argv;", "@ oramaConnecting(db);"),
    ("bDb = (argc==6 && strlen(argv[1])==4", "oramaConnecting(db); @"),
    // Statements can read cursor ids, so they must not depend on earlier statements.
    ("pCsr->iCsrId = ++pGlobal->iNextId;", "if( pCsr->pNext==0 ) pGlobal->iNextId = 0; @"),
    // `PRAGMA data_version` differs between replicas, so the authorizer rejects it.
    ("if( p->pDataVersion==0 ){",
     "{ u32 v = 0; sqlite3_file_control(p->pConfig->db, p->pConfig->zDb, SQLITE_FCNTL_DATA_VERSION, &v); return v; } @"),
    // A flush leaves `changes()` alone.
    ("i64 iLastRowid = sqlite3_last_insert_rowid(p->pConfig->db);", "@ i64 nChange = p->pConfig->db->nChange;"),
    ("sqlite3_set_last_insert_rowid(p->pConfig->db, iLastRowid);", "@ p->pConfig->db->nChange = nChange;"),

    // The authorizer decides about the function behind `rank`. An UPDATE needs no rank for the rows that it changes.
    ("pAux = fts5FindAuxiliary(pTab, zRank);",
     r#"sqlite3 *db = pConfig->db;
        if( db->xAuth && db->xAuth(db->pAuthArg, SQLITE_FUNCTION, 0, zRank, 0, 0) ) return SQLITE_AUTH; @"#),
    ("if( pCsr->pRank || SQLITE_OK==(rc = fts5FindRankFunction(pCsr)) ){", "if( !sqlite3_vtab_nochange(pCtx) ) @"),
    // No trigger writes a shadow table, even if a statement of FTS5 fires it through a foreign key.
    ("assert( pTab->tabFlags & TF_Shadow );", "@ if( pParse->pToplevel ) return 1;"),

    // A tenant can make an index inconsistent, which must not look like a damaged file.
    ("p->rc = (rc==SQLITE_ERROR ? SQLITE_CORRUPT : rc);", "p->rc = (rc==SQLITE_ERROR ? FTS5_CORRUPT : rc);"),
    ("rc = SQLITE_CORRUPT;\n      }\n    }\n  }\n\n  *ppStmt = p->aStmt[eStmt];",
     "rc = FTS5_CORRUPT; } } } *ppStmt = p->aStmt[eStmt];"),
    ("if( tableSkipIntegrityCheck(pTab,pObjTab) ) continue;\n        if( IsOrdinaryTable(pTab) ) continue;",
     "if( isQuick ) continue; @"),

    // A merge into the oldest segment drops deleted terms, also if empty levels follow. A scrub relies on it.
    ("bOldest = (pLvlOut->nSeg==1 && pStruct->nLevel==iLvl+2);",
     "bOldest = pLvlOut->nSeg==1;
      { int i; for(i=iLvl+2; i<pStruct->nLevel; i++) if( pStruct->aLevel[i].nSeg ) bOldest = 0; }"),

    // DROP and RENAME forget the content table of `contentless_unindexed`.
    ("pConfig->eContent==FTS5_CONTENT_NORMAL ){\n    rc = fts5ExecPrintf(pConfig->db, 0,\n        \"DROP",
     "pConfig->eContent==FTS5_CONTENT_UNINDEXED || rc==SQLITE_OK && @"),
    ("pConfig->eContent==FTS5_CONTENT_NORMAL ){\n    fts5StorageRenameOne(",
     "pConfig->eContent==FTS5_CONTENT_UNINDEXED || @"),

    // Tokenizing, and token lists.
    ("if( pConfig->t.pApi1 ){\n        rc = pConfig->t.pApi1->xTokenize(",
     r#"OramaTokens tokens = { pConfig->db, pCtx, xToken };
        pCtx = &tokens; xToken = oramaToken;
        if( (rc = oramaWork(pConfig->db, 1 + nText/8)) ) return rc;
        if( flags==FTS5_TOKENIZE_DOCUMENT && pConfig->eContent!=FTS5_CONTENT_NORMAL
         && oramaIsTokenList(pConfig->db, pText, nText) ){
          return oramaSplitTokenList(&tokens, pText, nText);
        } @"#),
    // An index without positions does not know how long its documents were, and neither does its dump.
    ("if( rc==SQLITE_OK && p->aTotalSize[iCol-1]<0 ){",
     "if( pConfig->eDetail!=FTS5_DETAIL_FULL && p->aTotalSize[iCol-1]<0 ) p->aTotalSize[iCol-1] = 0; @"),

    // Other work within one step: pending terms, index pages, and the loops that can be quadratic.
    ("for(p=pHash->aSlot[iHash]; p; p=p->pHashNext){\n    char *zKey = fts5EntryKey(p);",
     "@ oramaWork(0, 1 + nToken/64);"),
    ("memset(ap, 0, sizeof(Fts5HashEntry*) * nMergeSlot);", "@ oramaWork(0, pHash->nSlot/8 + pHash->nEntry/2);"),
    ("pEntry->pScanNext = 0;", "@ oramaWork(0, 4);"),
    ("if( nByte<128 ) nByte = 128;", "@ oramaWork(0, nByte/16);"),
    ("rc = sqlite3_blob_read(p->pReader, aOut, nByte, 0);", "@ if( !rc ) rc = oramaWork(p->pConfig->db, nByte/16);"),
    ("p->zOut = sqlite3_mprintf(\"%z%.*s\", p->zOut, n, z);", "@ if( p->zOut ) oramaWork(0, strlen(p->zOut)/64);"),
    ("*pnInst = pCsr->nInstCount;", "@ rc = oramaWork(((Fts5Table*)pCsr->base.pVtab)->pConfig->db, *pnInst/4);"),
    ("if( iBest<0 ) break;\n",
     "@ if( (rc = oramaWork(((Fts5Table*)pCsr->base.pVtab)->pConfig->db, 1 + nIter/16)) ) break;"),
    ("Fts5ExprNode *pNext = pNode->apChild[0];", "@ oramaWork(0, pNode->nChild/8);"),
    ("if( nQuery>FTS5_MAX_TOKEN_SIZE ) nQuery = FTS5_MAX_TOKEN_SIZE;", "@ oramaWork(0, pExpr->nPhrase/8);"),
    ("pIter->base.pData = 0;", "@ oramaWork(0, pT->nIter/4);"),
    ("static int fts5ExprNearIsMatch(", "@sqlite3 *db, "),
    ("(i==1 || fts5ExprNearIsMatch(", "@pExpr->pConfig->db, "),
    ("iMax = a[0].reader.iPos;\n    do {", "@ if( (rc = oramaWork(db, 1 + pNear->nPhrase/8)) ) goto ismatch_out;"),

    // Memory. A query holds an iterator and pages for each term, and our allocator counts blocks from 8 KiB.
    ("i64 nAlloc = szData + nByte + FTS5_DATA_PADDING;", "@ nAlloc = MAX(nAlloc, 8192);"),
    ("SZ_FTS5ITER(nSlot) + ", "8192 + @"),

    // `e-mail` is a filter on the column `mail`. The error would look like one in the SQL, and quote the argument.
    ("\"no such column: %s\", z);", "\"fts5: syntax error\");"),

    // Limits on texts that are parsed in quadratic time.
    ("memset(&sParse, 0, sizeof(sParse));\n  sParse.bPhraseToAnd = bPhraseToAnd;",
     r#"if( strlen(zExpr)>4096 ){
          *pzErr = sqlite3_mprintf("a MATCH expression may have at most 4096 bytes");
          return SQLITE_ERROR;
        } @"#),
    ("sqlite3_int64 nArg = strlen(zArg) + 1;",
     r#"@ if( nArg>1025 ){
          *pzErr = sqlite3_mprintf("the tokenize option may have at most 1024 bytes");
          return SQLITE_ERROR;
        }"#),
];
