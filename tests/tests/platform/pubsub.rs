//! Pub/sub delivery to WebSocket subscribers and to the CLI.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Node, Orama, PATIENCE, Subscriber, SubscriberEvent, Tenant, raise_open_files};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::{sleep, timeout};

/// The number of messages that are published before waiting for their delivery.
const ROUND: u64 = 100;

/// Publishes `messages` in total from three nodes. Every subscriber must get each message once and in its publisher's
/// order, or a notice of how many were dropped.
async fn deliver(subscribers: usize, messages: u64) {
    raise_open_files();
    let cluster = Cluster::start(3, Options::default()).await;
    let tenant = cluster.node(0).tenant("shop").await;
    let nodes: Vec<Tenant> = (0..3)
        .map(|i| cluster.node(i).client_for(&tenant))
        .collect();
    let mut sockets = Vec::new();
    for i in 0..subscribers {
        sockets.push(Subscriber::open(&nodes[i % 3], "t").await);
    }
    let delivered = AtomicU64::new(0);
    let dropped = AtomicU64::new(0);
    let subscriber_count = subscribers as u64;
    let read = async |mut socket: Subscriber| {
        let mut last: BTreeMap<u64, u64> = BTreeMap::new();
        let mut received = 0;
        let mut missing = 0;
        while received + missing < messages {
            match socket.next().await {
                SubscriberEvent::Message(data) => {
                    let text = String::from_utf8(data).unwrap();
                    let (publisher, n) = text.split_once(' ').unwrap();
                    let publisher = publisher.parse().unwrap();
                    let n = n.parse().unwrap();
                    let next = last.insert(publisher, n).map_or(0, |last| last + 1);
                    assert!(n >= next, "{publisher}: {n} after {next}");
                    assert!(n == next || missing > 0, "{publisher}: {next} is missing");
                    received += 1;
                    delivered.fetch_add(1, Relaxed);
                }
                SubscriberEvent::Dropped(count) => {
                    missing += count;
                    dropped.fetch_add(count, Relaxed);
                }
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(received + missing, messages);
    };
    let publish = async {
        // The publishers receive all messages too, but are not counted.
        let mut publishers = Vec::new();
        for tenant in &nodes {
            publishers.push(Subscriber::open(tenant, "t").await);
        }
        let mut sent = 0;
        while sent < messages {
            let round = ROUND.min(messages - sent);
            for n in sent..sent + round {
                let publisher = &mut publishers[(n % 3) as usize];
                publisher.send(format!("{} {}", n % 3, n / 3)).await;
            }
            sent += round;
            for publisher in &mut publishers {
                for _ in 0..round {
                    publisher.next().await;
                }
            }
            while delivered.load(Relaxed) + dropped.load(Relaxed) < sent * subscriber_count {
                sleep(Duration::from_millis(1)).await;
            }
        }
    };
    let began = Instant::now();
    tokio::join!(publish, join_all(sockets.into_iter().map(read)));
    let took = began.elapsed();
    let delivered = delivered.load(Relaxed);
    let dropped = dropped.load(Relaxed);
    println!("{delivered} deliveries to {subscribers} subscribers in {took:?}, {dropped} dropped");
    assert_eq!(delivered + dropped, messages * subscriber_count);
    // No subscriber was slow, and messages lost by gossip are fetched again.
    assert_eq!(dropped, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_subscriber_gets_every_message_once_and_in_order() {
    deliver(30, 1_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn a_thousand_subscribers_get_a_million_messages() {
    deliver(1_000, 1_000).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_subscriber_is_notified_of_dropped_messages() {
    // Few and large, because the node closes a subscriber that reads nothing for long.
    const SENT: u64 = 1_000;
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let mut slow = Subscriber::open(&tenant, "t").await;
    let mut fast = Subscriber::open(&tenant, "t").await;
    for n in 0..SENT {
        fast.send(format!("{n} {}", "x".repeat(20_000))).await;
        // This subscriber keeps up, so only the other falls behind.
        assert!(matches!(fast.next().await, SubscriberEvent::Message(_)));
    }
    let mut delivered = 0;
    let mut dropped = 0;
    let mut next = 0;
    while delivered + dropped < SENT {
        match slow.next().await {
            SubscriberEvent::Message(data) => {
                let text = String::from_utf8(data).unwrap();
                let n: u64 = text.split(' ').next().unwrap().parse().unwrap();
                assert_eq!(n, next);
                delivered += 1;
                next += 1;
            }
            // The notice appears at the position of the gap.
            SubscriberEvent::Dropped(count) => {
                dropped += count;
                next += count;
            }
            other => panic!("{other:?}"),
        }
    }
    assert!(delivered > 0 && dropped > 0, "{delivered} {dropped}");
    let dropped_metric = node.metric("orama_pubsub_dropped_total{reason=\"slow\"}");
    assert_eq!(dropped_metric.await as u64, dropped);
}

#[tokio::test(flavor = "multi_thread")]
async fn batched_frames_are_handled_individually() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let mut client = Subscriber::open(&tenant, "t").await;
    let ping = r#"{"type":"ping"}"#;
    client.send_batch(&["a", ping, "b", "", "c"]).await;
    // Pings and empty messages are not delivered.
    for text in ["a", "b", "c"] {
        assert_eq!(client.next().await, SubscriberEvent::Message(text.into()));
    }
    let mut rejected = Subscriber::open(&tenant, "_orama/t").await;
    rejected.send_batch(&["a", "b", "c"]).await;
    for _ in 0..3 {
        assert_eq!(
            rejected.next().await,
            SubscriberEvent::Rejected("FORBIDDEN".into())
        );
    }
}

#[tokio::test]
async fn a_socket_needs_a_credential_and_a_topic() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let key = format!("api_key={}", tenant.credential);
    for (query, status) in [
        ("topic=t".to_owned(), 401),
        ("topic=t&api_key=wrong".to_owned(), 401),
        (key.clone(), 400),
        (format!("topic=&{key}"), 400),
        (format!("topic={}&{key}", "t".repeat(10_000)), 400),
        (format!("topic=t&presence=true&{key}"), 400),
    ] {
        let rejected = Subscriber::try_open(&node.url(), &query).await.err();
        assert_eq!(rejected, Some(status), "{query:.60}");
    }
    // A plain HTTP request gets an error that asks for a WebSocket.
    let plain = tenant.get("/v1/pubsub/ws?topic=t").await.expect(400);
    assert!(plain.text().contains("WebSocket"), "{plain:?}");

    let topics = async || tenant.get("/v1/pubsub/topics").await.expect(200).json();
    assert_eq!(topics().await, json!({ "topics": [] }));
    let mut socket = Subscriber::open(&tenant, "a+b%3Ac").await;
    let _other = Subscriber::open(&node.tenant("other").await, "t").await;
    assert_eq!(topics().await, json!({ "topics": ["a b:c"] }));
    // Empty frames, which clients send as keepalives, are not published.
    socket.send("").await;
    socket.send("1").await;
    assert_eq!(socket.next().await, SubscriberEvent::Message(b"1".to_vec()));
    // Messages published over HTTP reach the socket too.
    let message = json!({ "topic": "a b:c", "data_base64": "Mg==" });
    let published = tenant.json(Method::POST, "/v1/pubsub/publish", &message);
    published.await.expect(200);
    assert_eq!(socket.next().await, SubscriberEvent::Message(b"2".to_vec()));
    let mut reserved = Subscriber::open(&tenant, "_orama/x").await;
    reserved.send("1").await;
    assert_eq!(
        reserved.next().await,
        SubscriberEvent::Rejected("FORBIDDEN".into())
    );
    drop(socket);
    let deadline = Instant::now() + Duration::from_secs(20);
    while topics().await != json!({ "topics": ["_orama/x"] }) {
        assert!(Instant::now() < deadline);
    }
}

#[tokio::test]
async fn the_command_line_prints_messages_until_it_is_interrupted() {
    let mut node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let cli = Orama::for_tenant(&tenant);
    let mut command = cli.command(cli.home(), &["pubsub", "subscribe", "t"]);
    let mut child = command.spawn().unwrap();
    let mut out = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines();
    let limit = PATIENCE;
    let subscribed = timeout(limit, progress.next_line()).await.unwrap().unwrap();
    let expected = "Subscribed to \"t\". Press Ctrl-C to stop.";
    assert_eq!(subscribed.as_deref(), Some(expected));
    let mut publisher = Subscriber::open(&tenant, "t").await;
    for text in ["one", "zwei\n"] {
        publisher.send(text).await;
        let event = SubscriberEvent::Message(text.as_bytes().to_vec());
        assert_eq!(publisher.next().await, event);
        let line = timeout(limit, out.next_line()).await.unwrap().unwrap();
        assert_eq!(line.as_deref(), Some(text.trim_end()));
    }
    let pid = child
        .id()
        .and_then(|id| rustix::process::Pid::from_raw(id.cast_signed()));
    rustix::process::kill_process(pid.unwrap(), rustix::process::Signal::INT).unwrap();
    let exit_status = timeout(limit, child.wait()).await.unwrap().unwrap();
    assert!(exit_status.success(), "{exit_status}");
    // A stopping node sends a close frame, and does not wait for its clients.
    node.stop().await;
    assert_eq!(publisher.next().await, SubscriberEvent::Closed(Some(1012)));
}
