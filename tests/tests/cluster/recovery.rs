//! Two of three nodes burn. The third goes on alone with what it has, and others join it.

use std::path::Path;
use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Orama, PATIENCE, Tenant, guests, size};
use reqwest::Method;
use reqwest::multipart::{Form, Part};
use serde_json::json;

const THREE: Convergence = Convergence {
    members: 3,
    voters: 3,
};
const LEFT: usize = 2;
const FILE: &[u8] = b"the only copy that did not burn";

async fn upload(tenant: &Tenant) -> String {
    let form = Form::new()
        .part("file", Part::bytes(FILE))
        .text("pin", "true");
    let request = tenant.request(Method::POST, "/v1/storage/upload");
    let answer = request.multipart(form).send().await.unwrap();
    assert_eq!(answer.status(), 200);
    let body: serde_json::Value = answer.json().await.unwrap();
    body["cid"].as_str().unwrap().to_owned()
}

/// Everything that a namespace has, asked of one node.
async fn answers(cluster: &Cluster, i: usize, tenants: &[Tenant], file: &str) {
    for (number, tenant) in tenants.iter().enumerate() {
        let tenant = cluster.node(i).tenant_of(tenant);
        let database = Database::of(&tenant);
        let sum = database.value("SELECT sum(n) FROM t", vec![]).await;
        assert_eq!(sum, json!(100 + number), "{}", tenant.namespace);
        let said = tenant.invoke("echo", "[1]").await;
        assert_eq!(said.output(), b"[1]");
        let said = tenant.invoke("reader", "KEY").await;
        assert!(said.text().contains("mvalue"), "{said:?}");
    }
    let tenant = cluster.node(i).tenant_of(&tenants[0]);
    let read = tenant.get(&format!("/v1/storage/get/{file}")).await;
    assert_eq!(read.expect(200).body, FILE);
}

/// Waits until a file has three replicas. New members get theirs in the background.
async fn replicated(tenant: &Tenant, file: &str) {
    let limit = Instant::now() + PATIENCE;
    loop {
        let status = tenant.get(&format!("/v1/storage/status/{file}")).await;
        let status = status.expect(200).json();
        if status["replication_factor"] == 3 {
            return;
        }
        assert!(Instant::now() < limit, "{status}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn recover(cluster: &Cluster, args: &[&str]) -> orama_tests::cli::Said {
    let dir = cluster.node(LEFT).data_dir().to_str().unwrap();
    let args = [&["node", "recover", "--data-dir", dir], args].concat();
    let orama = Orama::new();
    orama.run_in(orama.home(), &args).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_of_three_goes_on_alone_and_new_nodes_join_it() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE).await;
    let mut tenants = Vec::new();
    // Enough for all data groups.
    for number in 0..8 {
        let tenant = cluster.node(0).tenant(&format!("fire{number}")).await;
        tenant.deploy(Deploy::new("echo", &guests::echo())).await;
        let reader = guests::secret_reader(&["malloc"]);
        tenant.deploy(Deploy::new("reader", &reader)).await;
        tenant.set_secret("KEY", "value").await;
        let database = Database::of(&tenant);
        database
            .exec("CREATE TABLE t (n INTEGER)", vec![])
            .await
            .done();
        let insert = "INSERT INTO t VALUES (100 + ?1)";
        database.exec(insert, vec![json!(number)]).await.done();
        tenants.push(tenant);
    }
    let file = upload(&tenants[0]).await;
    cluster.converged(THREE).await;
    let old = cluster.status(LEFT).await.cluster_id;

    let running = recover(&cluster, &[]).await.expect_code(1);
    assert!(running.stderr.contains("in use"), "{running:?}");
    cluster.kill_all();
    cluster.wipe(1);
    let other = cluster.node(0).data_dir().to_str().unwrap().to_owned();
    let looked = recover(&cluster, &[&other]).await.expect_code(0);
    for words in [
        "meta",
        "data-4",
        "furthest",
        "Start from",
        "Nothing was changed",
    ] {
        assert!(looked.stdout.contains(words), "{looked:?}");
    }
    let done = recover(&cluster, &["--yes"]).await.expect_code(0);
    assert!(done.stdout.contains("only member"), "{done:?}");

    cluster.start_node(LEFT).await;
    answers(&cluster, LEFT, &tenants, &file).await;
    let status = cluster.status(LEFT).await;
    assert_ne!(status.cluster_id, old);
    assert_eq!(status.nodes.len(), 1, "{status:?}");
    let namespaces = cluster
        .node(LEFT)
        .admin(Method::GET, "/v1/admin/namespaces", None);
    let namespaces = namespaces.await.expect(200).json();
    let namespaces = namespaces["namespaces"].as_array().unwrap();
    assert!(namespaces.len() >= 8 && namespaces.iter().all(|one| one["state"] == "paused"));

    // A member of the old cluster turns up after all.
    let refusal = cluster.try_start_node(0).await.unwrap_err();
    let why = "belongs to cluster";
    assert!(refusal.stderr.contains(why), "{}", refusal.stderr);
    assert_eq!(cluster.status(LEFT).await.nodes.len(), 1);

    cluster.wipe(0);
    cluster.start_node(0).await;
    cluster.start_node(1).await;
    cluster.converged(THREE).await;
    for i in 0..3 {
        answers(&cluster, i, &tenants, &file).await;
    }
    let finished = recover(&cluster, &["--finish"]).await.expect_code(0);
    assert!(finished.stdout.contains("is enabled again"), "{finished:?}");
    // Once the file is replicated, the recovered node may go.
    replicated(&cluster.node(0).tenant_of(&tenants[0]), &file).await;
    cluster.kill(LEFT);
    answers(&cluster, 0, &tenants, &file).await;
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to),
            false => drop(std::fs::copy(entry.path(), to).unwrap()),
        }
    }
}

/// Copies the data directory of a stopped node.
fn save(cluster: &Cluster, i: usize, to: &Path) {
    copy(cluster.node(i).data_dir(), &to.join(cluster.name(i)));
}

fn put_back(cluster: &Cluster, i: usize, from: &Path) {
    let dir = cluster.node(i).data_dir();
    std::fs::remove_dir_all(dir).unwrap();
    copy(&from.join(cluster.name(i)), dir);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_newer_metadata_does_not_follow_two_old_copies() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE).await;
    let old = tempfile::tempdir().unwrap();
    for i in 0..2 {
        cluster.stop(i).await;
        save(&cluster, i, old.path());
        cluster.start_node(i).await;
        cluster.converged(THREE).await;
    }
    // More than the other two will have when they have gone on from their copies.
    for number in 0..20 {
        cluster.node(0).tenant(&format!("newer{number}")).await;
    }
    cluster.converged(THREE).await;
    cluster.kill_all();
    put_back(&cluster, 0, old.path());
    put_back(&cluster, 1, old.path());
    // Nobody knows of later starts: releases before 0.2.6 did not count them.
    for i in 0..3 {
        std::fs::remove_file(cluster.node(i).data_dir().join("starts")).unwrap();
    }
    // Groups of databases may be of the one history or the other, too.
    cluster.allow_error("has diverged from its leader");
    cluster.begin(0);
    cluster.begin(1);
    cluster.await_ready(0).await;
    cluster.await_ready(1).await;
    cluster.node(0).tenant("other").await;
    let refusal = cluster.try_start_node(LEFT).await.unwrap_err();
    let why = "`orama node recover` compares their directories";
    assert!(refusal.stderr.contains(why), "{}", refusal.stderr);
    // It says what the other two lack.
    let dirs = [0, 1].map(|i| cluster.node(i).data_dir().to_str().unwrap().to_owned());
    cluster.kill_all();
    let looked = recover(&cluster, &[&dirs[0], &dirs[1]]).await;
    assert!(looked.expect_code(0).stdout.contains("Start from"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_is_refused_while_the_others_have_gone_on() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE).await;
    cluster.stop(LEFT).await;
    let old = tempfile::tempdir().unwrap();
    save(&cluster, LEFT, old.path());
    cluster.start_node(LEFT).await;
    for number in 0..5 {
        cluster.node(0).tenant(&format!("newer{number}")).await;
    }
    cluster.converged(THREE).await;
    cluster.kill(LEFT);
    // No leader remembers what the node had acknowledged.
    for i in 0..2 {
        cluster.stop(i).await;
        cluster.begin(i);
    }
    cluster.await_ready(0).await;
    cluster.await_ready(1).await;
    put_back(&cluster, LEFT, old.path());
    let refusal = cluster.try_start_node(LEFT).await.unwrap_err();
    let why = "its data directory is an older copy";
    assert!(refusal.stderr.contains(why), "{}", refusal.stderr);
    // What it says to do helps.
    cluster.wipe(LEFT);
    cluster.start_node(LEFT).await;
    cluster.converged(THREE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_made_one_after_another_are_no_cluster() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE).await;
    let old = tempfile::tempdir().unwrap();
    for i in 0..3 {
        cluster.stop(i).await;
        save(&cluster, i, old.path());
        cluster.start_node(i).await;
        cluster.node(i).tenant(&format!("after{i}")).await;
        cluster.converged(THREE).await;
    }
    // Whoever stops in good order says so, and nobody logs a broken link.
    let log = cluster.node(2).log();
    assert!(log.contains("the peer is shutting down"), "{log}");
    assert!(!log.contains("the link to a node broke"), "{log}");
    cluster.kill_all();
    for i in 0..3 {
        put_back(&cluster, i, old.path());
    }
    cluster.allow_error("its data directory is an older copy");
    // The one that knows most is there first: the others must not begin without it.
    let listened = |cluster: &Cluster| {
        let log = cluster.node(LEFT).log();
        log.matches("the mesh is listening").count()
    };
    let before = listened(&cluster);
    cluster.begin(LEFT);
    while listened(&cluster) == before {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    cluster.begin(0);
    cluster.begin(1);
    // The first two are older than what the third knows of them, and it has no majority without them.
    for i in 0..2 {
        let why = cluster.await_refusal(i).await.stderr;
        assert!(why.contains("its data directory is an older copy"), "{why}");
    }
    cluster.kill_all();
    recover(&cluster, &["--yes"]).await.expect_code(0);
    cluster.start_node(LEFT).await;
    let known = cluster
        .node(LEFT)
        .admin(Method::GET, "/v1/admin/namespaces", None);
    let known = known.await.expect(200).json().to_string();
    assert!(
        known.contains("after0") && known.contains("after1"),
        "{known}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn whatever_directories_are_lost_the_documented_steps_bring_all_back() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    cluster.converged(THREE).await;
    let tenant = cluster.node(0).tenant("combined").await;
    let create = "CREATE TABLE t AS SELECT 7 AS n";
    Database::of(&tenant).exec(create, vec![]).await.done();
    cluster.converged(THREE).await;
    cluster.kill_all();
    let all = tempfile::tempdir().unwrap();
    for i in 0..3 {
        save(&cluster, i, all.path());
    }
    let cases: [&[usize]; 6] = [&[0], &[0, 1], &[1], &[0, 2], &[2], &[1, 2]];
    for lost in cases.into_iter().take(size(2, 6)) {
        for i in 0..3 {
            put_back(&cluster, i, all.path());
        }
        lost.iter().for_each(|i| cluster.wipe(*i));
        let left: Vec<usize> = (0..3).filter(|i| !lost.contains(i)).collect();
        if let [alone] = left[..] {
            let dir = cluster.node(alone).data_dir().to_str().unwrap();
            let args = ["node", "recover", "--yes", "--data-dir", dir];
            let orama = Orama::new();
            let done = orama.run_in(orama.home(), &args).await;
            done.expect_code(0);
        }
        left.iter().for_each(|i| cluster.begin(*i));
        for i in &left {
            cluster.await_ready(*i).await;
        }
        for i in lost {
            cluster.start_node(*i).await;
        }
        for i in 0..3 {
            let database = Database::of(&cluster.node(i).tenant_of(&tenant));
            let found = database.value("SELECT n FROM t", vec![]).await;
            assert_eq!(found, json!(7), "{lost:?} lost, node {i}");
        }
        cluster.kill_all();
    }
}

/// Four nodes, so that each lacks one of the four groups, and tenants in all of them.
async fn four_with_tenants() -> (Cluster, Vec<Tenant>) {
    let cluster = Cluster::start(4, Options::default().several_data_groups()).await;
    let wanted = Convergence {
        members: 4,
        voters: 3,
    };
    cluster.converged(wanted).await;
    let mut tenants = Vec::new();
    for number in 0..8 {
        let tenant = cluster.node(0).tenant(&format!("part{number}")).await;
        let create = "CREATE TABLE t AS SELECT 7 AS n";
        Database::of(&tenant).exec(create, vec![]).await.done();
        tenants.push(tenant);
    }
    (cluster, tenants)
}

/// A group that a node has no replica of.
async fn lacks(cluster: &Cluster, i: usize) -> String {
    let (id, status) = (cluster.id_of(i).await, cluster.status(LEFT).await);
    let mut groups = status.groups.iter();
    let elsewhere = groups.find(|g| !g.voters.contains(&id) && g.id > 0);
    elsewhere.unwrap().name.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_one_directory_lacks_is_taken_from_another() {
    let (mut cluster, tenants) = four_with_tenants().await;
    let file = upload(&tenants[0]).await;
    let lost = lacks(&cluster, LEFT).await;
    let mut other = 0;
    while other == LEFT || lacks(&cluster, other).await == lost {
        other += 1;
    }
    cluster.kill_all();
    for i in (0..4).filter(|i| ![LEFT, other].contains(i)) {
        cluster.wipe(i);
    }
    let dir = cluster.node(other).data_dir().to_str().unwrap().to_owned();
    let looked = recover(&cluster, &[&dir]).await.expect_code(0);
    assert!(looked.stdout.contains("has a newer copy of"), "{looked:?}");
    assert!(!looked.stdout.contains("--accept-data-loss"), "{looked:?}");
    recover(&cluster, &["--yes", &dir]).await.expect_code(0);
    cluster.start_node(LEFT).await;
    for tenant in &tenants {
        let database = Database::of(&cluster.node(LEFT).tenant_of(tenant));
        let found = database.value("SELECT n FROM t", vec![]).await;
        assert_eq!(found, json!(7), "{}", tenant.namespace);
    }
    let tenant = cluster.node(LEFT).tenant_of(&tenants[0]);
    let read = tenant.get(&format!("/v1/storage/get/{file}")).await;
    assert_eq!(read.expect(200).body, FILE);
    let refusal = cluster.try_start_node(other).await.unwrap_err();
    let why = "start this node with an empty directory";
    assert!(refusal.stderr.contains(why), "{}", refusal.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_a_copy_is_given_up_only_by_its_name() {
    let (mut cluster, tenants) = four_with_tenants().await;
    let lost = lacks(&cluster, LEFT).await;
    cluster.kill_all();

    let looked = recover(&cluster, &[]).await.expect_code(0);
    assert!(looked.stdout.contains("NO COPY HERE"), "{looked:?}");
    let refused = recover(&cluster, &["--yes"]).await.expect_code(1);
    let flag = format!("--accept-data-loss {lost}");
    assert!(refused.stderr.contains(&flag), "{refused:?}");
    recover(&cluster, &["--yes", "--accept-data-loss", &lost])
        .await
        .expect_code(0);
    cluster.start_node(LEFT).await;
    let mut there = 0;
    for tenant in &tenants {
        let database = Database::of(&cluster.node(LEFT).tenant_of(tenant));
        let found = database.query("SELECT n FROM t", vec![]).await;
        if found.is_done() {
            there += 1;
        } else {
            // Its group began anew.
            let create = "CREATE TABLE t (n INTEGER)";
            database.exec(create, vec![]).await.done();
        }
    }
    assert!(there > 0);
}
