//! Recovery after the loss of a quorum, and the detection of outdated data directories.

use std::path::Path;
use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Orama, PATIENCE, Tenant, guests, size};
use reqwest::Method;
use reqwest::multipart::{Form, Part};
use serde_json::json;

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
const SURVIVOR: usize = 2;
const FILE: &[u8] = b"the only copy that did not burn";

async fn upload(tenant: &Tenant) -> String {
    let form = Form::new()
        .part("file", Part::bytes(FILE))
        .text("pin", "true");
    let request = tenant.request(Method::POST, "/v1/storage/upload");
    let response = request.multipart(form).send().await.unwrap();
    assert_eq!(response.status(), 200);
    let body: serde_json::Value = response.json().await.unwrap();
    body["cid"].as_str().unwrap().to_owned()
}

/// Asserts that node `i` serves the tenants' databases, functions, secrets and file.
async fn assert_serves_all(cluster: &Cluster, i: usize, tenants: &[Tenant], file: &str) {
    for (number, tenant) in tenants.iter().enumerate() {
        let tenant = cluster.node(i).client_for(tenant);
        let database = Database::for_tenant(&tenant);
        let sum = database.value("SELECT sum(n) FROM t", vec![]).await;
        assert_eq!(sum, json!(100 + number), "{}", tenant.namespace);
        let reply = tenant.invoke("echo", "[1]").await;
        assert_eq!(reply.output(), b"[1]");
        let reply = tenant.invoke("reader", "KEY").await;
        assert!(reply.text().contains("mvalue"), "{reply:?}");
    }
    let tenant = cluster.node(i).client_for(&tenants[0]);
    let read = tenant.get(&format!("/v1/storage/get/{file}")).await;
    assert_eq!(read.expect(200).body, FILE);
}

/// Waits until a file has three replicas. New members get theirs in the background.
async fn await_replicated(tenant: &Tenant, file: &str) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let status = tenant
            .get(&format!("/v1/storage/status/{file}"))
            .await
            .expect(200)
            .json();
        if status["replication_factor"] == 3 {
            return;
        }
        assert!(Instant::now() < deadline, "{status}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn recover(cluster: &Cluster, args: &[&str]) -> orama_tests::cli::CliOutput {
    let dir = cluster.node(SURVIVOR).data_dir().to_str().unwrap();
    let args = [&["node", "recover", "--data-dir", dir], args].concat();
    let orama = Orama::new();
    orama.run_in(orama.home(), &args).await
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_survivor_recovers_and_new_nodes_join_it() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE_NODES).await;
    let mut tenants = Vec::new();
    // Use enough namespaces to cover all data groups.
    for number in 0..8 {
        let tenant = cluster.node(0).tenant(&format!("fire{number}")).await;
        tenant.deploy(Deploy::new("echo", &guests::echo())).await;
        let reader = guests::secret_reader(&["malloc"]);
        tenant.deploy(Deploy::new("reader", &reader)).await;
        tenant.set_secret("KEY", "value").await;
        let database = Database::for_tenant(&tenant);
        database
            .exec("CREATE TABLE t (n INTEGER)", vec![])
            .await
            .done();
        let insert = "INSERT INTO t VALUES (100 + ?1)";
        database.exec(insert, vec![json!(number)]).await.done();
        tenants.push(tenant);
    }
    let file = upload(&tenants[0]).await;
    cluster.converged(THREE_NODES).await;
    let old_cluster_id = cluster.status(SURVIVOR).await.cluster_id;

    let running = recover(&cluster, &[]).await.expect_code(1);
    assert!(running.stderr.contains("in use"), "{running:?}");
    cluster.kill_all();
    cluster.wipe(1);
    let other = cluster.node(0).data_dir().to_str().unwrap().to_owned();
    let dry_run = recover(&cluster, &[&other]).await.expect_code(0);
    for words in [
        "meta",
        "data-4",
        "furthest",
        "Start from",
        "Nothing was changed",
    ] {
        assert!(dry_run.stdout.contains(words), "{dry_run:?}");
    }
    let output = recover(&cluster, &["--yes"]).await.expect_code(0);
    assert!(output.stdout.contains("only member"), "{output:?}");

    cluster.start_node(SURVIVOR).await;
    assert_serves_all(&cluster, SURVIVOR, &tenants, &file).await;
    let status = cluster.status(SURVIVOR).await;
    assert_ne!(status.cluster_id, old_cluster_id);
    assert_eq!(status.nodes.len(), 1, "{status:?}");
    let namespaces = cluster
        .node(SURVIVOR)
        .admin(Method::GET, "/v1/admin/namespaces", None)
        .await
        .expect(200)
        .json();
    let namespaces = namespaces["namespaces"].as_array().unwrap();
    assert!(namespaces.len() >= 8 && namespaces.iter().all(|item| item["state"] == "paused"));

    // A member of the old cluster returns, and must be rejected.
    let failure = cluster.try_start_node(0).await.unwrap_err();
    let reason = "belongs to cluster";
    assert!(failure.stderr.contains(reason), "{}", failure.stderr);
    assert_eq!(cluster.status(SURVIVOR).await.nodes.len(), 1);

    cluster.wipe(0);
    cluster.start_node(0).await;
    cluster.start_node(1).await;
    cluster.converged(THREE_NODES).await;
    for i in 0..3 {
        assert_serves_all(&cluster, i, &tenants, &file).await;
    }
    let finished = recover(&cluster, &["--finish"]).await.expect_code(0);
    assert!(finished.stdout.contains("is enabled again"), "{finished:?}");
    // Once the file is replicated, the cluster no longer needs the recovered node.
    await_replicated(&cluster.node(0).client_for(&tenants[0]), &file).await;
    cluster.kill(SURVIVOR);
    assert_serves_all(&cluster, 0, &tenants, &file).await;
}

pub(crate) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

/// Copies the data directory of a stopped or paused node.
pub(crate) fn save_copy(cluster: &Cluster, i: usize, to: &Path) {
    copy(cluster.node(i).data_dir(), &to.join(cluster.name(i)));
}

pub(crate) fn restore_copy(cluster: &Cluster, i: usize, from: &Path) {
    let dir = cluster.node(i).data_dir();
    std::fs::remove_dir_all(dir).unwrap();
    copy(&from.join(cluster.name(i)), dir);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_newer_metadata_does_not_join_a_quorum_restored_from_old_copies() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE_NODES).await;
    let old_copies = tempfile::tempdir().unwrap();
    for i in 0..2 {
        cluster.stop(i).await;
        save_copy(&cluster, i, old_copies.path());
        cluster.start_node(i).await;
        cluster.converged(THREE_NODES).await;
    }
    // Write more entries than the other two nodes will add after they restart from their copies.
    for number in 0..20 {
        cluster.node(0).tenant(&format!("newer{number}")).await;
    }
    cluster.converged(THREE_NODES).await;
    cluster.kill_all();
    restore_copy(&cluster, 0, old_copies.path());
    restore_copy(&cluster, 1, old_copies.path());
    // Remove the start counters, which releases before 0.2.6 did not have.
    for i in 0..3 {
        std::fs::remove_file(cluster.node(i).data_dir().join("starts")).unwrap();
    }
    // The data groups may have diverged too.
    cluster.allow_error("has diverged from its leader");
    cluster.allow_error("has acknowledged changes");
    cluster.spawn(0);
    cluster.spawn(1);
    cluster.await_ready(0).await;
    cluster.await_ready(1).await;
    cluster.node(0).tenant("other").await;
    let failure = cluster.try_start_node(SURVIVOR).await.unwrap_err();
    let reason = "`orama node recover` compares their directories";
    assert!(failure.stderr.contains(reason), "{}", failure.stderr);
    // The recovery report recommends neither side.
    let dirs = [0, 1].map(|i| cluster.node(i).data_dir().to_str().unwrap().to_owned());
    cluster.kill_all();
    let dry_run = recover(&cluster, &[&dirs[0], &dirs[1]]).await;
    let report = dry_run.expect_code(0).stdout;
    assert!(
        report.contains("have diverged") && !report.contains("Start from"),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn outdated_data_directory_is_rejected() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE_NODES).await;
    cluster.stop(SURVIVOR).await;
    let old_copies = tempfile::tempdir().unwrap();
    save_copy(&cluster, SURVIVOR, old_copies.path());
    cluster.start_node(SURVIVOR).await;
    for number in 0..5 {
        cluster.node(0).tenant(&format!("newer{number}")).await;
    }
    cluster.converged(THREE_NODES).await;
    cluster.kill(SURVIVOR);
    // Restart the others, so that no leader remembers which entries the node had acknowledged.
    for i in 0..2 {
        cluster.stop(i).await;
        cluster.spawn(i);
    }
    cluster.await_ready(0).await;
    cluster.await_ready(1).await;
    restore_copy(&cluster, SURVIVOR, old_copies.path());
    // A supervisor starts it again.
    for _ in 0..3 {
        let failure = cluster.try_start_node(SURVIVOR).await.unwrap_err();
        let reason = "its data directory is an older copy";
        assert!(failure.stderr.contains(reason), "{}", failure.stderr);
    }
    // Following the error's advice fixes the node.
    cluster.wipe(SURVIVOR);
    cluster.start_node(SURVIVOR).await;
    cluster.converged(THREE_NODES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_copied_at_different_times_need_recovery() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE_NODES).await;
    let old_copies = tempfile::tempdir().unwrap();
    for i in 0..3 {
        cluster.stop(i).await;
        save_copy(&cluster, i, old_copies.path());
        cluster.start_node(i).await;
        cluster.node(i).tenant(&format!("after{i}")).await;
        cluster.converged(THREE_NODES).await;
    }
    // A graceful shutdown is announced, so peers do not log a broken link.
    let log = cluster.node(2).log();
    assert!(log.contains("the peer is shutting down"), "{log}");
    assert!(!log.contains("the link to a node broke"), "{log}");
    cluster.kill_all();
    for i in 0..3 {
        restore_copy(&cluster, i, old_copies.path());
    }
    cluster.allow_error("its data directory is an older copy");
    // Start the node with the newest copy first, so that the others cannot form a quorum without it.
    let start_count = |cluster: &Cluster| {
        let log = cluster.node(SURVIVOR).log();
        log.matches("the mesh is listening").count()
    };
    let before = start_count(&cluster);
    cluster.spawn(SURVIVOR);
    while start_count(&cluster) == before {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    cluster.spawn(0);
    cluster.spawn(1);
    // The third node detects that the first two are outdated, and has no quorum without them.
    for i in 0..2 {
        let reason = cluster.await_start_failure(i).await.stderr;
        assert!(
            reason.contains("its data directory is an older copy"),
            "{reason}"
        );
    }
    cluster.kill_all();
    recover(&cluster, &["--yes"]).await.expect_code(0);
    cluster.start_node(SURVIVOR).await;
    let namespaces = cluster
        .node(SURVIVOR)
        .admin(Method::GET, "/v1/admin/namespaces", None)
        .await
        .expect(200)
        .json()
        .to_string();
    assert!(
        namespaces.contains("after0") && namespaces.contains("after1"),
        "{namespaces}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_steps_recover_from_the_loss_of_any_one_or_two_nodes() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE_NODES).await;
    let tenant = cluster.node(0).tenant("combined").await;
    let create = "CREATE TABLE t AS SELECT 7 AS n";
    Database::for_tenant(&tenant)
        .exec(create, vec![])
        .await
        .done();
    cluster.converged(THREE_NODES).await;
    cluster.kill_all();
    let copies = tempfile::tempdir().unwrap();
    for i in 0..3 {
        save_copy(&cluster, i, copies.path());
    }
    let cases: [&[usize]; 6] = [&[0], &[0, 1], &[1], &[0, 2], &[2], &[1, 2]];
    for lost in cases.into_iter().take(size(2, 6)) {
        for i in 0..3 {
            restore_copy(&cluster, i, copies.path());
        }
        lost.iter().for_each(|i| cluster.wipe(*i));
        let survivors: Vec<usize> = (0..3).filter(|i| !lost.contains(i)).collect();
        if let [alone] = survivors[..] {
            let dir = cluster.node(alone).data_dir().to_str().unwrap();
            let args = ["node", "recover", "--yes", "--data-dir", dir];
            let orama = Orama::new();
            let output = orama.run_in(orama.home(), &args).await;
            output.expect_code(0);
        }
        survivors.iter().for_each(|i| cluster.spawn(*i));
        for i in &survivors {
            cluster.await_ready(*i).await;
        }
        for i in lost {
            cluster.start_node(*i).await;
        }
        for i in 0..3 {
            let database = Database::for_tenant(&cluster.node(i).client_for(&tenant));
            let found = database.value("SELECT n FROM t", vec![]).await;
            assert_eq!(found, json!(7), "{lost:?} lost, node {i}");
        }
        cluster.kill_all();
    }
}

/// Starts four nodes, each of which lacks one of the four groups, and creates tenants in all groups.
async fn four_with_tenants() -> (Cluster, Vec<Tenant>) {
    let cluster = Cluster::start(4, Options::default().several_data_groups()).await;
    let expected = Convergence {
        members: 4,
        voters: 3,
    };
    cluster.converged(expected).await;
    let mut tenants = Vec::new();
    for number in 0..8 {
        let tenant = cluster.node(0).tenant(&format!("part{number}")).await;
        let create = "CREATE TABLE t AS SELECT 7 AS n";
        Database::for_tenant(&tenant)
            .exec(create, vec![])
            .await
            .done();
        tenants.push(tenant);
    }
    (cluster, tenants)
}

/// A group that a node has no replica of.
async fn missing_group(cluster: &Cluster, i: usize) -> String {
    let id = cluster.id_of(i).await;
    let status = cluster.status(SURVIVOR).await;
    let mut groups = status.groups.iter();
    let missing = groups.find(|g| !g.voters.contains(&id) && g.id > 0);
    missing.unwrap().name.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_takes_missing_groups_from_another_directory() {
    let (mut cluster, tenants) = four_with_tenants().await;
    let file = upload(&tenants[0]).await;
    let lost = missing_group(&cluster, SURVIVOR).await;
    let mut other = 0;
    while other == SURVIVOR || missing_group(&cluster, other).await == lost {
        other += 1;
    }
    cluster.kill_all();
    for i in (0..4).filter(|i| ![SURVIVOR, other].contains(i)) {
        cluster.wipe(i);
    }
    let dir = cluster.node(other).data_dir().to_str().unwrap().to_owned();
    let dry_run = recover(&cluster, &[&dir]).await.expect_code(0);
    assert!(
        dry_run.stdout.contains("has a newer copy of"),
        "{dry_run:?}"
    );
    assert!(
        !dry_run.stdout.contains("--accept-data-loss"),
        "{dry_run:?}"
    );
    recover(&cluster, &["--yes", &dir]).await.expect_code(0);
    cluster.start_node(SURVIVOR).await;
    for tenant in &tenants {
        let database = Database::for_tenant(&cluster.node(SURVIVOR).client_for(tenant));
        let found = database.value("SELECT n FROM t", vec![]).await;
        assert_eq!(found, json!(7), "{}", tenant.namespace);
    }
    let tenant = cluster.node(SURVIVOR).client_for(&tenants[0]);
    let read = tenant.get(&format!("/v1/storage/get/{file}")).await;
    assert_eq!(read.expect(200).body, FILE);
    let failure = cluster.try_start_node(other).await.unwrap_err();
    let reason = "start this node with an empty directory";
    assert!(failure.stderr.contains(reason), "{}", failure.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_a_lost_group_requires_accept_data_loss() {
    let (mut cluster, tenants) = four_with_tenants().await;
    let lost = missing_group(&cluster, SURVIVOR).await;
    cluster.kill_all();

    let dry_run = recover(&cluster, &[]).await.expect_code(0);
    assert!(dry_run.stdout.contains("NO COPY HERE"), "{dry_run:?}");
    let rejected = recover(&cluster, &["--yes"]).await.expect_code(1);
    let flag = format!("--accept-data-loss {lost}");
    assert!(rejected.stderr.contains(&flag), "{rejected:?}");
    recover(&cluster, &["--yes", "--accept-data-loss", &lost])
        .await
        .expect_code(0);
    cluster.start_node(SURVIVOR).await;
    let mut surviving = 0;
    for tenant in &tenants {
        let database = Database::for_tenant(&cluster.node(SURVIVOR).client_for(tenant));
        let found = database.query("SELECT n FROM t", vec![]).await;
        if found.is_done() {
            surviving += 1;
        } else {
            // This tenant's group was recreated empty.
            let create = "CREATE TABLE t (n INTEGER)";
            database.exec(create, vec![]).await.done();
        }
    }
    assert!(surviving > 0);
}
