//! One database's entry is held on every replica, and its neighbour is used meanwhile.

use super::super::Expect;
use super::scheduler::pair;
use super::*;
use orama_raft::QueueKey;

const COUNT: &str = "SELECT count(*) AS c FROM t";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_neighbour_writes_and_reads_on_every_replica_while_an_entry_is_held() {
    let (_sites, nodes) = three().await;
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
    let replicas = nodes.iter().map(|node| node.data().replica(group).unwrap());
    let replicas: Vec<_> = replicas.collect();
    let locks = replicas.iter().map(|r| r.keeper.locks.lock(&slow));
    let locks: Vec<_> = locks.collect();
    let data = nodes[0].data().clone();
    let insert = transaction(&slow, vec![op("INSERT INTO t VALUES (1)", Vec::new())]);
    tokio::spawn(async move { data.execute(insert, soon(10)).await });
    let queue = replicas[0].keeper.queue_of(&slow);
    let deadline = soon(30);
    let mut rows = 0;
    // Until the held entry is in the log, and once more.
    let mut is_held = false;
    while !is_held {
        assert!(Instant::now() < deadline, "the entry is never held");
        let last = replicas[0].group.view().last;
        let brief = Instant::now() + Duration::from_millis(100);
        is_held = !replicas[0].group.wait_applied_in(queue, last, brief).await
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

    // A read of the held database must not overtake the entry.
    let brief = Instant::now() + Duration::from_millis(300);
    let early = data.query(&slow, query(COUNT), ReadOptions::default(), brief);
    assert!(early.await.is_err());
    drop(locks);
    for node in &nodes {
        let count = read(node, &slow, COUNT, ReadOptions::default()).await;
        assert_eq!(count, r#"[{"c":1}]"#);
    }
    equal(&nodes[0], group, 3).await;
}
