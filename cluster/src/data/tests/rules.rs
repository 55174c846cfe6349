//! In a cluster of two releases, entries use rules that every member supports.

use orama_proto::topology::Release;

use super::super::command::Command;
use super::*;
use crate::membership::ClusterError;

/// The oldest release that forms a cluster with this one.
const OLD: &str = "0.3.23";

/// The rules of the group's last transaction on `node`.
fn last_rules(node: &Cluster, group: GroupId) -> Option<SqlRules> {
    let machine = node.data().0.machines.read().get(&group).cloned()?;
    let to = node.data().0.groups.get(group)?.applied_index();
    let mut last = None;
    let log = machine.log()?;
    log.commands(0, to, &mut |_, bytes| {
        if let (Command::Transaction(_), stamp) = Command::decode(bytes).unwrap() {
            last = Some(stamp.rules);
        }
        Ok(())
    })
    .unwrap();
    last
}

/// Writes to a table of the platform's own.
async fn write_platform_table(node: &Cluster, id: &DatabaseId) -> Result<Written, DataError> {
    let op = SqlOp {
        kind: OpKind::Own,
        sql: "UPDATE _orama_queue SET sequence = 7".into(),
        args: Vec::new(),
    };
    let deadline = Instant::now() + Duration::from_secs(10);
    let transaction = transaction(id, vec![op]);
    node.data().execute(transaction, deadline).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_uses_the_rules_of_its_oldest_member() {
    let sites: Vec<TestNode> = ["a", "b", "c"].map(TestNode::new).into();
    let starts = sites.iter().enumerate().map(|(n, site)| {
        let others: Vec<&TestNode> = sites.iter().filter(|o| o.id() != site.id()).collect();
        let mut options = site.options(&others, 3);
        if n == 2 {
            options.version = OLD.into();
        }
        site.start(options)
    });
    let mut nodes: Vec<Cluster> = futures::future::join_all(starts)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    settled(&nodes[0], 3).await;
    let id = namespace(&nodes.iter().collect::<Vec<_>>(), "acme").await;
    let group = group_of(&nodes[0], &id);
    write(&nodes[0], &id, "CREATE TABLE t(a)").await;
    write(&nodes[1], &id, "INSERT INTO t VALUES (1)").await;
    replicas_agree(&nodes[0], group, 3).await;
    for node in &nodes {
        assert_eq!(last_rules(node, group), Some(SqlRules::DeclaredTypes));
    }
    write_platform_table(&nodes[0], &id).await.unwrap();

    // Upgrade the last old node. It keeps its old entries, and new entries use the new rules.
    nodes.pop().unwrap().shutdown().await;
    nodes.push(sites[2].join(&[&sites[0]]).await);
    until("all nodes are upgraded", || {
        let is_upgraded = |n: &Cluster| n.topology().all_nodes_support(Release::V0_4);
        nodes.iter().all(is_upgraded)
    })
    .await;
    settled(&nodes[0], 3).await;
    write(&nodes[0], &id, "INSERT INTO t VALUES (2)").await;
    write(&nodes[2], &id, "DELETE FROM t WHERE a = 1").await;
    replicas_agree(&nodes[0], group, 3).await;
    for node in &nodes {
        assert_eq!(last_rules(node, group), Some(SqlRules::NEWEST));
    }

    write_platform_table(&nodes[1], &id).await.unwrap();
    replicas_agree(&nodes[0], group, 3).await;

    // An older release cannot join, because it could not apply the log.
    let joiner = TestNode::new("d");
    let mut options = joiner.options(&[&sites[0]], 0);
    options.version = OLD.into();
    match joiner.start(options).await {
        Err(ClusterError::Rejected(why)) => assert!(why.contains("a newer release"), "{why}"),
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("an old node was let in"),
    }
    stop(nodes).await;
}
