//! WebSocket functions, ephemeral state and presence.

use std::time::{Duration, Instant};

use orama_proto::ErrorCode;
use orama_proto::api::LogsResponse;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Deploy, Node, PATIENCE, Socket, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

fn room() -> Deploy {
    let deploy = Deploy::new("room", &guests::c("room"));
    deploy.metadata("ws_persistent", json!(true))
}

#[tokio::test]
async fn each_frame_of_a_plain_socket_is_an_invocation() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(Deploy::new("room", &guests::c("room"))).await;
    let mut socket = Socket::open(&tenant, "room").await;
    socket.send("echo {\"a\":1}").await;
    let response = socket.json().await;
    assert_eq!(
        (&response["status"], &response["output"]),
        (&json!("success"), &json!({ "a": 1 }))
    );
    // Each frame gets a new instance, and all have the same client id.
    for _ in 0..2 {
        socket.send("count").await;
        assert_eq!(socket.json().await["output"], 1);
    }
    socket.send("id").await;
    let id = socket.json().await["output"].as_str().unwrap().to_owned();
    assert!(id.starts_with("ws-"), "{id}");
    socket.send(format!("send {id} hello")).await;
    assert_eq!(socket.next().await.unwrap(), "hello");
    assert_eq!(socket.json().await["output"], 1);
    // Clearing a missing entry succeeds, even without a client.
    let cleared = tenant.invoke("room", "clear typing ada").await;
    assert_eq!(cleared.expect(200).json(), 1);
    socket.send("trap").await;
    let response = socket.json().await;
    assert_eq!(
        (&response["status"], &response["code"]),
        (&json!("error"), &json!("FUNCTION_EXECUTION_FAILED"))
    );
    // Unauthorized callers and unknown functions are rejected during the handshake.
    let rejected = async |path: &str| Socket::at(&node.url(), path).await.err();
    assert_eq!(
        rejected("/v1/functions/room/ws?namespace=shop").await,
        Some(401)
    );
    let missing = format!("/v1/functions/none/ws?api_key={}", tenant.credential);
    assert_eq!(rejected(&missing).await, Some(404));
}

#[tokio::test]
async fn persistent_function_keeps_state_and_closes_with_the_right_code() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(room().timeout(1)).await;
    let mut first = Socket::open(&tenant, "room").await;
    let mut second = Socket::open(&tenant, "room").await;
    assert_eq!(first.exchange("count").await, "1");
    assert_eq!(first.exchange("count").await, "2");
    assert_eq!(second.exchange("count").await, "1");
    // The instance's clock advances between frames.
    let before: u128 = second.exchange("clock").await.parse().unwrap();
    let began = Instant::now();
    tokio::time::sleep(Duration::from_millis(20)).await;
    let elapsed_micros = began.elapsed().as_micros();
    let after: u128 = second.exchange("clock").await.parse().unwrap();
    assert!(
        after >= before + elapsed_micros,
        "{before} {elapsed_micros} {after}"
    );
    // Pipelined frames are handled in order.
    for n in 0..100 {
        first.send(format!("echo {n}")).await;
    }
    for n in 0..100 {
        assert_eq!(first.next().await.unwrap(), n.to_string());
    }
    first.send("echo last").await;
    first.send("end").await;
    assert_eq!(first.next().await.unwrap(), "last");
    assert_eq!(first.next().await, Err(Some(1000)));
    second.send("trap").await;
    assert_eq!(second.next().await, Err(Some(1011)));
    let mut stuck = Socket::open(&tenant, "room").await;
    stuck.send("hang").await;
    assert_eq!(stuck.next().await, Err(Some(1011)));
    let mut long = Socket::open(&tenant, "room").await;
    long.send("x".repeat((1 << 20) + 1)).await;
    assert_eq!(long.next().await, Err(Some(1009)));
    // The close handler is called once with the reason, unless the instance has failed.
    for (reason, times) in [
        ("handler_closed", 1),
        ("client_disconnect", 1),
        ("handler_error", 0),
    ] {
        let close_count = async || {
            let path = "/v1/functions/room/logs?limit=500";
            let logs: LogsResponse = tenant.get(path).await.expect(200).parse();
            logs.logs
                .iter()
                .filter(|line| line.message == reason)
                .count()
        };
        let deadline = Instant::now() + PATIENCE;
        while close_count().await != times && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(close_count().await, times, "{reason}");
    }
    tenant.deploy(room().env("REFUSE", "1")).await;
    let mut rejected = Socket::open(&tenant, "room").await;
    assert_eq!(rejected.next().await, Err(Some(1008)));
    tenant
        .deploy(room().metadata("ws_idle_timeout_sec", json!(1)))
        .await;
    let mut idle = Socket::open(&tenant, "room").await;
    assert_eq!(idle.exchange("count").await, "1");
    assert_eq!(idle.next().await, Err(Some(1000)));
}

#[tokio::test]
async fn socket_negotiates_subprotocols_keeps_frame_types_and_closes_promptly() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let protocols = json!(["chat.v1", "chat.v2"]);
    tenant
        .deploy(room().metadata("ws_protocols", protocols))
        .await;
    let path = format!("/v1/functions/room/ws?api_key={}", tenant.credential);
    let url = node.url();
    let open = async |protocols| {
        Socket::with_protocols(&url, &path, protocols)
            .await
            .unwrap()
    };
    let (mut socket, chosen) = open(Some("chat.v3, chat.v2, chat.v1")).await;
    assert_eq!(chosen.as_deref(), Some("chat.v2"));
    assert_eq!(open(None).await.1, None);
    let logs = async || {
        let logs = tenant.get("/v1/functions/room/logs").await;
        logs.text().to_owned()
    };
    let deadline = Instant::now() + PATIENCE;
    while !logs().await.contains(r#"\"protocol\":\"chat.v2\""#) {
        assert!(
            Instant::now() < deadline,
            "the function did not log the subprotocol"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    // A response has the frame type of its request, unless the function chooses one.
    assert_eq!(socket.exchange("echo a").await, "a");
    assert_eq!(
        socket.exchange_binary(b"echo a").await,
        Message::binary("a")
    );
    assert_eq!(socket.exchange_binary(b"text a").await, Message::text("a"));
    assert_eq!(socket.next_message().await, Message::binary("1"));
    socket.send("binary a").await;
    assert_eq!(socket.next_message().await, Message::binary("a"));
    assert_eq!(socket.next_message().await, Message::text("1"));

    // The node must close the TCP connection promptly, because browsers wait for that before they report the close.
    let began = Instant::now();
    socket.close().await;
    assert!(began.elapsed() < Duration::from_secs(1), "{began:?}");
}

#[tokio::test]
async fn deploy_closes_old_sockets_at_staggered_times() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(room()).await;
    let mut pinned = Socket::open(&tenant, "room@1").await;
    let mut sockets = Vec::new();
    for _ in 0..12 {
        sockets.push(Socket::open(&tenant, "room").await);
    }
    tenant.deploy(room()).await;
    let mut new = Socket::open(&tenant, "room").await;
    let closed = sockets.iter_mut().map(|socket| async move {
        assert_eq!(socket.next().await, Err(Some(1012)));
        Instant::now()
    });
    let closed = futures::future::join_all(closed).await;
    // The chance that twelve random delays of up to ten seconds fall within one second is one in ten billion.
    let spread = *closed.iter().max().unwrap() - *closed.iter().min().unwrap();
    assert!(spread > Duration::from_secs(1), "{spread:?}");
    for socket in [&mut pinned, &mut new] {
        assert_eq!(socket.exchange("count").await, "1");
    }
}

#[tokio::test]
async fn sockets_close_when_the_function_is_disabled_or_the_namespace_deleted() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(room().public()).await;
    let mut socket = Socket::open(&tenant, "room").await;
    assert_eq!(socket.exchange("count").await, "1");
    let disabled = tenant.call(Method::POST, "/v1/functions/room/disable", "");
    disabled.await.expect(200);
    socket.send("count").await;
    assert_eq!(socket.next().await, Err(Some(1008)));
    let enabled = tenant.call(Method::POST, "/v1/functions/room/enable", "");
    enabled.await.expect(200);

    // Another tenant may reuse the namespace's name, so all open sockets must be closed.
    let url = node.url();
    let mut open = Vec::new();
    for path in [
        "/v1/functions/room/ws?namespace=shop".to_owned(),
        format!("/v1/functions/room/ws?api_key={}", tenant.credential),
        format!("/v1/pubsub/ws?topic=t&api_key={}", tenant.credential),
    ] {
        open.push(Socket::at(&url, &path).await.unwrap());
    }
    let deleted = node.admin(Method::DELETE, "/v1/admin/namespaces/shop", None);
    deleted.await.expect(200);
    node.tenant("shop").await;
    for mut socket in open {
        assert_eq!(socket.next().await, Err(Some(4403)));
    }
}

#[tokio::test]
async fn a_listener_is_closed_when_it_may_no_longer_invoke_the_function() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let url = node.url();
    let module = guests::c("room");
    let mut listeners = Vec::new();
    for (name, persistent) in [("disabled", true), ("deleted", false), ("private", false)] {
        let deploy = Deploy::new(name, &module).metadata("ws_persistent", json!(persistent));
        tenant.deploy(deploy.public()).await;
        let path = format!("/v1/functions/{name}/ws?namespace=shop");
        let mut socket = Socket::at(&url, &path).await.unwrap();
        let bridged = socket.exchange("bridge news").await;
        assert!(bridged == "1" || bridged.contains(r#""output":1"#));
        listeners.push(socket);
    }
    let mut owner = Socket::open(&tenant, "private").await;
    owner.exchange("bridge news").await;

    for (method, path) in [
        (Method::POST, "/v1/functions/disabled/disable"),
        (Method::DELETE, "/v1/functions/deleted"),
    ] {
        tenant.call(method, path, "").await.expect(200);
    }
    tenant.deploy(Deploy::new("private", &module)).await;
    for mut socket in listeners {
        assert_eq!(socket.next().await, Err(Some(1008)));
    }
    let message = json!({ "topic": "news", "data_base64": "aGk=" });
    let published = tenant.json(Method::POST, "/v1/pubsub/publish", &message);
    published.await.expect(200);
    assert_eq!(owner.next().await.unwrap(), "hi");
}

/// Opens a socket that is bridged to a topic.
async fn listener(tenant: &Tenant, topic: &str) -> Socket {
    let mut socket = Socket::open(tenant, "room").await;
    assert_eq!(socket.exchange(format!("bridge {topic}")).await, "1");
    socket
}

/// Returns the next event, skipping duplicates of `last`. A new leader resends the last event, in case the previous
/// leader had not sent it.
async fn next_event_after(listener: &mut Socket, last: &Value) -> Value {
    loop {
        let event = listener.json().await;
        // A lost node also causes a gap notice.
        if event != *last && event != json!({"_orama": "pubsub.dropped", "count": 0}) {
            return event;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_and_ephemeral_state_work_across_nodes() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let expected = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(expected).await;
    let tenant = cluster.node(0).tenant("shop").await;
    tenant.deploy(room()).await;
    let via = |node: usize| cluster.node(node).client_for(&tenant);
    let on_n1 = via(0);
    let on_n2 = via(1);
    let mut listener = listener(&on_n1, "typing").await;
    let mut writer = Socket::open(&on_n2, "room").await;
    let id = writer.exchange("id").await;
    assert_eq!(listener.exchange(format!("send {id} psst")).await, "1");
    assert_eq!(writer.next().await.unwrap(), "psst");
    let unknown_client = "ws-0000000000000001-1-1";
    assert_eq!(
        listener
            .exchange(format!("send {unknown_client} psst"))
            .await,
        "0"
    );

    assert_eq!(writer.exchange("set typing ada 60000 hi").await, "1");
    let event = |kind: &str, client: &str, rest: Value| {
        let mut event =
            json!({ "_orama": kind, "topic": "typing", "key": "ada", "client_id": client });
        event
            .as_object_mut()
            .unwrap()
            .extend(rest.as_object().unwrap().clone());
        event
    };
    let set = event("ephemeral.set", &id, json!({ "payload": "aGk=" }));
    assert_eq!(listener.json().await, set);
    let list: Value = serde_json::from_str(&listener.exchange("list typing").await).unwrap();
    let entry = &list["entries"][0];
    assert_eq!(
        (&entry["key"], &entry["payload"], &entry["client_id"]),
        (&json!("ada"), &json!("aGk="), &json!(id))
    );
    assert!((1..=60_000).contains(&entry["expires_in_ms"].as_u64().unwrap()));
    // A client cannot clear another client's entry.
    assert_eq!(listener.exchange("clear typing ada").await, "1");
    let clear =
        |client: &str, reason: &str| event("ephemeral.clear", client, json!({ "reason": reason }));
    assert_eq!(writer.exchange("clear typing ada").await, "1");
    assert_eq!(listener.json().await, clear(&id, "explicit"));
    assert_eq!(writer.exchange("set typing ada 1 hi").await, "1");
    assert_eq!(listener.json().await, set);
    assert_eq!(listener.json().await, clear(&id, "expired"));
    assert_eq!(writer.exchange("set typing ada 60000 hi").await, "1");
    assert_eq!(listener.json().await, set);
    writer.close().await;
    assert_eq!(listener.json().await, clear(&id, "disconnect"));
    assert_eq!(listener.exchange("list typing").await, "{\"entries\":[]}");

    // A client may set at most 256 keys.
    let mut full = Socket::open(&on_n1, "room").await;
    assert_eq!(full.exchange("fill other 257").await, "256");
    full.close().await;

    // Both a function's broadcast and a published message reach the topic's listeners.
    let mut received = [
        listener.exchange("all typing to-all").await,
        listener.next().await.unwrap(),
    ];
    received.sort();
    assert_eq!(received, ["1", "to-all"]);
    let message = json!({ "topic": "typing", "data_base64": "aGVsbG8=" });
    on_n2
        .json(Method::POST, "/v1/pubsub/publish", &message)
        .await
        .expect(200);
    assert_eq!(listener.next().await.unwrap(), "hello");

    // When a node dies, its clients' entries are cleared.
    let mut on_n3 = Socket::open(&via(2), "room").await;
    let id = on_n3.exchange("id").await;
    assert_eq!(on_n3.exchange("set typing ada 0 hi").await, "1");
    let set = event("ephemeral.set", &id, json!({ "payload": "aGk=" }));
    assert_eq!(listener.json().await, set);
    let killed = Instant::now();
    cluster.kill(2);
    assert_eq!(
        next_event_after(&mut listener, &set).await,
        clear(&id, "disconnect")
    );
    let took = killed.elapsed();
    println!("a dead node's clients were gone after {took:?}");
    assert!(took < Duration::from_secs(10), "{took:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_closes_clients_and_notifies_listeners() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let expected = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(expected).await;
    let tenant = cluster.node(0).tenant("shop").await;
    tenant.deploy(room()).await;
    tenant
        .deploy(Deploy::new("slow", &guests::sleeper(300)))
        .await;
    for node in 0..3 {
        let other = cluster.node((node + 1) % 3).client_for(&tenant);
        let mut listener = listener(&other, "typing").await;
        let mut client = Socket::open(&cluster.node(node).client_for(&tenant), "room").await;
        assert_eq!(client.exchange("set typing ada 60000 hi").await, "1");
        assert_eq!(listener.json().await["_orama"], "ephemeral.set");
        let mut slow = Socket::open(&cluster.node(node).client_for(&tenant), "slow").await;
        for _ in 0..3 {
            slow.send("x").await;
        }
        assert_eq!(slow.json().await["status"], "success");
        let (closed, ()) = tokio::join!(client.next(), cluster.stop(node));
        assert_eq!(closed, Err(Some(1012)));
        // Frames that were sent before the shutdown get their responses first.
        assert_eq!(slow.json().await["status"], "success");
        assert_eq!(slow.json().await["status"], "success");
        assert_eq!(slow.next().await, Err(Some(1012)));
        assert_eq!(listener.json().await["reason"], "disconnect");
        // Another node accepts the client at once, and its old entry has been cleared.
        let mut client = Socket::open(&other, "room").await;
        assert_eq!(client.exchange("list typing").await, "{\"entries\":[]}");
        cluster.spawn(node);
        cluster.await_ready(node).await;
        cluster.converged(expected).await;
        // No leadership transfer has repeated an event.
        assert_eq!(client.exchange("set typing bob 60000 hi").await, "1");
        assert_eq!(listener.json().await["key"], "bob");
        assert_eq!(client.exchange("clear typing bob").await, "1");
        assert_eq!(listener.json().await["reason"], "explicit");
    }
}

async fn join_room(tenant: &Tenant, member: &str) -> Socket {
    let query =
        format!("topic=room&presence=true&member_id={member}&member_meta=%7B%22a%22%3A1%7D");
    let path = format!("/v1/pubsub/ws?{query}&api_key={}", tenant.credential);
    Socket::at(&tenant.url(), &path).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn presence_reports_joins_and_leaves_across_nodes() {
    let cluster = Cluster::start(3, Options::default()).await;
    let tenant = cluster.node(0).tenant("shop").await;
    let via = |node: usize| cluster.node(node).client_for(&tenant);
    let members = async |node: usize| {
        let path = "/v1/pubsub/presence?topic=room";
        let list: Value = via(node)
            .request(Method::GET, path)
            .send()
            .await
            .unwrap()
            .json()
            .await
            .unwrap();
        let members = list["members"].as_array().unwrap();
        assert_eq!(list["count"], members.len());
        let ids = members.iter().map(|member| {
            assert_eq!(member["member_id"], member["memberId"]);
            assert_eq!(member["meta"], json!({ "a": 1 }));
            member["member_id"].as_str().unwrap().to_owned()
        });
        ids.collect::<Vec<_>>()
    };
    assert!(members(0).await.is_empty());
    let mut ada = join_room(&via(0), "ada").await;
    let next_event = async |socket: &mut Socket| {
        let frame = socket.json().await;
        assert_eq!(frame["topic"], "room");
        assert!(frame["data"].is_string() && frame["timestamp"].is_u64());
        let text = |key: &str| frame[key].as_str().unwrap().to_owned();
        (text("type"), text("member_id"))
    };
    let event = |kind: &str, member: &str| (format!("presence.{kind}"), member.to_owned());
    assert_eq!(next_event(&mut ada).await, event("join", "ada"));
    assert_eq!(members(1).await, ["ada"]);
    let bob = join_room(&via(1), "bob").await;
    assert_eq!(next_event(&mut ada).await, event("join", "bob"));
    // A member's second connection causes no event.
    let second_connection = join_room(&via(2), "bob").await;
    assert_eq!(members(2).await, ["ada", "bob"]);
    bob.close().await;
    assert_eq!(members(0).await, ["ada", "bob"]);
    second_connection.close().await;
    assert_eq!(next_event(&mut ada).await, event("leave", "bob"));
    assert_eq!(members(0).await, ["ada"]);
}

#[tokio::test]
async fn persistent_function_must_export_ws_frame() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let plain = Deploy::new("plain", &guests::echo()).metadata("ws_persistent", json!(true));
    let rejected = tenant.try_deploy(plain).await;
    rejected.expect_error(ErrorCode::ValidationFailed, &["ws_frame"]);
}
