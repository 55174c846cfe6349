//! Streams and sockets wait packed, wake intact, and block no short request.

use std::fs;

use futures::future::join_all;
use orama_tests::idle::{self, EventSource, EventStream, open_many};
use orama_tests::sql::Database;
use orama_tests::{
    Deploy, Node, NodeBuilder, Orama, Rng, Socket, Tenant, eventually, guests, raise_open_files,
    setting,
};
use reqwest::Method;
use serde_json::json;

const PACKED: &str = "orama_runtime_packed_instances";
const PACKS: &str = "orama_runtime_packs_total";
const WAITING: &str = r#"orama_shared_limit_used{limit="waiting_instances"}"#;
const MIB: u64 = 1 << 20;

/// One namespace has room for fewer than 90 instances of a script that are not packed.
fn small_node() -> NodeBuilder {
    raise_open_files();
    Node::builder()
        .env("ORAMA_MEMORY_LIMIT", "768MiB")
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
}

async fn with_worker(node: &Node, namespace: &str) -> Tenant {
    let tenant = node.tenant(namespace).await;
    idle::deploy_worker(&tenant).await;
    tenant
}

async fn deploy_script(tenant: &Tenant) {
    let script = Deploy::new("js", &guests::script(idle::JAVASCRIPT));
    tenant
        .deploy(script.metadata("ws_persistent", json!(true)))
        .await;
}

async fn listen(node: &Node, namespace: &str, query: String) -> Result<EventStream, String> {
    let path = format!("/v1/invoke/{namespace}/streams?{query}");
    let mut stream = EventStream::open(node.gateway().request(Method::GET, &path)).await?;
    assert_eq!(stream.next().await.as_deref(), Some("open"));
    Ok(stream)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn packing_at_every_wait_changes_no_byte_in_any_language() {
    // This node fails a guest whose memory differs afterwards.
    let node = Node::builder()
        .env("TEST_ORAMA_PACK_ALWAYS", "1")
        .start()
        .await;
    let tenant = with_worker(&node, "shop").await;
    let orama = Orama::for_tenant(&tenant).with_rust();
    let mut rng = Rng::new(setting("ORAMA_TEST_SEED", 1));
    let mut program = || [(); 12].map(|()| (rng.below(4 * MIB) >> rng.below(12)).to_string());
    let rust = include_str!("../../guests/idle/function.rs");
    for (name, file, code) in [
        ("go", "function.go", idle::GO),
        ("rust", "src/main.rs", rust),
    ] {
        orama
            .ok(&["function", "init", name, "--language", name])
            .await;
        let dir = orama.home().join(name);
        fs::write(dir.join(file), code).unwrap();
        let deploy = async |setting: &str| {
            fs::write(
                dir.join("function.yaml"),
                format!("name: {name}\n{setting}: true"),
            )
            .unwrap();
            orama.ok_in(&dir, &["function", "deploy"]).await;
        };
        deploy("long_requests").await;
        let before = node.metric(PACKS).await;
        // Later calls get warm slots, and in Go a snapshot.
        for _ in 0..3 {
            let sizes = program();
            let reply = tenant.invoke(name, sizes.join(" ")).await.expect(200);
            assert!(
                reply.text().contains(&format!("12: {}", sizes[11])),
                "{reply:?}"
            );
        }
        assert!(node.metric(PACKS).await > before, "{name}");
        deploy("ws_persistent").await;
    }
    deploy_script(&tenant).await;
    for name in ["go", "rust", "js"] {
        let mut socket = Socket::open(&tenant, name).await;
        for (number, size) in (1..).zip(program()) {
            assert_eq!(socket.exchange(&size).await, format!("{number}: {size}"));
            node.await_metric(PACKED, 1.0).await;
        }
        socket.close().await;
        node.await_metric(WAITING, 0.0).await;
    }
    let mut stream = listen(&node, "shop", "kind=object&id=7".into())
        .await
        .unwrap();
    for _ in 0..5 {
        node.await_metric(PACKED, 1.0).await;
        tenant
            .get("/v1/invoke/shop/streams?kind=say")
            .await
            .expect(200);
        assert_eq!(stream.next().await.unwrap(), "7 hello");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn hundreds_of_streams_wake_at_once_on_a_small_node() {
    // More than the namespace's slots for outbound requests.
    const STREAMS: usize = 280;
    let source = EventSource::start().await;
    let node = small_node().start().await;
    let shop = with_worker(&node, "shop").await;
    for kind in ["fetch", "object"] {
        let open = |id| {
            listen(
                &node,
                "shop",
                format!("kind={kind}&id={id}&upstream=http://{}", source.address),
            )
        };
        let mut streams = Vec::from_iter(
            open_many(STREAMS, open)
                .await
                .into_iter()
                .map(Result::unwrap),
        );
        for _ in 0..2 {
            source.say();
            shop.get("/v1/invoke/shop/streams?kind=say")
                .await
                .expect(200);
            shop.get("/v1/invoke/shop/streams").await.expect(200);
            for (id, stream) in streams.iter_mut().enumerate() {
                assert_eq!(stream.next().await, Some(format!("{id} hello")), "{kind}");
            }
        }
        drop(streams);
        node.await_metric(WAITING, 0.0).await;
        node.await_metric("orama_runtime_waiting_memory_bytes", 0.0)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn at_the_limit_only_a_new_connection_fails() {
    let node = Node::builder().env("ORAMA_MAX_RUNNING", "2").start().await;
    let mut streams = Vec::new();
    for (namespace, expected) in [("shop", 12), ("blog", 3)] {
        let tenant = with_worker(&node, namespace).await;
        let open = || listen(&node, namespace, "kind=timer&id=1&every=500".into());
        for _ in 0..expected {
            streams.push(open().await.unwrap());
        }
        let home = format!("/v1/invoke/{namespace}/streams");
        let error = open().await.err().unwrap();
        assert!(
            error.starts_with("429") && error.contains("--max-running"),
            "{error}"
        );
        let mut socket = Socket::at(&node.url(), &format!("{home}?kind=socket"))
            .await
            .unwrap();
        assert_eq!(socket.until_closed().await, Some(1013));
        tenant.get(&home).await.expect(200);
    }
    for stream in &mut streams {
        assert_eq!(stream.next().await.unwrap(), "1 hello");
    }
    assert_eq!(
        node.metric(PACKS).await,
        0.0,
        "a node with room packs nothing"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn instances_that_fill_with_noise_end_only_their_own_namespaces_sockets() {
    let node = small_node().start().await;
    let [noisy, quiet] = [node.tenant("noisy").await, node.tenant("quiet").await];
    deploy_script(&noisy).await;
    deploy_script(&quiet).await;
    let open = async |tenant| {
        let mut socket = Socket::open(tenant, "js").await;
        assert_eq!(socket.exchange("hello").await, "1: hello");
        socket
    };
    let mut neighbour = open(&quiet).await;
    let mut sockets = open_many(200, |_| open(&noisy)).await;
    let replies = join_all(sockets.iter_mut().map(async |socket| {
        socket.send("noise").await;
        socket.next().await
    }));
    let replies = tokio::select! {
        replies = replies => replies,
        // Reading responds to the node's pings.
        frame = neighbour.next() => panic!("the neighbour got {frame:?}"),
    };
    assert!(
        replies
            .iter()
            .all(|it| matches!(it.as_deref(), Ok("2: noise") | Err(Some(1013)))),
        "{replies:?}"
    );
    assert!(node.anonymous_bytes() < 768 * MIB);
    assert_eq!(neighbour.exchange("again").await, "2: again");
    assert!(node.metric(WAITING).await < 70.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_pool_fits_the_kernels_mappings() {
    raise_open_files();
    let node = Node::builder()
        .env("ORAMA_MEMORY_LIMIT", "32GiB")
        .env("ORAMA_MAX_RUNNING", "16384")
        .start()
        .await;
    with_worker(&node, "shop").await;
    let streams = open_many(500, |_| {
        listen(&node, "shop", "kind=timer&every=600000".into())
    })
    .await;
    assert!(streams.iter().all(Result::is_ok));
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_databases_keep_no_page_caches() {
    const FILL: &str = "CREATE TABLE t AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 600) \
                        SELECT zeroblob(3500) FROM n";
    let node = small_node().start().await;
    let before = node.anonymous_bytes();
    for number in 0..40 {
        let tenant = node.tenant(&format!("shop-{number}")).await;
        Database::for_tenant(&tenant)
            .exec(FILL, vec![])
            .await
            .done();
        Database::for_tenant(&tenant)
            .query("SELECT count(*) FROM t", vec![])
            .await
            .done();
    }
    eventually(async || {
        let grown = node.anonymous_bytes().saturating_sub(before) / MIB;
        (grown < 70)
            .then_some(())
            .ok_or(format!("{grown} MiB more"))
    })
    .await;
}
