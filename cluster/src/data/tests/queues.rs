//! Blocks one database's entry on every replica, and checks that another database of the group keeps working.

use futures::stream::{FuturesUnordered, StreamExt as _};

use super::super::Expect;
use super::scheduler::pair;
use super::*;
use orama_raft::QueueKey;

const COUNT: &str = "SELECT count(*) AS c FROM t";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_entry_does_not_block_other_databases() {
    let (_sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let all: Vec<&Cluster> = nodes.iter().collect();
    let (slow, quick) = pair(&all).await;
    let group = group_of(&nodes[0], &slow);
    for id in [&slow, &quick] {
        write(&nodes[0], id, "CREATE TABLE t (n INTEGER)").await;
    }
    for node in &nodes {
        read(node, &slow, COUNT, ReadOptions::default()).await;
    }
    let replicas: Vec<_> = nodes
        .iter()
        .map(|node| node.data().replica(group).unwrap())
        .collect();
    let locks: Vec<_> = replicas
        .iter()
        .map(|r| r.machine.locks.lock(&slow))
        .collect();
    let data = nodes[0].data().clone();
    let insert = transaction(&slow, vec![op("INSERT INTO t VALUES (1)", Vec::new())]);
    tokio::spawn(async move { data.execute(insert, soon(10)).await });
    let queue = replicas[0].machine.queue_of(&slow);
    let deadline = soon(30);
    let mut rows = 0;
    // Until the blocked entry is in the log, and once more.
    let mut is_blocked = false;
    while !is_blocked {
        assert!(Instant::now() < deadline, "the entry is never blocked");
        let last = replicas[0].group.view().last;
        let short_deadline = Instant::now() + Duration::from_millis(100);
        is_blocked = !replicas[0]
            .group
            .wait_applied_in(queue, last, short_deadline)
            .await
            && replicas[0].group.behind_in(QueueKey::GROUP) == 0
            && replicas[0].group.behind_in(queue) > 0;
        for node in &nodes {
            let written = write(node, &quick, "INSERT INTO t VALUES (1)").await;
            rows += 1;
            let own_write = ReadOptions {
                at_least: written.index,
                ..at(ReadLevel::None)
            };
            for reader in &nodes {
                for options in [own_write, at(ReadLevel::Weak), ReadOptions::default()] {
                    let count = read(reader, &quick, COUNT, options).await;
                    assert_eq!(count, format!(r#"[{{"c":{rows}}}]"#));
                }
            }
        }
    }
    let data = nodes[1].data();
    let set = data.set_register(group, "k", "v", Expect::Anything, soon(10));
    set.await.unwrap();
    let value = nodes[2].data().register(group, "k", soon(10)).await;
    assert_eq!(value.unwrap().as_deref(), Some("v"));

    // A read of the blocked database must not overtake the entry.
    let short_deadline = Instant::now() + Duration::from_millis(300);
    let early = data.query(&slow, query(COUNT), ReadOptions::default(), short_deadline);
    assert!(early.await.is_err());
    drop(locks);
    for node in &nodes {
        let count = read(node, &slow, COUNT, ReadOptions::default()).await;
        assert_eq!(count, r#"[{"c":1}]"#);
    }
    replicas_agree(&nodes[0], group, 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backlog_behind_a_blocked_entry_does_not_stall_the_group() {
    let site = TestNode::new("a");
    let node = site.start(site.options(&[], 1)).await.unwrap();
    settled(&node, 1).await;
    let (slow, quick) = pair(&[&node]).await;
    let group = group_of(&node, &slow);
    write(&node, &slow, "CREATE TABLE t (n INTEGER)").await;
    let replica = node.data().replica(group).unwrap();
    let queue = replica.machine.queue_of(&slow);
    let lock = replica.machine.locks.lock(&slow);
    let data = node.data().clone();
    let insert = transaction(&slow, vec![op("INSERT INTO t VALUES (1)", Vec::new())]);
    tokio::spawn(async move { data.execute(insert, soon(10)).await });
    until("the entry is blocked", || replica.group.is_applying(queue)).await;

    // Send more than the apply queues hold. Writes beyond the scheduler's window and queue are rejected.
    let large = SqlValue::Text("x".repeat(1_000_000));
    let large = transaction(&slow, vec![op("INSERT INTO t VALUES (?)", vec![large])]);
    let mut flood: FuturesUnordered<_> = (0..48)
        .map(|_| node.data().execute(large.clone(), soon(10)))
        .collect();
    for _ in 0..32 {
        let rejected = flood.next().await.unwrap();
        assert!(matches!(rejected, Err(DataError::Busy(_))));
    }
    drop(flood);

    let namespace = slow.namespace.clone();
    change(&node, MetaCommand::DeleteNamespace { namespace }).await;
    node.data().drop_orphans(group).await;
    write(&node, &quick, "CREATE TABLE t (n INTEGER)").await;
    assert_eq!(files_of(&site, group).len(), 2);

    drop(lock);
    until("the entry is applied", || !replica.group.is_applying(queue)).await;
    node.data().drop_orphans(group).await;
    until("the database is dropped", || {
        files_of(&site, group).len() == 1
    })
    .await;
    stop(vec![node]).await;
}
