//! Replicas with full-text tables stay equal, however they batch entries and whenever they reopen the file.

use std::collections::HashSet;

use super::*;
use crate::COMPACT;

/// `#` becomes a number, and `$` some words.
const STATEMENTS: &[&str] = &[
    "INSERT INTO own VALUES ('$', '$')",
    "INSERT INTO own(rowid, a) VALUES (#, '$')",
    "INSERT OR REPLACE INTO own(rowid, a) VALUES (#, '$'), (# - 1, '$')",
    "INSERT OR IGNORE INTO own(rowid, a) VALUES (#, '$')",
    "INSERT OR ROLLBACK INTO own(rowid, a) VALUES (#, '$')",
    "INSERT OR FAIL INTO own(rowid, a) VALUES (NULL, '$'), (#, '$')",
    "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 9 * #)
     INSERT INTO own SELECT hex(randomblob(40)), '$' FROM c",
    "UPDATE own SET b = '$' WHERE own MATCH 'w#'",
    "DELETE FROM own WHERE own MATCH 'w#*'",
    "DELETE FROM own WHERE rowid % 3 = # % 3",
    "INSERT INTO own(own) VALUES ('optimize')",
    "INSERT INTO own(own) VALUES ('rebuild')",
    "INSERT INTO own(own) VALUES ('integrity-check')",
    "INSERT INTO own(own, rank) VALUES ('merge', # - 5)",
    "INSERT INTO own(own, rank) VALUES ('automerge', #)",
    "INSERT INTO own(own, rank) VALUES ('pgsz', 64 * #)",
    "INSERT INTO own(own, rank) VALUES ('secure-delete', # % 2)",
    "INSERT INTO own(own, rank) VALUES ('hashsize', 100 * #)",
    "SELECT rowid, own, snippet(own, -1, '[', ']', '', 3) AS s FROM own('w# OR NEAR(w1 w2)')",
    "SELECT own FROM own('*reads')",
    "SELECT rank FROM own('w#')",
    "SELECT * FROM terms LIMIT 20",
    "SELECT count(*) AS n, sum(length(block)) AS bytes FROM own_data",
    "INSERT INTO notes(body) VALUES ('$')",
    "INSERT INTO notes VALUES (#, '$')",
    "DELETE FROM notes WHERE id = #",
    "UPDATE notes SET body = '$' WHERE id = #",
    "SELECT * FROM shown LIMIT 1",
    "SELECT body FROM ext('w#')",
    "INSERT INTO ext(ext) VALUES ('rebuild')",
    "INSERT INTO ext(ext, rowid, body) VALUES ('delete', #, '$')",
    "INSERT INTO bare(rowid, a) VALUES (#, '$')",
    "INSERT INTO bare(bare, rowid, a) VALUES ('delete', #, '$')",
    "INSERT INTO bare(bare) VALUES ('delete-all')",
    "REPLACE INTO erasable(rowid, a) VALUES (#, '$')",
    "DELETE FROM erasable WHERE rowid = #",
    "CREATE VIRTUAL TABLE extra USING fts5(a)",
    "INSERT INTO extra VALUES ('$')",
    "ALTER TABLE extra RENAME TO renamed",
    "DROP TABLE IF EXISTS renamed",
    "DROP TABLE IF EXISTS extra",
    "CREATE TABLE IF NOT EXISTS plain AS SELECT a FROM own('w#')",
    "INSERT INTO plain VALUES (zeroblob(9000 * #))",
    "DROP TABLE IF EXISTS plain",
    "ANALYZE",
    "SELECT changes() AS c, last_insert_rowid() AS l",
];

pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 += 1;
        xxhash_rust::xxh3::xxh3_64(&self.0.to_le_bytes()) as usize % end
    }

    pub(super) fn statement(&mut self) -> SqlOp {
        let sql = STATEMENTS[self.below(STATEMENTS.len())];
        let words: String = (0..self.below(30))
            .map(|_| format!("w{} ", self.below(40)))
            .collect();
        let number = self.below(12).to_string();
        exec(&sql.replace('#', &number).replace('$', &words))
    }

    pub(super) fn entry(&mut self) -> SqlTransaction {
        if self.below(60) == 0 {
            return transaction(vec![op(OpKind::Own, COMPACT, vec![])]);
        }
        let mut entry = transaction((0..=self.below(3)).map(|_| self.statement()).collect());
        match self.below(4) {
            0 => entry.limits.steps = self.below(6000) as u64,
            // No page may be added.
            1 => entry.limits.pages = 1,
            _ => {}
        }
        entry
    }
}

/// The owner and the number of cells of every page.
pub(super) fn pages(db: &Db) -> String {
    let sql = "SELECT group_concat(pageno || name || path || ncell || ' ' || payload)
        || (SELECT * FROM pragma_page_count) FROM dbstat";
    let conn = rusqlite::Connection::open(db.path()).unwrap();
    conn.query_row(sql, [], |row| row.get(0)).unwrap()
}

/// `ORAMA_SEARCH_SEEDS` sets the number of logs.
#[test]
fn search_does_not_depend_on_batching_or_reopening() {
    let seeds = std::env::var("ORAMA_SEARCH_SEEDS").map_or(4, |seeds| seeds.parse().unwrap());
    let mut endings = HashSet::new();
    for seed in 0..seeds {
        let mut random = Random(seed << 32);
        let entries: Vec<SqlTransaction> = (0..200).map(|_| random.entry()).collect();
        let items: Vec<Item<'_>> = (3..).zip(&entries).map(|(i, t)| item(i, t)).collect();

        let mut fresh = database();
        let mut expected = Vec::new();
        for item in &items {
            fresh.writer = Writer::open(&fresh.path(), random.below(10) == 0).unwrap();
            let applied = fresh.writer.apply(&[*item]).unwrap().remove(0);
            endings.insert(match &applied.outcome {
                Some(SqlOutcome::RolledBack { error, .. }) => error.code.as_str(),
                _ => "committed",
            });
            expected.push((applied, meter::left()));
        }

        for longest in [1, 8, items.len()] {
            let mut warm = database();
            let mut at = 0;
            while at < items.len() {
                let end = items.len().min(at + 1 + random.below(longest));
                for applied in warm.writer.apply(&items[at..end]).unwrap() {
                    assert_eq!(applied, expected[at].0, "seed {seed}: {:?}", entries[at]);
                    at += 1;
                }
                let last = &entries[end - 1];
                if last.ops[0].kind != OpKind::Own {
                    assert_eq!(meter::left(), expected[end - 1].1, "seed {seed}: {last:?}");
                }
            }
            assert_eq!(pages(&warm), pages(&fresh), "seed {seed}");
        }
        // No failed entry has left terms behind.
        fresh.next += items.len() as u64;
        let check = "INSERT INTO own(own) VALUES ('integrity-check')";
        let outcome = run_large(&mut fresh, vec![exec(check)]);
        assert!(matches!(outcome, SqlOutcome::Committed(_)), "seed {seed}");
    }
    for ending in [
        "committed",
        SqlCode::ConstraintViolation.as_str(),
        SqlCode::DeadlineExceeded.as_str(),
        SqlCode::InvalidArgument.as_str(),
        SqlCode::StorageQuotaExceeded.as_str(),
    ] {
        assert!(endings.contains(ending), "{ending} of {endings:?}");
    }
}

/// The budget can end anywhere in an insert, its flush and the merge that follows.
#[test]
fn an_entry_that_runs_out_of_steps_leaves_nothing() {
    let mut db = database();
    db.done(execs(&[
        "INSERT INTO own(own, rank) VALUES ('crisismerge', 2)",
    ]));
    let before = dump(&db.path());
    let mut entry = transaction(execs(&[
        "INSERT INTO own VALUES (hex(zeroblob(9000)), 'green fox')",
        "INSERT INTO notes(body) VALUES ('cats')",
    ]));
    entry.limits.steps = 0;
    while let SqlOutcome::RolledBack { error, .. } = db.apply(&entry).unwrap() {
        assert_eq!(error.code, SqlCode::DeadlineExceeded, "{error}");
        assert_eq!(dump(&db.path()), before, "{:?}", entry.limits);
        entry.limits.steps += 97;
    }
    assert!(entry.limits.steps > 2000);
    db.done(execs(&["INSERT INTO own(own) VALUES ('integrity-check')"]));
}

#[test]
fn a_database_over_its_quota_does_not_grow_after_a_compaction() {
    let mut db = database();
    let insert = "INSERT INTO own(a) VALUES (hex(randomblob(20000)))";
    let fill = "CREATE TABLE big AS SELECT zeroblob(500000) AS a";
    db.done(execs(&[fill, "DROP TABLE big"]));
    let over_quota = |sql| {
        let mut entry = transaction(vec![exec(sql)]);
        entry.limits.pages = 1;
        entry
    };
    db.apply(&over_quota("SELECT 1")).unwrap();
    db.done(vec![op(OpKind::Own, COMPACT, vec![])]);
    let outcome = db.apply(&over_quota(insert)).unwrap();
    let SqlOutcome::RolledBack { error, .. } = outcome else {
        panic!("the database grew");
    };
    assert_eq!(error.code, SqlCode::StorageQuotaExceeded);
}
