//! Entries that finish out of log order, as the apply queues run them.

use super::*;
use crate::data::rebuild;
use orama_raft::{QueueKey, Route};

impl Bench {
    /// Commits an entry without applying it.
    fn commit(&mut self, command: &Command) -> Vec<CommittedEntry> {
        let mut bytes = command.encode().unwrap();
        self.keeper.stamp(&mut bytes).unwrap();
        self.log.0.lock().insert(self.next, bytes.clone());
        self.next += 1;
        vec![CommittedEntry {
            at: Self::at(self.next - 1),
            membership: None,
            command: Some(bytes),
            asked: true,
        }]
    }
}

#[test]
fn neither_the_floor_nor_a_rebuild_loses_entries_that_finish_out_of_order() {
    let (dir, log) = (tempfile::tempdir().unwrap(), Log::default());
    let (one, two) = (id("one"), id("two"));
    let mut bench = Bench::open(dir.path(), &log);
    bench.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        sql(&two, "CREATE TABLE t (n)"),
    ]);
    let _unfinished = bench.commit(&sql(&one, "INSERT INTO t VALUES (1)"));
    bench.keeper.fence(&two, "for a test").unwrap();
    let skipped = bench.commit(&sql(&two, "INSERT INTO t VALUES (1)"));
    bench.keeper.apply(skipped).unwrap();
    let queued = bench.commit(&sql(&two, "INSERT INTO t VALUES (2)"));
    rebuild::locally(&bench.keeper, &bench.keeper.databases().unwrap(), &two).unwrap();
    assert_eq!(bench.count(&two), r#"[{"c":1}]"#);
    let replies = bench.keeper.apply(queued).unwrap();
    assert!(committed(&Reply::decode(&replies[0]).unwrap()));
    bench.keeper.close();
    drop(bench);

    let mut again = Bench::open(dir.path(), &log);
    assert_eq!(again.next, 3, "the floor is before the unfinished entry");
    again.replay();
    assert_eq!(again.count(&one), r#"[{"c":1}]"#);
    assert_eq!(again.count(&two), r#"[{"c":2}]"#);
    again.keeper.close();
}

#[test]
fn only_transactions_of_live_databases_run_beside_other_entries() {
    let dir = tempfile::tempdir().unwrap();
    let mut bench = Bench::open(dir.path(), &Log::default());
    let (one, two) = (id("one"), id("two"));
    bench.apply(&[Command::Drop(two.clone())]);
    let route = |command: Command| bench.keeper.route(&command.encode().unwrap());
    let (own, group) = (bench.keeper.queue_of(&one), QueueKey::GROUP);
    assert_eq!(route(sql(&one, "SELECT 1")), Route::Queue(own));
    assert_eq!(route(Command::Drop(one.clone())), Route::Exclusive(own));
    assert_eq!(route(sql(&two, "SELECT 1")), Route::Queue(group));
    let set = register("k", "1", Expect::Anything);
    assert_eq!(route(set), Route::Queue(group));
    for byte in [0, 1] {
        let mut newer = sql(&one, "SELECT 1").encode().unwrap();
        newer[byte] = 77;
        assert_eq!(bench.keeper.route(&newer), Route::Exclusive(group));
    }
    bench.keeper.close();
}
