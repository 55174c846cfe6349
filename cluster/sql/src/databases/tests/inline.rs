//! Inline reads of databases that are fenced, removed or idle.

use super::*;

const SQL: &str = "SELECT n FROM t";

fn inline(databases: &Databases, id: &DatabaseId) -> Option<Vec<u8>> {
    let deadline = Instant::now() + Duration::from_secs(20);
    let results = databases.read_inline(id, [(SQL, &[][..])].into_iter(), false, deadline);
    results.map(|mut results| results.remove(0).json)
}

#[test]
fn only_a_healthy_database_is_read_inline() {
    let dir = tempfile::tempdir().unwrap();
    let databases = open(dir.path());
    let [fenced, busy, removed] = ["fenced", "busy", "removed"].map(id);
    for (index, id) in (1..).zip([&fenced, &busy, &removed]) {
        assert_eq!(inline(&databases, id), None);
        write_ok(&databases, id, index, &["CREATE TABLE t AS SELECT 1 AS n"]);
        let runs = (1..=100).find(|_| {
            run_read(&databases, id, SQL).unwrap();
            inline(&databases, id).is_some_and(|rows| rows == br#"[{"n":1}]"#)
        });
        let statements = databases.statements(id);
        let counted = statements.iter().find(|known| known.sql == SQL).unwrap();
        assert_eq!(counted.runs, runs.unwrap() + 1);
    }

    databases.fence(&fenced, "by a test").unwrap();
    assert_eq!(inline(&databases, &fenced), None);
    databases.remove(&removed, 9).unwrap();
    assert_eq!(inline(&databases, &removed), None);

    // A connection that is in use when its database is fenced returns to the pool.
    let slot = databases.table.get(&busy).unwrap();
    let pooled = databases.readers.checkout_idle(&slot).unwrap();
    databases.fence(&busy, "by a test").unwrap();
    pooled.release();
    assert_eq!(inline(&databases, &busy), None);
}

#[test]
fn after_a_burst_each_database_keeps_one_connection_for_inline_reads() {
    let dir = tempfile::tempdir().unwrap();
    let databases = open_with(dir.path(), 3, 6);
    let readers = &databases.readers;
    let ids = ["first", "second"].map(id);
    let deadline = Instant::now() + Duration::from_secs(20);
    for (index, id) in (1..).zip(&ids) {
        write_ok(&databases, id, index, &["CREATE TABLE t AS SELECT 1 AS n"]);
        let slot = databases.table.get(id);
        for pooled in [(); 3].map(|()| readers.checkout(slot.as_ref(), deadline, &false.into())) {
            pooled.ok().unwrap().release();
        }
    }
    assert_eq!(readers.count(), 6);
    readers.age(Duration::from_secs(5));
    readers.close_old();
    assert_eq!(readers.count(), 2);
    for id in &ids {
        let slot = databases.table.get(id).unwrap();
        assert!(readers.checkout_idle(&slot).is_some());
    }
}
