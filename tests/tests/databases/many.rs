//! The memory and open files that many databases need on one node. The benchmarks measure the restart time.
//!
//! `ORAMA_SQL_NAMESPACES` sets how many; the benchmark `sql/databases` takes 2,000.

use std::time::Instant;

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::sql::many::{fill, open_files};
use orama_tests::{setting, size};

const ONE_NODE: Convergence = Convergence {
    members: 1,
    voters: 1,
};
/// The allowance for open files other than databases.
const OTHER_FILES: usize = 150;
/// Each of a group's 64 open writers and 64 readers holds a file, its write-ahead log and the shared index.
const DATABASE_FILES: usize = 4 * 128 * 3;
/// The memory allowance for each idle database. `BASE_BYTES` covers the open databases.
const BYTES_PER_DATABASE: u64 = 64 * 1024;
const BASE_BYTES: u64 = 400 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn many_databases_cost_little_and_survive_restarts() {
    let count = setting("ORAMA_SQL_NAMESPACES", size(80, 200)) as usize;
    let mut cluster = Cluster::start(1, Options::default().several_data_groups()).await;
    cluster.converged(ONE_NODE).await;
    let before = (
        cluster.node(0).resident_bytes(),
        open_files(cluster.node(0).pid()),
    );
    let began = Instant::now();
    let tenants = fill(cluster.node(0), count, 16).await;
    let creation_time = began.elapsed();
    let filled = (
        cluster.node(0).resident_bytes(),
        open_files(cluster.node(0).pid()),
    );
    let took = cluster.node_mut(0).crash_and_restart().await;
    cluster.converged(ONE_NODE).await;
    let restarted = (
        cluster.node(0).resident_bytes(),
        open_files(cluster.node(0).pid()),
    );
    println!(
        "{count} databases made in {creation_time:?}; memory {} -> {} MiB, {} after the restart; files {} -> {}, {} after the restart; ready after {took:?}",
        before.0 >> 20,
        filled.0 >> 20,
        restarted.0 >> 20,
        before.1,
        filled.1,
        restarted.1
    );
    assert!(
        filled.1 < OTHER_FILES + DATABASE_FILES,
        "{} open files",
        filled.1
    );
    let grown = filled.0.saturating_sub(before.0);
    assert!(
        grown < BASE_BYTES + BYTES_PER_DATABASE * count as u64,
        "{grown} bytes more"
    );
    // After a crash, replaying the log opens databases, within the same bound. After a clean stop, none is opened until
    // it is used.
    assert!(
        restarted.1 < OTHER_FILES + DATABASE_FILES,
        "{} open files after the restart",
        restarted.1
    );
    cluster.stop(0).await;
    let took = cluster.start_node(0).await;
    cluster.converged(ONE_NODE).await;
    let files = open_files(cluster.node(0).pid());
    println!("after a clean stop: ready after {took:?}, {files} files");
    assert!(files < before.1 + count, "{files} open files");
    for (index, tenant) in tenants.iter().enumerate() {
        let found = Database::for_tenant(tenant)
            .value("SELECT v FROM mine", vec![])
            .await;
        assert_eq!(found, format!("value-{index}"), "{}", tenant.namespace);
    }
}
