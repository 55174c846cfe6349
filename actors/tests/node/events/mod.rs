//! Tests of pub/sub triggers, cron schedules, asynchronous invocations and nested calls.

mod calls;
mod expiry;
mod triggers;

use orama_proto::RequestId;

use crate::support::{Node, Settings, ns};

async fn start_node(settings: &Settings) -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), settings).await;
    let request = RequestId::random();
    let namespace = ns("tenant");
    let created = node
        .platform
        .admin()
        .create_namespace(&request, &namespace)
        .await;
    created.unwrap();
    (dir, node)
}
