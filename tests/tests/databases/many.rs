//! Many namespaces, each with a database, on one node: what they cost in
//! memory and open files. The benchmark measures how fast the node is back.
//!
//! `ORAMA_SQL_NAMESPACES` sets how many; the benchmark `sql many` takes 2,000.

use std::time::Instant;

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::sql::many::{fill, open_files};
use orama_tests::{setting, size};

const ONE: Convergence = Convergence {
    members: 1,
    voters: 1,
};
/// Open files beside those of databases.
const FILES_BESIDE: usize = 150;
/// Each of a group's 64 open writers and 64 readers holds a file, its write-ahead log and the shared index.
const FILES_OF_DATABASES: usize = 4 * 128 * 3;
/// Of memory, for each database that is not in use; and for those that are.
const BYTES_EACH: u64 = 64 * 1024;
const BYTES_BESIDE: u64 = 400 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn many_databases_cost_little_and_survive_restarts() {
    let count = setting("ORAMA_SQL_NAMESPACES", size(80, 200)) as usize;
    let mut cluster = Cluster::start(1, Options::default().several_data_groups()).await;
    cluster.converged(ONE).await;
    let before = (
        cluster.node(0).resident_bytes(),
        open_files(cluster.node(0).pid()),
    );
    let began = Instant::now();
    let tenants = fill(cluster.node(0), count, 16).await;
    let made = began.elapsed();
    let filled = (
        cluster.node(0).resident_bytes(),
        open_files(cluster.node(0).pid()),
    );
    let took = cluster.node_mut(0).crash_and_restart().await;
    cluster.converged(ONE).await;
    let restarted = (
        cluster.node(0).resident_bytes(),
        open_files(cluster.node(0).pid()),
    );
    println!(
        "{count} databases made in {made:?}; memory {} -> {} MiB, {} after the restart; files {} -> {}, {} after the restart; ready after {took:?}",
        before.0 >> 20,
        filled.0 >> 20,
        restarted.0 >> 20,
        before.1,
        filled.1,
        restarted.1
    );
    assert!(
        filled.1 < FILES_BESIDE + FILES_OF_DATABASES,
        "{} open files",
        filled.1
    );
    let grown = filled.0.saturating_sub(before.0);
    assert!(
        grown < BYTES_BESIDE + BYTES_EACH * count as u64,
        "{grown} bytes more"
    );
    // A crash has the log applied again, with the same bound; after a clean stop nobody has asked
    // for a database yet.
    assert!(
        restarted.1 < FILES_BESIDE + FILES_OF_DATABASES,
        "{} open files after the restart",
        restarted.1
    );
    cluster.stop(0).await;
    let took = cluster.start_node(0).await;
    cluster.converged(ONE).await;
    let files = open_files(cluster.node(0).pid());
    println!("after a clean stop: ready after {took:?}, {files} files");
    assert!(files < before.1 + count, "{files} open files");
    for (at, tenant) in tenants.iter().enumerate() {
        let found = Database::of(tenant)
            .value("SELECT v FROM mine", vec![])
            .await;
        assert_eq!(found, format!("value-{at}"), "{}", tenant.namespace);
    }
}
