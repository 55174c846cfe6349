//! Many namespaces with a database each.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;

use super::Database;
use crate::{Node, Tenant};

/// Creates `count` namespaces, and returns them in order. Namespace N has a table `mine(v)` with the row `value-N`.
pub async fn fill(node: &Node, count: usize, concurrency: usize) -> Vec<Tenant> {
    let next = Arc::new(AtomicUsize::new(0));
    let workers = (0..concurrency.max(1)).map(|_| {
        let next = next.clone();
        async move {
            let mut created = Vec::new();
            loop {
                let index = next.fetch_add(1, Ordering::Relaxed);
                if index >= count {
                    return created;
                }
                let tenant = node.tenant(&format!("many-{index}")).await;
                let database = Database::for_tenant(&tenant);
                database
                    .exec("CREATE TABLE mine(v TEXT)", vec![])
                    .await
                    .done();
                let row = vec![json!(format!("value-{index}"))];
                database
                    .exec("INSERT INTO mine VALUES (?)", row)
                    .await
                    .done();
                created.push((index, tenant));
            }
        }
    });
    let mut all: Vec<_> = futures::future::join_all(workers)
        .await
        .into_iter()
        .flatten()
        .collect();
    all.sort_by_key(|(index, _)| *index);
    all.into_iter().map(|(_, tenant)| tenant).collect()
}

/// Counts the open file descriptors of a process.
pub fn open_files(pid: u32) -> usize {
    std::fs::read_dir(format!("/proc/{pid}/fd"))
        .expect("the node's open files")
        .count()
}
