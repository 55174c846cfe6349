//! A cluster that is too old for a rolling upgrade to this release, and its two ways to get here.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{
    Deploy, LAST_RELEASE, Orama, StartFailure, TOO_OLD_RELEASE, Tenant, eventually, guests,
    older_release, orama_binary,
};
use reqwest::Method;
use serde_json::json;

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

/// What the old release has stored, and the rows that were added since.
struct Stored {
    shop: Tenant,
    file: String,
    rows: u64,
}

impl Stored {
    /// Verifies the data through a node, and inserts another row.
    async fn verify(&mut self, cluster: &Cluster, via: usize) {
        let shop = cluster.node(via).client_for(&self.shop);
        let secret = shop.invoke("reader", "TOKEN").await.expect(200);
        assert!(secret.text().contains("hidden"), "{secret:?}");
        assert_eq!(shop.get(&self.file).await.expect(200).text(), "old");
        let database = Database::for_tenant(&shop);
        let count = database.value("SELECT count(*) FROM notes", vec![]).await;
        assert_eq!(count, self.rows);
        let insert = "INSERT INTO notes DEFAULT VALUES";
        database.exec(insert, vec![]).await.done();
        self.rows += 1;
    }
}

async fn old_cluster() -> (Cluster, Stored) {
    let options = Options {
        program: Some(older_release(TOO_OLD_RELEASE)),
        ..Options::default()
    };
    let cluster = Cluster::start(3, options.several_data_groups()).await;
    let shop = cluster.node(0).tenant("shop").await;
    let reader = guests::secret_reader(&["malloc"]);
    shop.deploy(Deploy::new("reader", &reader)).await;
    shop.set_secret("TOKEN", "hidden").await;
    let create = "CREATE TABLE notes(id INTEGER PRIMARY KEY, luck DEFAULT (random()))";
    Database::for_tenant(&shop)
        .exec(create, vec![])
        .await
        .done();
    let upload = json!({"data": "b2xk"});
    let file = shop
        .json(Method::POST, "/v1/storage/upload", &upload)
        .await
        .expect(200)
        .json();
    let mut stored = Stored {
        shop,
        file: format!("/v1/storage/get/{}", file["cid"].as_str().unwrap()),
        rows: 0,
    };
    stored.verify(&cluster, 0).await;
    (cluster, stored)
}

fn install(cluster: &mut Cluster, node: usize, binary: &Path) {
    let node = cluster.node_mut(node);
    node.reconfigure(|builder| builder.binary(binary));
}

async fn await_versions(cluster: &Cluster, via: usize, expected: [&str; 3]) {
    let recorded = cluster.wait_until(via, |status| {
        let nodes = status.nodes.iter();
        let mut nodes = Vec::from_iter(nodes.map(|it| (it.name.as_str(), it.version.as_str())));
        nodes.sort_unstable();
        let versions = Vec::from_iter(nodes.iter().map(|(_, version)| *version));
        (versions != expected).then(|| format!("the versions are {versions:?}"))
    });
    recorded.await;
}

fn assert_refused(failure: &StartFailure) {
    let log = &failure.stderr;
    let code = failure.status.and_then(|status| status.code());
    assert!(code.is_some_and(|code| code != 0), "{code:?}: {log}");
    for words in [
        format!(
            "runs release {TOO_OLD_RELEASE}, but this release forms a cluster only with {LAST_RELEASE} and later"
        ),
        format!("upgrade every node to {LAST_RELEASE} first, or stop all nodes"),
    ] {
        assert!(log.contains(&words), "{log}");
    }
}

/// The contents of all files below a directory.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(contents(&path));
        } else {
            files.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    files
}

/// Checks that a stopped member does not start with this release, and starts it with its previous one.
async fn assert_refused_and_return(cluster: &mut Cluster, node: usize, release: &str) {
    let databases = cluster.node(node).data_dir().join("databases");
    let before = contents(&databases);
    install(cluster, node, &orama_binary());
    assert_refused(&cluster.try_start_node(node).await.unwrap_err());
    assert!(contents(&databases) == before, "the databases have changed");
    install(cluster, node, &older_release(release));
    cluster.start_node(node).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs older releases; `./check --full` runs it"]
async fn a_new_node_exits_beside_old_members_and_returns_to_its_release() {
    let (mut cluster, mut stored) = old_cluster().await;
    cluster.stop(0).await;
    assert_refused_and_return(&mut cluster, 0, TOO_OLD_RELEASE).await;

    let worker = cluster.add_worker().await;
    cluster.stop(worker).await;
    let fresh = cluster.add_later();
    for node in [worker, fresh] {
        install(&mut cluster, node, &orama_binary());
        assert_refused(&cluster.try_start_node(node).await.unwrap_err());
    }
    await_versions(&cluster, 1, [TOO_OLD_RELEASE; 3]).await;

    // Every write now needs the node that returned.
    cluster.stop(1).await;
    stored.verify(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs older releases; `./check --full` runs it"]
async fn a_stopped_old_cluster_upgrades_at_once_and_keeps_an_old_member_out() {
    let new = env!("CARGO_PKG_VERSION");
    let (mut cluster, mut stored) = old_cluster().await;
    for node in 0..3 {
        cluster.stop(node).await;
    }
    for node in 0..2 {
        install(&mut cluster, node, &orama_binary());
        cluster.spawn(node);
    }
    for node in 0..2 {
        cluster.await_ready(node).await;
    }
    await_versions(&cluster, 1, [new, new, TOO_OLD_RELEASE]).await;
    stored.verify(&cluster, 0).await;
    // The stopped member's record does not hold back the SQL rules that migrations need.
    let orama = Orama::for_tenant(&cluster.node(0).client_for(&stored.shop));
    let migrations = orama.home().join("migrations");
    fs::create_dir(&migrations).unwrap();
    fs::write(migrations.join("0001_words.sql"), "CREATE TABLE words(a);").unwrap();
    orama.ok(&["db", "migrate"]).await;

    cluster.spawn(2);
    for node in [0, 2] {
        eventually(async || {
            let log = cluster.node(node).log();
            let is_told = log.contains(&format!("only with {LAST_RELEASE} and later: upgrade n3"));
            is_told.then_some(()).ok_or(log)
        })
        .await;
    }
    cluster.stop(1).await;
    cluster.start_node(1).await;
    stored.verify(&cluster, 1).await;

    cluster.kill(2);
    install(&mut cluster, 2, &orama_binary());
    cluster.start_node(2).await;
    await_versions(&cluster, 2, [new; 3]).await;
    cluster.converged(THREE_NODES).await;
    stored.verify(&cluster, 2).await;
    cluster.replicas_equal(2, "shop", 3, false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs older releases; `./check --full` runs it"]
async fn an_old_cluster_upgrades_through_the_last_release_while_it_serves() {
    let (mut cluster, mut stored) = old_cluster().await;
    for node in 0..3 {
        cluster.stop(node).await;
        install(&mut cluster, node, &older_release(LAST_RELEASE));
        cluster.start_node(node).await;
        stored.verify(&cluster, node).await;
        if node == 1 {
            // One old member is enough to stop the next step, although the other two have a quorum.
            cluster.stop(0).await;
            assert_refused_and_return(&mut cluster, 0, LAST_RELEASE).await;
        }
    }
    await_versions(&cluster, 0, [LAST_RELEASE; 3]).await;
    for node in 0..3 {
        cluster.stop(node).await;
        install(&mut cluster, node, &orama_binary());
        cluster.start_node(node).await;
        cluster.converged(THREE_NODES).await;
        stored.verify(&cluster, node).await;
    }
    cluster.replicas_equal(0, "shop", 3, false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs older releases; `./check --full` runs it"]
async fn an_old_worker_stops_the_upgrade_until_it_is_stopped_too() {
    let (mut cluster, mut stored) = old_cluster().await;
    let worker = cluster.add_worker().await;
    for node in 0..3 {
        cluster.stop(node).await;
        install(&mut cluster, node, &older_release(LAST_RELEASE));
        cluster.start_node(node).await;
    }
    cluster.stop(0).await;
    assert_refused_and_return(&mut cluster, 0, LAST_RELEASE).await;
    let new_worker = cluster.add_worker_later();
    install(&mut cluster, new_worker, &orama_binary());
    assert_refused(&cluster.try_start_node(new_worker).await.unwrap_err());
    stored.verify(&cluster, worker).await;

    // Stopping only the members is no full stop.
    for node in 0..3 {
        cluster.stop(node).await;
        install(&mut cluster, node, &orama_binary());
    }
    assert_refused(&cluster.try_start_node(0).await.unwrap_err());

    // The killed worker's record remains, and holds nothing back.
    cluster.kill(worker);
    for node in 0..3 {
        cluster.spawn(node);
    }
    for node in 0..3 {
        cluster.await_ready(node).await;
    }
    cluster.start_node(new_worker).await;
    stored.verify(&cluster, new_worker).await;
}
