/*
** Functions that the patches in fts5_patches.rs call. build.rs inserts this file into SQLite's source.
** Costs are in steps of about 40 ns. They are part of the replicated rules.
*/

/* Notes steps of work. Returns whether the progress handler is due (src/raw/search.rs). */
static int (*oramaMeter)(i64) = 0;

void orama_fts5_set_meter(int (*xMeter)(i64)){
  oramaMeter = xMeter;
}

/* Charges work, and checks the budget or deadline. Without a connection, the next call checks. */
static int oramaWork(sqlite3 *db, i64 nStep){
  int bDue = oramaMeter && oramaMeter(nStep);
  return bDue && db && db->xProgress && db->xProgress(db->pProgressArg) ? SQLITE_INTERRUPT : SQLITE_OK;
}

/* Tells the connection's owner that a full-text table is being connected. */
static void oramaConnecting(sqlite3 *db){
  u8 *pFlag = (u8*)sqlite3_get_clientdata(db, "orama_fts5");
  if( pFlag ) *pFlag = 1;
}

typedef int (*OramaTokenFunc)(void*, int, const char*, int, int, int);

typedef struct OramaTokens {
  sqlite3 *db;
  void *pCtx;
  OramaTokenFunc xToken;
} OramaTokens;

/* Charges for a token and passes it on. */
static int oramaToken(void *pTokens, int flags, const char *pToken, int nToken, int iStart, int iEnd){
  OramaTokens *p = (OramaTokens*)pTokens;
  int rc = oramaWork(p->db, 1);
  return rc ? rc : p->xToken(p->pCtx, flags, pToken, nToken, iStart, iEnd);
}

/* Sets what the next statement sees of its session, and where it may write token lists (src/raw/search.rs). */
void orama_begin_statement(sqlite3 *db, i64 iRowid, i64 nChange, int eTokenLists){
  db->oramaRowid = iRowid;
  if( nChange>=0 ) db->nChange = nChange;
  db->oramaTokenLists = eTokenLists;
}

/* Whether a document is a token list from a dump: 0x1d 0x1c, a separator, then tokens that each end with it. */
static int oramaIsTokenList(sqlite3 *db, const char *pText, int nText){
  Vdbe *p;
  if( nText<3 || pText[0]!=0x1d || pText[1]!=0x1c || db->oramaTokenLists==2 ) return 0;
  for(p=db->pVdbe; p && db->oramaTokenLists==1; p=p->pVNext){
    if( p->pFrame ) return 0;
  }
  return 1;
}

static int oramaSplitTokenList(OramaTokens *p, const char *pText, int nText){
  int rc = SQLITE_OK;
  int i, iStart = 3;
  for(i=3; rc==SQLITE_OK && i<nText; i++){
    if( pText[i]!=pText[2] ) continue;
    if( i>iStart ) rc = oramaToken(p, 0, &pText[iStart], i-iStart, iStart, i);
    iStart = i+1;
  }
  return rc;
}
