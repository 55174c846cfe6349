//! A message that is committed reaches connected subscribers, or they learn of a gap.

use std::collections::BTreeSet;
use std::time::Duration;

use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Node, Rng, Socket, Subscriber, SubscriberEvent, guests, seed};
use reqwest::Method;
use serde_json::json;

const CHAT: &str = r#"import { bridge, db } from "orama";
export default {
  open: (socket) => bridge(socket.id, "chat"),
  frame: () => "ready",
  async fetch(request) {
    const sender = await request.text();
    for (let n = 0; ; n++) await db.execAndPublish("chat", `${sender}${n}`, `INSERT INTO sent VALUES ('${sender}${n}')`);
  },
};"#;

/// Commits and publishes messages until it is cancelled. It streams, so that a disconnect does that. A message is the
/// input's first byte and a counter in the letters a to p, such as `xaaaaab`.
fn endless_sender() -> Vec<u8> {
    let ops = r#"{"ops":[{"kind":"exec","sql":"INSERT INTO sent VALUES ('#######')"}]}"#;
    let message = 64 + ops.find('#').unwrap();
    let length = ops.len();
    guests::wat(&format!(
        r#"(module
        (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
        (import "env" "exec_and_publish" (func $publish (param i32 i32 i32 i32 i32 i32) (result i64)))
        (import "env" "set_http_response" (func $respond (param i32 i32 i32 i32 i32) (result i32)))
        (import "env" "stream_http_response" (func $stream (param i32 i32) (result i32)))
        (memory (export "memory") 1)
        (data (i32.const 32) "chat")
        (data (i32.const 64) {ops:?})
        (func (export "orama_alloc") (param i32) (result i32) (i32.const 1024))
        (func (export "_start") (local $count i32) (local $digit i32)
            (i32.store (i32.const 0) (i32.const {message}))
            (i32.store (i32.const 4) (i32.const 1))
            (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
            (drop (call $respond (i32.const 200) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0)))
            (drop (call $stream (i32.const 32) (i32.const 4)))
            (loop $messages
                (local.set $digit (i32.const 0))
                (loop $digits
                    (i32.store8 offset={message} (i32.sub (i32.const 6) (local.get $digit))
                        (i32.add (i32.const 97) (i32.and (i32.const 15)
                            (i32.shr_u (local.get $count) (i32.mul (local.get $digit) (i32.const 4))))))
                    (local.set $digit (i32.add (local.get $digit) (i32.const 1)))
                    (br_if $digits (i32.lt_u (local.get $digit) (i32.const 6))))
                (drop (call $publish (i32.const 64) (i32.const {length}) (i32.const 32) (i32.const 4)
                    (i32.const {message}) (i32.const 7)))
                (local.set $count (i32.add (local.get $count) (i32.const 1)))
                (br $messages))))"#
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_who_hangs_up_loses_no_message_and_only_a_crash_is_a_gap() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let owner = cluster.node(0).tenant("shop").await;
    let sql = async |path, sql: &str| {
        owner
            .json(Method::POST, path, &json!({"sql": sql}))
            .await
            .expect(200)
            .json()
    };
    sql("/v1/rqlite/exec", "CREATE TABLE sent (text)").await;
    owner
        .deploy(Deploy::new("chat", &guests::script(CHAT)).metadata("ws_events", json!(true)))
        .await;
    let send = Deploy::new("send", &endless_sender()).metadata("raw_http_response", json!(true));
    owner.deploy(send.metadata("stream", json!(true))).await;
    let mut listener = Socket::open(&owner, "chat").await;
    assert_eq!(listener.exchange("?").await, "ready");

    let sender = cluster.node(1).client_for(&owner);
    let mut received = BTreeSet::new();
    let mut rng = Rng::new(seed());
    for name in 'a'..='t' {
        let listening = async {
            while !received.contains(&format!("{name}aaaaaa")) {
                assert!(received.insert(listener.next().await.unwrap()));
            }
            // This varies the moment of the hang-up.
            tokio::time::sleep(Duration::from_micros(rng.below(5_000))).await;
        };
        tokio::select! {
            reply = sender.invoke("send", name.to_string()) => panic!("{reply:?}"),
            () = listening => {}
        }
    }
    cluster.node_mut(1).stop().await;
    cluster.node_mut(1).start_again().await;
    let rows = sql("/v1/rqlite/query", "SELECT text FROM sent").await;
    let stored = BTreeSet::from_iter(
        rows["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|row| row["text"].as_str().unwrap().to_owned()),
    );
    while received.len() < stored.len() {
        assert!(received.insert(listener.next().await.unwrap()));
    }
    assert_eq!(received, stored);
    let message = json!({"topic": "chat", "data_base64": "YmFjaw=="});
    cluster
        .node(1)
        .client_for(&owner)
        .json(Method::POST, "/v1/pubsub/publish", &message)
        .await
        .expect(200);
    assert_eq!(listener.next().await.unwrap(), "back");

    cluster.kill(1);
    assert_eq!(
        listener.json().await,
        json!({"_orama": "pubsub.dropped", "count": 0})
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_notice_of_an_unknown_outcome_is_repeated_after_the_outage() {
    let cluster = Cluster::start(3, Options::default()).await;
    let owner = cluster.node(0).tenant("shop").await;
    let create = json!({"sql": "CREATE TABLE sent (text)"});
    owner
        .json(Method::POST, "/v1/rqlite/exec", &create)
        .await
        .expect(200);
    let chat = Deploy::new("chat", &guests::script(CHAT)).timeout(5);
    owner.deploy(chat.metadata("ws_events", json!(true))).await;
    let mut listener = Socket::open(&owner, "chat").await;
    assert_eq!(listener.exchange("?").await, "ready");
    let outage = async {
        assert_eq!(listener.next().await.unwrap(), "a0");
        for change in [Node::pause, Node::resume] {
            change(cluster.node(1));
            change(cluster.node(2));
            // The notices of lost nodes name no topic.
            while !listener.next().await.unwrap().contains(r#""topic":"chat""#) {}
        }
    };
    tokio::join!(owner.invoke("chat", "a"), outage);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_node_reports_a_gap_although_it_never_knew_the_publisher() {
    let mut cluster = Cluster::founder(Options::default()).await;
    let paused = cluster.add_worker().await;
    let owner = cluster.node(0).tenant("shop").await;
    let mut subscriber = Subscriber::open(&cluster.node(paused).client_for(&owner), "chat").await;
    cluster.node(paused).pause();
    // A shorter stop does not count as a pause.
    let pause = tokio::time::sleep(Duration::from_secs(4));
    let publisher = cluster.add_worker().await;
    // Gossip does not carry a message of this size, so only its origin has it.
    let message = json!({"topic": "chat", "data_base64": "A".repeat(800_000)});
    let sender = cluster.node(publisher).client_for(&owner);
    sender
        .json(Method::POST, "/v1/pubsub/publish", &message)
        .await
        .expect(200);
    cluster.stop(publisher).await;
    pause.await;
    cluster.node(paused).resume();
    assert!(matches!(
        subscriber.next().await,
        SubscriberEvent::Dropped(_)
    ));
}
