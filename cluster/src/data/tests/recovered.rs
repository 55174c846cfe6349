//! Databases that the metadata does not list after a recovery.

use std::collections::btree_map::Entry;

use super::*;
use crate::data::Expect;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_databases_stay_until_the_operator_has_deleted_the_mark() {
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
    let (kept, _) = ids.first_key_value().unwrap();
    let (dropped, _) = ids.last_key_value().unwrap();
    let mark = site.dir.path().join("recovered");
    std::fs::write(&mark, "").unwrap();
    let by = node.node_id().0.to_string();
    let set = node
        .data()
        .set_register(*kept, "_orama/recovered", &by, Expect::Anything, soon(10));
    set.await.unwrap();
    for id in ids.values() {
        let namespace = id.namespace.clone();
        change(&node, MetaCommand::DeleteNamespace { namespace }).await;
    }
    until("the other one is dropped", || {
        files_of(&site, *dropped).is_empty()
    })
    .await;
    assert_eq!(files_of(&site, *kept).len(), 1);
    std::fs::remove_file(mark).unwrap();
    until("it is dropped too", || files_of(&site, *kept).is_empty()).await;
    stop(vec![node]).await;
}
