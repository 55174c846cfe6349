//! A node that was paused or cut off, and a request that is slow, do no harm.

use std::time::Duration;

use futures::future::join_all;
use orama_proto::api::CreateKeyResponse;
use orama_tests::cluster::{Cluster, Net, Options, in_private_network};
use orama_tests::{Deploy, Node, Socket, Subscriber, SubscriberEvent, Tenant, eventually, guests};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

async fn fill(tenant: &Tenant, secret: &str) {
    let reader = guests::secret_reader(&["malloc"]);
    tenant.deploy(Deploy::new("reader", &reader).public()).await;
    tenant.set_secret("KEY", secret).await;
}

/// Gives the name `shop` to another tenant.
async fn reuse_name(node: &Node) -> Tenant {
    node.admin(Method::DELETE, "/v1/admin/namespaces/shop", None)
        .await
        .expect(200);
    let tenant = node.tenant("shop").await;
    fill(&tenant, "private").await;
    tenant
}

async fn publish(tenant: &Tenant, base64: &str) {
    let message = json!({"topic": "news", "data_base64": base64});
    tenant
        .json(Method::POST, "/v1/pubsub/publish", &message)
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_body_does_not_reach_the_next_namespace() {
    let node = Node::start().await;
    let old = node.tenant("shop").await;
    fill(&old, "old").await;
    let key = format!("authorization: Bearer {}\r\n", old.credential);
    let user = format!(
        "authorization: Bearer {}\r\n",
        node.user(&old, "ann", json!({})).await.credential
    );
    let requests = [
        ("POST /v1/invoke/shop/reader", "", "KEY"),
        ("POST /v1/invoke/shop/reader", &key, "KEY"),
        ("POST /v1/invoke/shop/reader?async=1", &user, "KEY"),
        (
            "PUT /v1/functions/secrets",
            &key,
            r#"{"name": "KEY", "value": "old"}"#,
        ),
        (
            "POST /v1/functions/reader/triggers",
            &key,
            r#"{"topic": "news"}"#,
        ),
        (
            "POST /v1/rqlite/exec",
            &key,
            r#"{"sql": "CREATE TABLE notes (text)"}"#,
        ),
        (
            "POST /v1/cache/incr",
            &key,
            r#"{"dmap": "counts", "key": "visits"}"#,
        ),
    ];
    let mut connections = Vec::new();
    for (line, credential, body) in requests {
        let head = format!(
            "{line} HTTP/1.1\r\nhost: localhost\r\n{credential}content-length: {}\r\n\r\n",
            body.len()
        );
        let mut connection = TcpStream::connect(node.addr()).await.unwrap();
        connection.write_all(head.as_bytes()).await.unwrap();
        connections.push(connection);
    }
    node.await_metric("orama_http_requests_in_flight", requests.len() as f64)
        .await;

    let new = reuse_name(&node).await;
    for ((line, _, body), mut connection) in requests.into_iter().zip(connections) {
        connection.write_all(body.as_bytes()).await.unwrap();
        let mut status = [0; 12];
        connection.read_exact(&mut status).await.unwrap();
        assert!(
            status.starts_with(b"HTTP/1.1 4"),
            "{line}: {}",
            status.escape_ascii()
        );
    }
    assert_eq!(new.logs("reader").await.invocations.len(), 0);
    assert!(new.invoke("reader", "KEY").await.text().contains("private"));
    assert_eq!(
        new.get("/v1/functions/reader/triggers").await.json()["count"],
        0
    );
    // The same statement and counter would show an earlier effect.
    new.call(Method::POST, "/v1/rqlite/exec", requests[5].2)
        .await
        .expect(200);
    assert_eq!(
        new.call(Method::POST, "/v1/cache/incr", requests[6].2)
            .await
            .json()["value"],
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_worker_is_named_and_catches_up_before_it_serves() {
    let mut cluster = Cluster::founder(Options::default()).await;
    let worker = cluster.add_worker().await;
    let named = json!([cluster.name(worker)]);
    let member = cluster.node(0);
    let worker = cluster.node(worker);
    let old = member.tenant("shop").await;
    let blog = member.tenant("blog").await;
    blog.deploy(Deploy::new("echo", &guests::echo())).await;
    let keys = "/v1/admin/namespaces/blog/keys";
    let key: CreateKeyResponse = member
        .admin(Method::POST, keys, Some(json!({"label": "ci"})))
        .await
        .expect(201)
        .parse();
    let room = guests::script(include_str!("../../guests/socket_events/function.js"));
    blog.deploy(Deploy::new("room", &room).metadata("ws_events", json!(true)))
        .await;
    let join = async |node: &Node, name| {
        let user = node.client_for(&member.user(&blog, name, json!({})).await);
        let path = format!("/v1/functions/room/ws?token={}&room=1", user.credential);
        let mut socket = Socket::at(&user.url(), &path).await.unwrap();
        assert_eq!(socket.exchange("hello").await, "hello");
        socket
    };
    let mut eve = join(worker, "eve").await;

    worker.pause();
    cluster
        .wait_until(0, |status| {
            status
                .workers
                .first()
                .map(|_| "the worker is listed".into())
        })
        .await;
    let add_trigger = async || {
        blog.json(
            Method::POST,
            "/v1/functions/echo/triggers",
            &json!({"topic": "news"}),
        )
        .await
    };
    assert_eq!(
        add_trigger().await.expect(201).json()["unconfirmed_nodes"],
        named
    );
    let revoked = member
        .admin(Method::DELETE, &format!("{keys}/{}", key.id), None)
        .await;
    assert_eq!(revoked.expect(200).json()["unconfirmed_nodes"], named);
    let new = reuse_name(member).await;
    // The command succeeds without the removed worker.
    let mut moderator = join(member, "ada").await;
    assert_eq!(moderator.exchange("mute eve").await, "muted");

    let via = worker.client_for(&blog);
    let old_key = worker.client_for(&old);
    let revoked_key = worker.client("blog", &key.api_key);
    let (deleted, listed, ..) = tokio::join!(
        old_key.call(Method::DELETE, "/v1/functions/reader", ""),
        revoked_key.get("/v1/functions"),
        join_all((0..20).map(|_| publish(&via, "e30="))),
        async {
            // The requests are most dangerous if they wait in the worker's sockets.
            tokio::time::sleep(Duration::from_millis(200)).await;
            worker.resume();
        },
    );
    assert_eq!([deleted.status, listed.status], [401, 401]);
    loop {
        match eve.next().await {
            Ok(frame) => assert!(frame.contains("pubsub.dropped"), "{frame}"),
            Err(code) => break assert_eq!(code, Some(1013)),
        }
    }
    assert_eq!(new.functions().await.len(), 1);
    member.await_metric("orama_events_total", 20.0).await;
    assert_eq!(
        add_trigger()
            .await
            .expect(200)
            .json()
            .get("unconfirmed_nodes"),
        None
    );
}

#[test]
fn a_cut_off_member_serves_the_old_namespace_and_leaks_nothing_into_the_new_one() {
    in_private_network(async |net| {
        if net == Net::Loopback {
            return;
        }
        let mut cluster = Cluster::start(
            3,
            Options {
                net,
                ..Options::default()
            },
        )
        .await;
        let old = cluster.node(2).tenant("shop").await;
        fill(&old, "old").await;
        // With this, the other member asks for the missed messages when the link returns.
        let _followed = Subscriber::open(&cluster.node(0).client_for(&old), "news").await;
        cluster.make_leader(0, 0, 0).await;
        cluster.isolate(2);
        cluster.node(2).pause();
        let new = reuse_name(cluster.node(0)).await;
        let mut subscriber = Subscriber::open(&new, "news").await;
        tokio::time::sleep(Duration::from_secs(4)).await;
        cluster.node(2).resume();

        assert!(
            old.invoke("reader", "KEY")
                .await
                .expect(200)
                .text()
                .contains("old")
        );
        assert!(cluster.node(2).metric("orama_node_resyncs_total").await >= 1.0);
        publish(&old, "b2xk").await;
        cluster.heal();

        let via = cluster.node(2).client_for(&new);
        eventually(async || {
            let logs = via.get("/v1/functions/reader/logs").await;
            (logs.status == 200 && logs.json()["count"] == 0)
                .then_some(())
                .ok_or(format!("{logs:?}"))
        })
        .await;
        publish(&via, "bmV3").await;
        loop {
            if let SubscriberEvent::Message(first) = subscriber.next().await {
                break assert_eq!(first, b"new");
            }
        }
    });
}
