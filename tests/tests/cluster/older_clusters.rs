//! A cluster that is too old for a rolling upgrade to this release, and its two ways to get here.

use std::path::Path;

use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, StartFailure, Tenant, eventually, guests, older_release, orama_binary};
use reqwest::Method;
use serde_json::json;

const OLD: &str = "0.2.9";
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
        assert_eq!(shop.invoke("script", "").await.output(), b"7");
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
        program: Some(older_release(OLD)),
        ..Options::default()
    };
    let cluster = Cluster::start(3, options.several_data_groups()).await;
    let shop = cluster.node(0).tenant("shop").await;
    let script = guests::older_script(OLD, "export default () => 7");
    shop.deploy(Deploy::new("script", &script)).await;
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
        "runs release 0.2.9, but this release forms a cluster only with 0.2.14 and later",
        "upgrade every node to 0.2.18 first, or stop all nodes",
    ] {
        assert!(log.contains(words), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.2.9; `./check --full` runs it"]
async fn a_new_node_exits_beside_old_members_and_returns_to_its_release() {
    let (mut cluster, mut stored) = old_cluster().await;
    cluster.stop(0).await;
    install(&mut cluster, 0, &orama_binary());
    assert_refused(&cluster.try_start_node(0).await.unwrap_err());
    install(&mut cluster, 0, &older_release(OLD));
    cluster.start_node(0).await;

    let worker = cluster.add_worker().await;
    cluster.stop(worker).await;
    let fresh = cluster.add_later();
    for node in [worker, fresh] {
        install(&mut cluster, node, &orama_binary());
        assert_refused(&cluster.try_start_node(node).await.unwrap_err());
    }
    await_versions(&cluster, 1, [OLD; 3]).await;

    // Every write now needs the node that returned.
    cluster.stop(1).await;
    stored.verify(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.2.9; `./check --full` runs it"]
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
    await_versions(&cluster, 1, [new, new, OLD]).await;
    stored.verify(&cluster, 0).await;
    // The stopped member's record does not hold back what 0.2.14 has.
    let shop = cluster.node(0).client_for(&stored.shop);
    let search = "CREATE VIRTUAL TABLE words USING fts5(a)";
    Database::for_tenant(&shop)
        .exec(search, vec![])
        .await
        .done();

    cluster.spawn(2);
    for node in [0, 2] {
        eventually(async || {
            let log = cluster.node(node).log();
            let is_told = log.contains("only with 0.2.14 and later: upgrade n3");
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

    let home = tempfile::tempdir().unwrap();
    let mut old_cli = tokio::process::Command::new(older_release(OLD));
    old_cli
        .args(["function", "list"])
        .env("HOME", home.path())
        .env("ORAMA_API_URL", cluster.node(2).url())
        .env("ORAMA_TOKEN", &stored.shop.credential);
    let listed = old_cli.output().await.unwrap();
    let names = String::from_utf8_lossy(&listed.stdout);
    assert!(names.contains("reader"), "{listed:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs releases 0.2.9 and 0.2.18; `./check --full` runs it"]
async fn an_old_cluster_upgrades_through_0_2_18_while_it_serves() {
    let (mut cluster, mut stored) = old_cluster().await;
    for node in 0..3 {
        cluster.stop(node).await;
        install(&mut cluster, node, &older_release("0.2.18"));
        cluster.start_node(node).await;
        stored.verify(&cluster, node).await;
        if node == 1 {
            // One old member is enough to stop the next step, although the other two have a quorum.
            cluster.stop(0).await;
            install(&mut cluster, 0, &orama_binary());
            assert_refused(&cluster.try_start_node(0).await.unwrap_err());
            install(&mut cluster, 0, &older_release("0.2.18"));
            cluster.start_node(0).await;
        }
    }
    await_versions(&cluster, 0, ["0.2.18"; 3]).await;
    for node in 0..3 {
        cluster.stop(node).await;
        install(&mut cluster, node, &orama_binary());
        cluster.start_node(node).await;
        cluster.converged(THREE_NODES).await;
        stored.verify(&cluster, node).await;
    }
    cluster.replicas_equal(0, "shop", 3, false).await;
}
