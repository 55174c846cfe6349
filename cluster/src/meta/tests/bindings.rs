//! A name that is bound to a deleted namespace reaches no later one.

use orama_proto::RequestId;
use orama_proto::command::{MetaCommand, MetaRejection};

use super::super::ProposeError;
use super::super::random_commands::deploy;
use super::{Node, create, func, ns, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_name_of_an_old_function_neither_reads_nor_changes_the_next_namespace() {
    let node = Node::new();
    let meta = node.open(5000).await;
    let name = func("hello");
    put(&meta, create("acme")).await;
    put(&meta, deploy(&ns("acme"), &name, 1)).await;
    let old = meta
        .resolve(&ns("acme"), &name, None)
        .unwrap()
        .namespace
        .clone();
    assert!(!meta.is_deleted(&old));
    put(
        &meta,
        MetaCommand::DeleteNamespace {
            namespace: old.clone(),
        },
    )
    .await;
    put(&meta, create("acme")).await;
    put(&meta, deploy(&ns("acme"), &name, 2)).await;

    assert!(meta.is_deleted(&old) && meta.resolve(&old, &name, None).is_none());
    let proposed = meta
        .propose(&RequestId::from("t"), deploy(&old, &name, 3))
        .await;
    assert!(matches!(
        proposed,
        Err(ProposeError::Rejected(MetaRejection::Missing { .. }))
    ));

    let copy = node.copy();
    let restarted = copy.open(5000).await;
    let current = restarted.resolve(&ns("acme"), &name, None).unwrap();
    assert_eq!(current.version, 1);
    assert!(current.namespace.binding() > old.binding());
}
