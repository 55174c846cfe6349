//! A full cluster reads and can free itself, and a full member sends its clients to the others.

mod proxies;

use orama_tests::cluster::{Cluster, Convergence, Options, SmallDisk};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Socket, eventually, guests, http_client};
use reqwest::Method;
use reqwest::multipart::{Form, Part};

use self::proxies::Proxy;

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
const SITE: &str = "/v1/invoke/shop/site";

fn options(small_disks: &[usize]) -> Options {
    Options {
        // A history would give way when the disk fills up.
        args: vec!["--database-history-max-age".into(), "0s".into()],
        small_disks: small_disks.iter().map(|i| (*i, 400)).collect(),
        allowed: vec!["is full".into(), "no space left".into()],
        ..Options::default()
    }
}

async fn start(small_disks: &[usize]) -> Cluster {
    let cluster = Cluster::start(3, options(small_disks)).await;
    cluster.converged(THREE_NODES).await;
    cluster
}

async fn insert_megabytes(database: &Database, count: usize) {
    for _ in 0..count {
        let insert = "INSERT INTO blobs VALUES (zeroblob(1000000))";
        database.exec(insert, Vec::new()).await.done();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_cluster_reads_and_frees_itself_by_deleting_a_namespace() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let mut cluster = start(&[0, 1, 2]).await;
    let shop = cluster.node(0).tenant("shop").await;
    shop.deploy(Deploy::new("site", &guests::constant("hello")).public())
        .await;
    let notes = Database::for_tenant(&shop);
    notes
        .exec("CREATE TABLE notes AS SELECT 7 AS n", Vec::new())
        .await
        .done();
    let hoarder = cluster.node(0).tenant("hoarder").await;
    let file = Form::new().part("file", Part::bytes(vec![1; 1 << 20]).file_name("large"));
    let uploaded = hoarder
        .request(Method::POST, "/v1/storage/upload")
        .multipart(file)
        .send()
        .await;
    assert_eq!(uploaded.unwrap().status(), 200);
    let hoard = Database::for_tenant(&hoarder);
    hoard
        .exec("CREATE TABLE blobs(data)", Vec::new())
        .await
        .done();
    insert_megabytes(&hoard, 30).await;
    cluster.replicas_equal(0, "hoarder", 3, false).await;

    for i in 0..3 {
        cluster
            .node(i)
            .anonymous(Method::POST, SITE, "")
            .await
            .expect(200);
    }
    // Nothing but the deletion is left to replicate in the metadata.
    cluster
        .node(0)
        .await_metric("orama_audit_outbox_records", 0.0)
        .await;
    eventually(async || {
        (0..3).for_each(|i| cluster.disk(i).leave_exactly(20));
        let status = cluster.status(0).await;
        let is_shared = status
            .nodes
            .iter()
            .all(|node| node.fault.as_ref().is_some_and(|it| !it.impaired));
        is_shared.then_some(()).ok_or(format!("{status:?}"))
    })
    .await;
    assert!(
        !notes
            .exec("INSERT INTO notes VALUES (8)", Vec::new())
            .await
            .is_done()
    );
    let leader = eventually(async || cluster.leader(0, 1).await.ok_or("no leader".into())).await;
    cluster.kill(leader);
    cluster.start_node(leader).await;
    for i in 0..3 {
        let notes = Database::for_tenant(&cluster.node(i).client_for(&shop));
        let rows = eventually(async || {
            notes
                .query("SELECT n FROM notes", Vec::new())
                .await
                .ok()
                .ok_or("the read fails".into())
        })
        .await;
        assert_eq!(rows[0]["n"], 7);
        let via = cluster.node(i).client_for(&shop);
        eventually(async || {
            let counter = r#"{"dmap": "counts", "key": "visits"}"#;
            let reply = via.call(Method::POST, "/v1/cache/incr", counter).await;
            (reply.status == 200)
                .then_some(())
                .ok_or(format!("{reply:?}"))
        })
        .await;
        cluster
            .node(i)
            .anonymous(Method::POST, SITE, "")
            .await
            .expect(200);
    }

    let operator = cluster.operator(0);
    operator
        .ok(&["namespace", "delete", "hoarder", "--force"])
        .await;
    eventually(async || {
        notes
            .exec("INSERT INTO notes VALUES (9)", Vec::new())
            .await
            .ok()
            .ok_or("the write fails".into())
    })
    .await;
    cluster.replicas_equal(0, "shop", 3, false).await;
    for i in 0..3 {
        eventually(async || {
            let mut folders = cluster
                .node(i)
                .data_dir()
                .join("files")
                .read_dir()
                .unwrap()
                .flatten();
            folders
                .all(|it| it.file_name() == "tmp")
                .then_some(())
                .ok_or("its files remain".into())
        })
        .await;
    }
    let audit = cluster
        .node(0)
        .admin(Method::GET, "/v1/audit?action=namespace.delete", None)
        .await
        .expect(200);
    assert!(audit.text().contains("hoarder"), "{audit:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_filled_up_first_frees_itself_too() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let cluster = start(&[2]).await;
    let hoard = Database::for_tenant(&cluster.node(0).tenant("hoarder").await);
    hoard
        .exec("CREATE TABLE blobs(data)", Vec::new())
        .await
        .done();
    insert_megabytes(&hoard, 40).await;
    cluster.replicas_equal(0, "hoarder", 3, false).await;
    eventually(async || {
        cluster.disk(2).leave_exactly(20);
        let has_yielded = !cluster.node(2).is_ready().await
            && cluster.leader(0, 1).await.is_some_and(|it| it != 2);
        has_yielded.then_some(()).ok_or("it is still in use".into())
    })
    .await;
    // The drop follows more entries than one batch holds.
    for _ in 0..12 {
        let text = "x".repeat(500_000);
        hoard
            .exec("INSERT INTO blobs VALUES (?)", vec![text.into()])
            .await
            .done();
    }
    cluster
        .operator(0)
        .run(&["namespace", "delete", "hoarder", "--force"])
        .await;
    cluster
        .node(2)
        .await_metric("orama_cluster_node_impaired", 0.0)
        .await;
    cluster.node(2).await_metric("orama_sql_fenced", 0.0).await;
    assert_eq!(cluster.node(2).metric("orama_sql_fenced_total").await, 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_member_lets_its_clients_go_and_serves_nothing_that_became_private() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let cluster = start(&[1, 2]).await;
    let full = cluster.node(2);
    let shop = cluster.node(0).tenant("shop").await;
    let module = guests::constant("hello");
    shop.deploy(Deploy::new("site", &module).public()).await;
    let mut socket = Socket::at(&full.url(), "/v1/functions/site/ws?namespace=shop")
        .await
        .unwrap();
    let proxies = [Proxy::nginx(&cluster).await, Proxy::caddy(&cluster).await];

    cluster.disk(2).fill(16);
    full.await_metric("orama_cluster_node_impaired", 1.0).await;
    assert_eq!(
        full.anonymous(Method::GET, "/v1/version", "")
            .await
            .expect(200)
            .header("connection"),
        "close"
    );
    eventually(async || {
        cluster
            .leader(0, 0)
            .await
            .filter(|it| *it != 2)
            .ok_or("it leads".into())
    })
    .await;
    shop.deploy(Deploy::new("site", &module)).await;
    assert_eq!(socket.until_closed().await, Some(1013));
    full.anonymous(Method::POST, SITE, "").await.expect(503);
    for proxy in &proxies {
        let url = format!("http://{}{SITE}", proxy.address);
        eventually(async || {
            for method in [[Method::GET; 3], [Method::POST; 3], [Method::POST; 3]].concat() {
                let response = http_client().request(method, &url).send().await.unwrap();
                if response.status() != 401 {
                    return Err(format!("{response:?}"));
                }
            }
            Ok(())
        })
        .await;
    }

    // With a second full member it is no longer impaired, and fetches the change.
    cluster.disk(1).fill(16);
    eventually(async || {
        let reply = full.anonymous(Method::POST, SITE, "").await;
        assert_ne!(reply.status, 200);
        (reply.status == 401)
            .then_some(())
            .ok_or(format!("{reply:?}"))
    })
    .await;
    // Even a leader with room lets no entries pile up in front of a deletion.
    eventually(async || {
        let secret = serde_json::json!({"name": "TOKEN", "value": "1"});
        let reply = shop
            .json(Method::PUT, "/v1/functions/secrets", &secret)
            .await;
        (reply.status == 507)
            .then_some(())
            .ok_or(format!("{reply:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpoints_and_a_restart_leave_the_space_for_a_deletion() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let mut cluster = Cluster::founder(options(&[0])).await;
    let names = ["first", "second", "third", "fourth", "fifth"];
    for name in names {
        let database = Database::for_tenant(&cluster.node(0).tenant(name).await);
        database
            .exec("CREATE TABLE blobs(data)", Vec::new())
            .await
            .done();
        // This much stays in the write-ahead log until the node stops.
        insert_megabytes(&database, 7).await;
    }
    cluster.disk(0).fill(16);
    cluster.stop(0).await;
    cluster.start_node(0).await;
    let operator = cluster.operator(0);
    for name in names {
        operator.ok(&["namespace", "delete", name, "--force"]).await;
    }
    eventually(async || {
        let output = operator.run(&["namespace", "create", "shop"]).await;
        (output.code == 0).then_some(()).ok_or(output.stderr)
    })
    .await;
}
