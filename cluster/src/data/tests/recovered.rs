//! Databases that the metadata does not list after a recovery.

use std::collections::btree_map::Entry;

use super::*;
use crate::data::Expect;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orphan_cleanup_is_paused_until_the_recovery_marker_is_removed() {
    let site = TestNode::new("a");
    let node = site.start(site.options(&[], 1)).await.unwrap();
    settled(&node, 1).await;
    let mut ids = BTreeMap::new();
    for number in 0.. {
        if ids.len() == 2 {
            break;
        }
        let id = namespace(&[&node], &format!("space{number}")).await;
        if let Entry::Vacant(group) = ids.entry(group_of(&node, &id)) {
            write(&node, &id, "CREATE TABLE t (n INTEGER)").await;
            group.insert(id);
        }
    }
    let (paused_group, _) = ids.first_key_value().unwrap();
    let (other_group, _) = ids.last_key_value().unwrap();
    let marker = site.dir.path().join("recovered");
    std::fs::write(&marker, "").unwrap();
    let node_id = node.node_id().0.to_string();
    let set = node.data().set_register(
        *paused_group,
        "_orama/recovered",
        &node_id,
        Expect::Anything,
        soon(10),
    );
    set.await.unwrap();
    for id in ids.values() {
        let namespace = id.namespace.clone();
        change(&node, MetaCommand::DeleteNamespace { namespace }).await;
    }
    until("the other group drops its database", || {
        files_of(&site, *other_group).is_empty()
    })
    .await;
    assert_eq!(files_of(&site, *paused_group).len(), 1);
    std::fs::remove_file(marker).unwrap();
    until("the paused group drops its database", || {
        files_of(&site, *paused_group).is_empty()
    })
    .await;
    stop(vec![node]).await;
}
