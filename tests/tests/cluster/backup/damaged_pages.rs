//! A damaged page of a database reaches no backup and no new member, as long as an intact copy exists.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Node, Rng, Tenant, eventually, seed, size};
use serde_json::Value;

use super::{PARTIAL, operator};

const FOUND: &str = "orama_sql_damage_found_total";
const DAMAGED: &str = "orama_sql_damaged";
const PAGE_BYTES: usize = 4096;
/// The first byte of each kind of b-tree page.
const B_TREE_PAGES: [u8; 4] = [2, 5, 10, 13];
const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

fn options() -> Options {
    Options {
        args: vec!["--snapshot-every".into(), "1".into()],
        // The tests name the files and metrics of group 1.
        env: vec![("ORAMA_DATA_GROUPS".into(), "1".into())],
        allowed: ["is damaged", "is fenced"].map(String::from).into(),
        ..Options::default()
    }
}

/// Repeats a write through changes of the leader.
async fn write(tenant: &Tenant, sql: &str) {
    let database = Database::for_tenant(tenant);
    eventually(async || {
        database
            .exec(sql, Vec::new())
            .await
            .ok()
            .ok_or(format!("{sql} fails"))
    })
    .await;
}

/// Every row of the table, and every entry of its index.
async fn rows(tenant: &Tenant) -> Vec<Value> {
    let sql = "SELECT n, text FROM archive NOT INDEXED UNION ALL SELECT n, text FROM archive INDEXED BY by_text WHERE text > ''";
    let database = Database::for_tenant(tenant);
    eventually(async || {
        database
            .query(sql, Vec::new())
            .await
            .ok()
            .ok_or("the read fails".into())
    })
    .await
}

/// Creates `shop`, with a table that nothing reads, and its neighbour `zoo`.
async fn create_shop(node: &Node) -> Tenant {
    write(
        &node.tenant("zoo").await,
        "CREATE TABLE IF NOT EXISTS animals(name)",
    )
    .await;
    let shop = node.tenant("shop").await;
    for sql in [
        "CREATE TABLE IF NOT EXISTS visits(n)",
        "CREATE TABLE IF NOT EXISTS archive(n INTEGER PRIMARY KEY, text)",
        "CREATE INDEX IF NOT EXISTS by_text ON archive(text)",
        "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 1000) \
         REPLACE INTO archive SELECT n, hex(randomblob(40)) FROM c",
    ] {
        write(&shop, sql).await;
    }
    shop
}

/// Writes until a node has replaced both of its snapshots.
async fn replace_snapshots(node: &Node, shop: &Tenant) {
    const BUILT: &str = r#"orama_raft_snapshots_total{group="data-1",result="built"}"#;
    let shop = node.client_for(shop);
    let goal = node.metric(BUILT).await + 2.0;
    eventually(async || {
        for _ in 0..10 {
            write(&shop, "INSERT INTO visits VALUES (1)").await;
        }
        (node.metric(BUILT).await >= goal)
            .then_some(())
            .ok_or("no snapshot".into())
    })
    .await;
}

fn files_of_shop(node: &Node, folder: &str) -> Vec<PathBuf> {
    fs::read_dir(node.data_dir().join("databases/00000001").join(folder))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| {
            let name = path.file_name().unwrap().to_str().unwrap();
            name.starts_with("shop") && name.ends_with(".db")
        })
        .collect()
}

/// Zeroes a random b-tree page of `archive` or its index, on a stopped node.
fn zero_a_page(node: &Node, rng: &mut Rng) {
    let path = &files_of_shop(node, "live")[0];
    let first: u32 = rusqlite::Connection::open(path)
        .unwrap()
        .query_row(
            "SELECT rootpage - 1 FROM sqlite_schema WHERE name = 'archive'",
            [],
            |row| row.get(0),
        )
        .unwrap();
    let bytes = fs::read(path).unwrap();
    // The rows take more than this, so later pages of `visits` are left out.
    let pages = (first as usize..).take(40).map(|page| page * PAGE_BYTES);
    let offset = rng.pick(&Vec::from_iter(
        pages.filter(|at| B_TREE_PAGES.contains(&bytes[*at])),
    ));
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(&[0; PAGE_BYTES], offset as u64).unwrap();
}

async fn replace_member(cluster: &mut Cluster, via: usize, old: usize) {
    cluster.add().await;
    cluster.begin_leave(via, old).await.unwrap();
    cluster.await_left(via, old).await;
}

async fn restored_rows(shop: &Tenant, arguments: &[&str]) -> Vec<Value> {
    let node = Node::start().await;
    let output = operator(&node).run(arguments).await;
    assert!([0, PARTIAL].contains(&output.code), "{output:?}");
    rows(&node.client_for(shop)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zeroed_page_costs_no_row_through_snapshots_backups_and_new_members() {
    let mut rng = Rng::new(seed());
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let mut cluster = Cluster::start(3, options()).await;
    cluster.converged(THREE_NODES).await;
    let shop = create_shop(cluster.node(0)).await;
    let expected = rows(&shop).await;
    let victim = rng.below(3) as usize;
    replace_snapshots(cluster.node(victim), &shop).await;
    // A snapshot and a backup take turns in meeting the damage first.
    for round in 0..size(2, 8) {
        cluster.stop(victim).await;
        zero_a_page(cluster.node(victim), &mut rng);
        cluster.start_node(victim).await;
        cluster.converged(THREE_NODES).await;
        let node = cluster.node(victim);
        if round % 2 == 1 {
            cluster.make_leader(victim, 1, victim).await;
            replace_snapshots(node, &shop).await;
        }
        write(&node.client_for(&shop), "INSERT INTO visits VALUES (1)").await;
        for _ in 0..3 {
            operator(node).ok(&["backup", dir, "--keep", "2"]).await;
        }
        operator(node).ok(&["backup", "verify", dir]).await;
        assert!(node.metric(FOUND).await >= 1.0);
        node.await_metric(DAMAGED, 0.0).await;
    }
    for other in (0..3).filter(|i| *i != victim) {
        replace_member(&mut cluster, victim, other).await;
    }
    cluster.converged(THREE_NODES).await;
    for i in cluster.running() {
        assert!(rows(&cluster.node(i).client_for(&shop)).await == expected);
        if i != victim {
            assert_eq!(cluster.node(i).metric("orama_sql_fenced_total").await, 0.0);
        }
    }
    assert!(restored_rows(&shop, &["restore", dir]).await == expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_intact_copy_a_database_serves_and_its_last_good_backup_stays() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let mut cluster = Cluster::founder(options()).await;
    let shop = create_shop(cluster.node(0)).await;
    let expected = rows(&shop).await;
    operator(cluster.node(0)).ok(&["backup", dir]).await;
    for _ in 0..2 {
        replace_snapshots(cluster.node(0), &shop).await;
    }
    cluster.stop(0).await;
    zero_a_page(cluster.node(0), &mut Rng::new(seed()));
    for copy in files_of_shop(cluster.node(0), "backups") {
        fs::remove_file(copy).unwrap();
    }
    cluster.start_node(0).await;
    replace_snapshots(cluster.node(0), &shop).await;

    replace_member(&mut cluster, 1, 0).await;
    cluster.kill(1);
    cluster.start_node(1).await;
    let node = cluster.node(1);
    write(&node.client_for(&shop), "INSERT INTO visits VALUES (1)").await;
    let status = operator(node).run(&["cluster", "status"]).await.all();
    assert!(
        status.contains("damage in the database of shop"),
        "{status}"
    );
    let output = operator(node)
        .run(&["backup", dir, "--keep", "1"])
        .await
        .expect_code(PARTIAL);
    assert!(output.stderr.contains("damaged"), "{output:?}");

    // The manual's procedure.
    let orama = operator(node);
    orama.ok(&["namespace", "delete", "shop", "--force"]).await;
    orama
        .run(&["restore", dir, "--namespace", "shop"])
        .await
        .expect_code(PARTIAL);
    orama.ok(&["namespace", "resume", "shop"]).await;
    assert!(rows(&node.client_for(&shop)).await == expected);
    node.await_metric("orama_sql_damaged", 0.0).await;
}
