//! Restore entries on real files.

use std::path::PathBuf;
use std::time::Duration;

use orama_proto::sql::{DatabaseId, SqlCode, SqlLimits, SqlRules, Stamp};
use orama_proto::{GroupId, Namespace, RequestId};
use xxhash_rust::xxh3::xxh3_128;

mod adoption;
mod disk_space;
mod side_effects;

use super::*;
use crate::{Databases, DatabasesOptions, Fenced, Item, Metrics, make_readable};

const EXPIRES: Timestamp = Timestamp(1_800_000_000_000_000);

fn id() -> DatabaseId {
    DatabaseId {
        namespace: Namespace::parse("acme").unwrap(),
        created_at: Timestamp(7),
    }
}

fn op(kind: OpKind, sql: &str) -> SqlOp {
    SqlOp {
        kind,
        sql: sql.to_owned(),
        args: Vec::new(),
    }
}

struct Replica {
    databases: Databases,
    dir: tempfile::TempDir,
    /// Every entry so far. The first has the index 1.
    log: Vec<SqlTransaction>,
    quota: u32,
    rules: SqlRules,
}

impl Replica {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let metrics = Metrics::register(&prometheus::Registry::new()).unwrap();
        let group = dir.path().join("group");
        let options = DatabasesOptions::default();
        let opened = Databases::open(&group, GroupId(1), options, &metrics);
        Self {
            databases: opened.unwrap().unwrap(),
            dir,
            log: Vec::new(),
            quota: 1 << 16,
            rules: SqlRules::NEWEST,
        }
    }

    fn items(&self) -> Vec<Item<'_>> {
        let items = self.log.iter().zip(1..).map(|(transaction, index)| Item {
            index,
            stamp: Stamp {
                clock: Timestamp(1_700_000_000_000_000 + index),
                seed: [7; 16],
                rules: self.rules,
            },
            transaction,
            needs_reply: true,
        });
        items.collect()
    }

    fn apply(&mut self, ops: Vec<SqlOp>) -> Result<SqlOutcome, Fenced> {
        self.log.push(SqlTransaction {
            database: id(),
            request_id: RequestId::random(),
            limits: SqlLimits {
                pages: self.quota,
                steps: 10_000_000,
            },
            ops,
        });
        let item = self.items().pop().unwrap();
        let mut applied = self.databases.apply(&id(), &[item]).unwrap()?;
        Ok(applied.remove(0).outcome.unwrap())
    }

    fn run(&mut self, kind: OpKind, statements: &[&str]) {
        for sql in statements {
            let outcome = self.apply(vec![op(kind, sql)]).unwrap();
            let committed = matches!(outcome, SqlOutcome::Committed(_));
            assert!(committed, "{sql}: {outcome:?}");
        }
    }

    fn write(&mut self, statements: &[&str]) {
        self.run(OpKind::Exec, statements);
    }

    /// The single value that a query returns, as JSON.
    fn value(&self, select: &str) -> String {
        let query = Query {
            sql: format!("SELECT ({select}) AS v"),
            args: Vec::new(),
            own: select.contains("_orama_"),
        };
        let deadline = Instant::now() + Duration::from_secs(60);
        let cancelled = Arc::default();
        let read = self
            .databases
            .read(&id(), &[query], 10, 1 << 20, deadline, &cancelled);
        let rows = read.unwrap().unwrap().remove(0).unwrap();
        let rows: serde_json::Value = serde_json::from_slice(&rows.json).unwrap();
        rows[0]["v"].to_string().replace('"', "")
    }

    /// The bytes of a copy of the database as it is now.
    fn copy(&self) -> Vec<u8> {
        let path = self.dir.path().join("copy.db");
        self.databases.backup(&id(), &path).unwrap().unwrap();
        make_readable(&path).unwrap();
        std::fs::read(path).unwrap()
    }

    fn receive(&self, past: &[u8], expires: Timestamp) -> RestoreFile {
        let path = self.dir.path().join("past.db");
        let sum = xxh3_128(past);
        std::fs::write(&path, past).unwrap();
        let version = crate::databases::scrub_version(&path).unwrap();
        let file = RestoreFile {
            sum,
            expires,
            version,
        };
        self.databases
            .restore_files()
            .keep(&id(), file, &path)
            .unwrap();
        file
    }

    fn restore(&mut self, past: &[u8], tables: &[&str]) -> Result<Timestamp, SqlError> {
        let file = self.receive(past, EXPIRES);
        let tables = tables.iter().map(|table| (*table).to_owned()).collect();
        Restore::undo_at(self.apply(vec![Restore { file, tables }.op()]).unwrap())
    }

    fn rejects(&mut self, past: &[u8], tables: &[&str], message: &str) {
        let error = self.restore(past, tables).unwrap_err();
        assert!(error.message.contains(message), "{tables:?}: {error}");
    }

    fn unneeded(&self, snapshot: u64, now: Timestamp) -> Vec<PathBuf> {
        self.databases
            .restore_files()
            .unneeded(snapshot, now)
            .unwrap()
    }
}

const SHOP: [&str; 12] = [
    "CREATE TABLE users(id INTEGER PRIMARY KEY, name TEXT)",
    "CREATE TABLE Orders(id INTEGER PRIMARY KEY AUTOINCREMENT, user REFERENCES users ON DELETE CASCADE, \
     twice AS (id * 2) STORED)",
    "CREATE INDEX orders_user ON orders(instr(user, '1'))",
    "CREATE TABLE log(line)",
    "CREATE TABLE tags(tag PRIMARY KEY, n) WITHOUT ROWID",
    "CREATE VIEW names AS SELECT name FROM main.users",
    "CREATE TRIGGER logged AFTER INSERT ON orders BEGIN INSERT INTO log VALUES (new.id); END",
    "INSERT INTO users VALUES (1, 'ann'), (2, 'bob')",
    "INSERT INTO orders(user) VALUES (1), (2), (2)",
    "DELETE FROM log WHERE line = 2",
    "INSERT INTO tags VALUES ('a', CAST(x'ff' AS TEXT))",
    "CREATE TABLE orama_wallet_sessions(id TEXT PRIMARY KEY, generation)",
];

fn shop() -> (Replica, Vec<u8>) {
    let mut replica = Replica::new();
    replica.write(&SHOP);
    let past = replica.copy();
    (replica, past)
}

#[test]
fn a_whole_restore_keeps_the_platforms_tables_current() {
    let (mut db, _) = shop();
    db.write(&["INSERT INTO orama_wallet_sessions VALUES ('s', 0)"]);
    db.run(OpKind::Own, &["UPDATE _orama_queue SET sequence = 1"]);
    let past = db.copy();
    db.run(OpKind::Own, &["UPDATE _orama_queue SET sequence = 2"]);
    db.write(&[
        "UPDATE orama_wallet_sessions SET generation = -1",
        "DROP TABLE orders",
        "ALTER TABLE users ADD COLUMN age",
        "CREATE TABLE later(a)",
    ]);
    let columns = "SELECT count(*) FROM pragma_table_info('users')";
    assert_eq!(db.value(columns), "3");
    let undo_at = db.restore(&past, &[]).unwrap();
    assert_eq!(undo_at, db.items().pop().unwrap().stamp.clock);
    assert_eq!(db.value(columns), "2");
    assert_eq!(db.value("SELECT sequence FROM _orama_queue"), "2");
    assert_eq!(
        db.value("SELECT generation FROM orama_wallet_sessions"),
        "-1"
    );
    // The writer knows the new schema, and still recognises the platform's tables by their text.
    db.write(&[
        "INSERT INTO orders(user) VALUES (1)",
        "CREATE TABLE later(b)",
    ]);
    assert_eq!(db.value("SELECT group_concat(rowid) FROM log"), "1,3,4");
    let triggers = "SELECT count(*) FROM sqlite_schema WHERE name = '_orama_events_added'";
    assert_eq!(db.value(triggers), "1");
}

#[test]
fn restored_tables_get_their_rows_and_schema_back_and_others_stay() {
    let (mut db, past) = shop();
    db.write(&[
        "INSERT INTO orders(user) VALUES (1)",
        "DELETE FROM orders",
        "DROP TRIGGER logged",
        "DROP INDEX orders_user",
        "ALTER TABLE orders ADD COLUMN note",
        "DROP TABLE tags",
        "UPDATE users SET name = 'cy' WHERE id = 2",
        "CREATE TABLE later(a)",
    ]);
    db.restore(&past, &["ORDERS", "tags", "later"]).unwrap();
    assert_eq!(db.value("SELECT group_concat(twice) FROM orders"), "2,4,6");
    assert_eq!(db.value("SELECT hex(n) FROM tags"), "FF");
    assert_eq!(db.value("SELECT group_concat(name) FROM names"), "ann,cy");
    let objects =
        "SELECT group_concat(name) FROM sqlite_schema WHERE name IN ('orders_user', 'later')";
    assert_eq!(db.value(objects), "orders_user");
    // The trigger did not fire for the restored rows, and the id 4 is not issued again.
    db.write(&["INSERT INTO orders VALUES (NULL, 1)"]);
    assert_eq!(db.value("SELECT group_concat(line) FROM log"), "1,3,4,5");
    db.restore(&past, &["log", "users"]).unwrap();
    assert_eq!(db.value("SELECT group_concat(rowid) FROM log"), "1,3");
    assert_eq!(db.value("SELECT count(*) FROM orders"), "4");
}

#[test]
fn a_rejected_restore_changes_nothing_and_says_what_to_do() {
    let (mut db, past) = shop();
    db.write(&[
        "DELETE FROM users WHERE id = 2",
        "INSERT INTO users VALUES (3, 'cy')",
        "INSERT INTO orders(user) VALUES (3)",
    ]);
    db.rejects(&past, &["orders"], "restore table \"users\" too");
    db.rejects(&past, &["users"], "restore table \"orders\" too");
    db.rejects(&past, &["nope"], "no table");
    db.rejects(&past, &["names"], "is a view");
    for own in ["_orama_state", "Orama_Wallet_Sessions", "sqlite_sequence"] {
        db.rejects(&past, &[own], "belongs to the platform");
    }
    let file = db.receive(&past, Timestamp(1));
    let tables = Vec::new();
    let late = db.apply(vec![Restore { file, tables }.op()]).unwrap();
    let late = Restore::undo_at(late).unwrap_err();
    assert_eq!(late.code, SqlCode::DeadlineExceeded);
    assert_eq!(db.value("SELECT group_concat(user) FROM orders"), "1,3");
    db.restore(&past, &["users", "orders"]).unwrap();
    assert_eq!(db.value("SELECT group_concat(user) FROM orders"), "1,2,2");
}

#[test]
fn restore_uses_the_quota_of_its_own_entry() {
    let mut db = Replica::new();
    db.write(&["CREATE TABLE t AS SELECT zeroblob(400000) AS a"]);
    let past = db.copy();
    db.write(&["DELETE FROM t"]);
    db.run(OpKind::Own, &[crate::COMPACT]);
    db.quota = 50;
    db.write(&["INSERT INTO t VALUES (1)"]);
    db.rejects(&past, &[], "exceed its quota");
    db.rejects(&past, &["t"], "exceed its quota");
    db.quota = 200;
    db.restore(&past, &[]).unwrap();
    assert_eq!(db.value("SELECT length(a) FROM t"), "400000");
    let oversized = vec![op(OpKind::Exec, "INSERT INTO t VALUES (zeroblob(900000))")];
    let oversized = Restore::undo_at(db.apply(oversized).unwrap()).unwrap_err();
    assert_eq!(oversized.code, SqlCode::StorageQuotaExceeded);
}

#[test]
fn full_text_tables_are_restored_with_their_indexes() {
    let mut db = Replica::new();
    db.write(&[
        "CREATE VIRTUAL TABLE notes USING fts5(body)",
        "INSERT INTO notes VALUES ('red fox'), ('red hen')",
        "CREATE TABLE posts(body)",
        "CREATE VIRTUAL TABLE search USING fts5(body, content = 'posts')",
        "INSERT INTO posts VALUES ('red fox'), ('red hen')",
        "INSERT INTO search(search) VALUES ('rebuild')",
    ]);
    let past = db.copy();
    let match_counts = |db: &Replica| {
        db.value(
            "SELECT (SELECT count(*) FROM notes('red')) || (SELECT count(*) FROM search('red'))",
        )
    };
    for tables in [&[][..], &["notes", "posts", "search"]] {
        db.write(&[
            "DELETE FROM notes WHERE rowid = 1",
            "DELETE FROM posts",
            "INSERT INTO search(search) VALUES ('rebuild')",
        ]);
        assert_eq!(match_counts(&db), "10");
        db.restore(&past, tables).unwrap();
        assert_eq!(match_counts(&db), "22");
    }
    db.rejects(&past, &["posts"], "restore table \"search\" too");
    db.rejects(&past, &["search"], "restore table \"posts\" too");
    db.rejects(&past, &["notes_data"], "part of a full-text table");
    db.write(&[
        "INSERT INTO notes VALUES ('red ant')",
        "INSERT INTO notes(notes, rank) VALUES ('integrity-check', 1)",
        "INSERT INTO search(search, rank) VALUES ('integrity-check', 1)",
    ]);
    assert_eq!(match_counts(&db), "32");

    // Its trigger would make every insert fail.
    db.write(&["CREATE TRIGGER indexed_post AFTER INSERT ON posts BEGIN
        INSERT INTO \"Search\"(rowid, body) VALUES (new.rowid, new.body); END"]);
    let past = db.copy();
    db.write(&["DROP TABLE search", "DROP TABLE posts"]);
    db.rejects(&past, &["posts"], "restore table \"search\" too");
    db.restore(&past, &["posts", "search"]).unwrap();
    db.write(&["INSERT INTO posts VALUES ('red ant')"]);
    assert_eq!(match_counts(&db), "33");
}

#[test]
fn a_scrub_invalidates_the_copies_from_before_it() {
    let (mut db, past) = shop();
    let file = db.receive(&past, EXPIRES);
    db.write(&["DELETE FROM tags"]);
    assert!(db.unneeded(0, Timestamp(0)).is_empty());
    db.run(OpKind::Own, &[crate::SCRUB]);
    let scrubbed = db.copy();
    db.receive(&scrubbed, EXPIRES);
    let unneeded = db.unneeded(0, Timestamp(0));
    assert_eq!(unneeded.len(), 1);
    std::fs::remove_file(&unneeded[0]).unwrap();

    // Its entry neither needs the copy nor brings the rows back.
    let tables = Vec::new();
    let late = db.apply(vec![Restore { file, tables }.op()]).unwrap();
    let error = Restore::undo_at(late).unwrap_err();
    assert!(error.message.contains("scrubbed"), "{error}");
    db.restore(&scrubbed, &[]).unwrap();
    db.rejects(&past, &[], "scrubbed");
    assert_eq!(db.value("SELECT count(*) FROM tags"), "0");
}

#[test]
fn restore_is_deterministic_across_batching_and_rebuilds() {
    let (mut db, past) = shop();
    db.write(&["DELETE FROM orders"]);
    db.restore(&past, &["orders"]).unwrap();
    db.write(&["DROP TABLE log"]);
    db.restore(&past, &[]).unwrap();
    db.write(&["INSERT INTO orders(user) VALUES (1)"]);
    let mark = db.databases.find(&id()).unwrap().mark;

    // A rebuild finds the copies that the entries have used.
    let mut staged = db.databases.stage(&id(), None).unwrap();
    staged.apply(&db.items()).unwrap();
    assert_eq!(staged.mark(), mark);

    let other = Replica::new();
    other.receive(&past, EXPIRES);
    let items = db.items();
    let first_restore = SHOP.len() + 2;
    let (early, late) = items.split_at(first_restore);
    other.databases.apply(&id(), early).unwrap().unwrap();
    other.receive(&past, EXPIRES);
    other.databases.apply(&id(), late).unwrap().unwrap();
    assert_eq!(other.databases.find(&id()).unwrap().mark, mark);
    // Skip the file header, whose change counter depends on batching.
    assert!(other.copy()[100..] == db.copy()[100..]);
}

#[test]
fn a_missing_or_corrupt_copy_fences_the_database() {
    for why in ["missing", "corrupt"] {
        let (mut db, past) = shop();
        let file = db.receive(&past, EXPIRES);
        let path = db.unneeded(0, Timestamp(u64::MAX)).remove(0);
        match why {
            "missing" => std::fs::remove_file(path).unwrap(),
            _ => std::fs::write(path, &past[..4096]).unwrap(),
        }
        let tables = Vec::new();
        let fenced = db.apply(vec![Restore { file, tables }.op()]).unwrap_err();
        assert!(fenced.why.contains(why), "{fenced}");
        assert!(db.unneeded(u64::MAX, Timestamp(u64::MAX)).is_empty());
    }
}

#[test]
fn a_copy_is_kept_until_no_entry_can_need_it() {
    let (mut db, past) = shop();
    let much_later = Timestamp(EXPIRES.0 * 2);
    db.restore(&past, &[]).unwrap();
    let index = db.log.len() as u64;
    assert!(db.unneeded(index - 1, much_later).is_empty());
    assert_eq!(db.unneeded(index, Timestamp(0)).len(), 1);
    // The entry for this copy never comes.
    db.receive(&past, EXPIRES);
    assert!(db.unneeded(0, EXPIRES).is_empty());
    assert_eq!(db.unneeded(0, much_later).len(), 1);
    assert_eq!(db.databases.restore_files().owners().unwrap(), [id(), id()]);
    db.databases.remove(&id(), index + 1).unwrap();
    assert_eq!(db.unneeded(0, Timestamp(0)).len(), 2);
}
