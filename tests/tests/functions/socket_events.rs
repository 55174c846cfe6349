//! Sockets with open and close handlers, the gateway's reply to pings, and commands for a user's sockets.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use orama_proto::ErrorCode;
use orama_proto::invocation::SocketEvent;
use orama_tests::idle::open_many;
use orama_tests::{Deploy, Node, Orama, Socket, Tenant, Upstream, eventually, guests};
use serde_json::json;

const SCRIPT: &str = include_str!("../../guests/socket_events/function.js");
const MODES: [&str; 2] = ["ws_events", "ws_persistent"];

fn script(mode: &str) -> Deploy {
    Deploy::new("room", &guests::script(SCRIPT))
        .metadata(mode, json!(true))
        .metadata("ws_ping", json!("ping"))
        .metadata("ws_pong", json!("pong"))
}

async fn connect(user: &Tenant, query: &str) -> Socket {
    let path = format!("/v1/functions/room/ws?token={}&{query}", user.credential);
    Socket::at(&user.url(), &path).await.unwrap()
}

async fn join(node: &Node, owner: &Tenant, name: &str) -> Socket {
    let mut socket = connect(&node.user(owner, name, json!({})).await, "room=1").await;
    assert_eq!(socket.exchange("hello").await, "hello");
    socket
}

async fn expect(socket: &mut Socket, frames: &[&str]) {
    for frame in frames {
        assert_eq!(socket.next().await.as_deref(), Ok(*frame));
    }
}

async fn check_room(node: &Node, owner: &Tenant) {
    let mut ada = join(node, owner, "ada").await;
    // The frame of a rejected client never runs, and it gets no close event.
    let mut rejected = connect(owner, "").await;
    rejected.send("kick ada").await;
    assert_eq!(rejected.next().await, Err(Some(1008)));
    ada.send("fail").await;
    for imitation in [r#"{"client_id":"ws-1"}"#, "client_disconnect"] {
        assert_eq!(ada.exchange(imitation).await, imitation);
    }

    let mut bob = join(node, owner, "bob").await;
    bob.send("leave").await;
    expect(&mut bob, &["1", "2", "3"]).await;
    assert_eq!(bob.next().await, Err(Some(1000)));
    expect(&mut ada, &["1", "3", "bob handler_closed"]).await;

    let devices = [
        join(node, owner, "eve").await,
        join(node, owner, "eve").await,
    ];
    assert_eq!(ada.exchange("mute eve").await, "muted");
    ada.send("kick eve").await;
    for mut device in devices {
        assert_eq!(device.next().await, Err(Some(1008)));
        expect(&mut ada, &["eve handler_closed"]).await;
    }
    drop(join(node, owner, "cy").await);
    expect(&mut ada, &["cy client_disconnect"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn socket_events_work_in_go_and_rust() {
    let node = Node::start().await;
    for (language, file, code) in [
        (
            "go",
            "function.go",
            include_str!("../../guests/socket_events/function.go"),
        ),
        (
            "rust",
            "src/main.rs",
            include_str!("../../guests/socket_events/function.rs"),
        ),
    ] {
        let owner = node.tenant(&format!("in-{language}")).await;
        let orama = Orama::for_tenant(&owner).with_rust();
        orama
            .ok(&["function", "init", "room", "--language", language])
            .await;
        let dir = orama.home().join("room");
        fs::write(dir.join(file), code).unwrap();
        fs::write(
            dir.join("function.yaml"),
            "name: room\nws_events: true\nreuse: true",
        )
        .unwrap();
        orama.ok_in(&dir, &["function", "deploy"]).await;
        check_room(&node, &owner).await;
        owner.invoke("room", "hello").await.expect(400);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_behaves_alike_with_and_without_an_instance() {
    let node = Node::start().await;
    let other = node.tenant("other").await;
    other.deploy(script("ws_events")).await;
    let mut namesake = join(&node, &other, "eve").await;
    for mode in MODES {
        let owner = node.tenant(&mode.replace('_', "-")).await;
        owner.deploy(script(mode)).await;
        let mut pinging = connect(&owner, "room=1").await;
        for _ in 0..3 {
            assert_eq!(pinging.exchange("ping").await, "pong");
        }
        pinging.close().await;
        eventually(async || {
            let events = Vec::from_iter(
                owner
                    .logs("room")
                    .await
                    .invocations
                    .iter()
                    .filter_map(|it| it.socket_event),
            );
            (events == [SocketEvent::Close, SocketEvent::Open])
                .then_some(())
                .ok_or(format!("{events:?}"))
        })
        .await;
        check_room(&node, &owner).await;
    }
    assert_eq!(namesake.exchange("leave").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_leaves_during_open_gets_its_close_event() {
    let status = Arc::new(AtomicU16::new(0));
    let shared = Arc::clone(&status);
    let gate = Upstream::start(move |_| (shared.load(Ordering::Relaxed), String::new())).await;
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
        .start()
        .await;
    for mode in MODES {
        let owner = node.tenant(&mode.replace('_', "-")).await;
        owner.deploy(script(mode)).await;
        let mut ada = join(&node, &owner, "ada").await;
        status.store(503, Ordering::Relaxed);
        let bob = node.user(&owner, "bob", json!({})).await;
        connect(&bob, &format!("room=1&gate={}", gate.url))
            .await
            .close()
            .await;
        status.store(200, Ordering::Relaxed);
        expect(&mut ada, &["bob client_disconnect"]).await;

        // The queued frames of a user who has left end with a disconnect.
        status.store(503, Ordering::Relaxed);
        let mut eve = join(&node, &owner, "eve").await;
        eve.send(&format!("wait {}", gate.url)).await;
        eve.send("leave").await;
        expect(&mut ada, &["waiting"]).await;
        eve.close().await;
        ada.send("kick eve").await;
        assert_eq!(ada.exchange("done").await, "done");
        status.store(200, Ordering::Relaxed);
        expect(&mut ada, &["eve handler_closed"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_node_asks_clients_back_and_runs_every_close_event() {
    const CLIENTS: usize = 100;
    let gate = Upstream::start(|_| (503, String::new())).await;
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
        .env("ORAMA_MAX_RUNNING_PER_NAMESPACE", "1")
        .start()
        .await;
    let owner = node.tenant("shop").await;
    owner.deploy(script("ws_events")).await;
    let mut ada = join(&node, &owner, "ada").await;
    let mut crowd = Vec::new();
    for _ in 0..CLIENTS {
        crowd.push(join(&node, &owner, "bob").await);
    }
    // The first of these takes the only slot.
    let query = format!("room=1&gate={}", gate.url);
    let _waiting = open_many(2, |_| connect(&owner, &query)).await;
    node.await_metric("orama_invocations_queued", 1.0).await;
    let mut last = connect(&owner, &query).await;
    node.await_metric("orama_invocations_queued", 2.0).await;
    drop(crowd);
    expect(&mut ada, &["bob client_disconnect"; CLIENTS]).await;
    drop(gate);
    assert_eq!(last.until_closed().await, Some(1013));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deploy_keeps_only_the_sockets_that_an_open_handler_has_accepted() {
    let node = Node::start().await;
    let owner = node.tenant("shop").await;
    owner.deploy(Deploy::new("room", &guests::echo())).await;
    let mut unchecked = connect(&owner, "").await;
    owner.deploy(script("ws_events")).await;
    let mut ada = join(&node, &owner, "ada").await;
    unchecked.send("kick ada").await;
    let louder = guests::script(&SCRIPT.replace("return data;", "return data.toUpperCase();"));
    let next = Deploy::new("room", &louder).metadata("ws_events", json!(true));
    owner
        .deploy(
            next.metadata("ws_ping", json!("ping"))
                .metadata("ws_pong", json!("pong")),
        )
        .await;
    assert_eq!(unchecked.until_closed().await, Some(1012));
    assert_eq!(ada.exchange("hello").await, "HELLO");

    // A module that does not know the events accepts nobody.
    let unaware = || Deploy::new("room", &guests::echo()).metadata("ws_events", json!(true));
    owner.deploy(unaware()).await;
    assert_eq!(connect(&owner, "").await.next().await, Err(Some(1008)));
    for (key, value) in [("ws_persistent", json!(true)), ("ws_ping", json!("ping"))] {
        owner
            .try_deploy(unaware().metadata(key, value))
            .await
            .expect_error(ErrorCode::ValidationFailed, &[key]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_client_gets_no_message_of_its_topics() {
    let node = Node::start().await;
    let code = SCRIPT.replace(
        r#"await bridge(socket.id, "room");"#,
        r#"await bridge(socket.id, "room"); await broadcast("room", "private"); await socket.send("no"); fail(403, "no");"#,
    );
    for mode in MODES {
        let owner = node.tenant(&mode.replace('_', "-")).await;
        owner
            .deploy(Deploy::new("room", &guests::script(&code)).metadata(mode, json!(true)))
            .await;
        let mut rejected = connect(&owner, "room=1").await;
        expect(&mut rejected, &["no"]).await;
        assert_eq!(rejected.next().await, Err(Some(1008)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_limit_needs_a_new_connection() {
    let node = Node::start().await;
    let mut sockets = Vec::new();
    for limit in [
        "ws_max_frame_bytes",
        "ws_max_inflight_per_conn",
        "ws_idle_timeout_sec",
    ] {
        let owner = node.tenant(&limit.replace('_', "-")).await;
        owner.deploy(script("ws_events")).await;
        sockets.push(join(&node, &owner, "ada").await);
        owner
            .deploy(script("ws_events").metadata(limit, json!(50)))
            .await;
    }
    for mut socket in sockets {
        assert_eq!(socket.until_closed().await, Some(1012));
    }
}
