//! The lifecycle of databases: restarts, deleted namespaces, moving groups, modified files and full disks.

mod disks;
mod namespaces;
mod restarts;

use std::path::{Path, PathBuf};

use orama_tests::Tenant;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::{Database, replicas};

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

async fn three(options: Options) -> Cluster {
    let cluster = Cluster::start(3, options).await;
    cluster.converged(THREE_NODES).await;
    cluster
}

/// The tenant's database through a node.
fn database_via(cluster: &Cluster, node: usize, tenant: &Tenant) -> Database {
    Database::for_tenant(&cluster.node(node).client_for(tenant))
}

async fn all_caught_up(cluster: &Cluster, tenant: &Tenant) {
    for i in cluster.running() {
        replicas::caught_up(&database_via(cluster, i, tenant)).await;
    }
}

fn files_below(dir: &Path, found: &mut Vec<PathBuf>) {
    // Ignore errors, because a running node may delete files during the walk.
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            files_below(&path, found);
        } else {
            found.push(path);
        }
    }
}
