//! Tests of pub/sub between real nodes in one process.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_proto::{Namespace, Topic};
use tokio::time::timeout;

use super::frame::bucket_of;
use super::{Event, Message, PublishError, SUBSCRIBER_MESSAGES, Subscription};
use crate::membership::tests::{TestNode, kill, start_three_nodes, stop, until};
use crate::membership::{Cluster, ClusterOptions};

const TEST_TIMEOUT: Duration = Duration::from_secs(40);

fn ns(name: &str) -> Namespace {
    Namespace::parse(name).unwrap()
}

fn topic(name: &str) -> Topic {
    Topic::parse(name).unwrap()
}

async fn publish(node: &Cluster, namespace: &str, name: &str, data: impl Into<bytes::Bytes>) {
    let message = Message::new(topic(name), data);
    let namespace = ns(namespace);
    let published = node.pubsub().publish(&namespace, vec![message]);
    published.await.unwrap();
}

async fn subscribe(node: &Cluster, namespace: &str, name: &str) -> Subscription {
    let subscribed = node.pubsub().subscribe(&ns(namespace), &topic(name)).await;
    assert_eq!(subscribed.topic(), &topic(name));
    subscribed
}

/// The beginning of the next message, up to a `|`.
async fn next(subscription: &mut Subscription) -> String {
    match timeout(TEST_TIMEOUT, subscription.next()).await.unwrap() {
        Event::Message(message) => {
            let text = message.data.split(|byte| *byte == b'|').next().unwrap();
            String::from_utf8(text.to_vec()).unwrap()
        }
        // A node was lost. The callers check what arrives.
        Event::Dropped(0) => Box::pin(next(subscription)).await,
        Event::Dropped(count) => panic!("{count} messages were dropped"),
    }
}

/// Publishes a range of numbers through a node, with every hundredth in a large message. A test must not publish more
/// in total than fits in a mailbox.
async fn count(node: &Cluster, range: std::ops::Range<u32>) {
    for n in range {
        let filler = match n % 100 {
            50 => 100 << 10,
            _ => 64,
        };
        let text = format!("{} {n}|{}", node.name(), "x".repeat(filler));
        publish(node, "shop", "t", text).await;
    }
}

/// Reads until each publisher's last number has arrived. The numbers must arrive once, in order and without gaps.
async fn check(subscription: &mut Subscription, mut until: BTreeMap<&str, u32>) {
    let mut last: BTreeMap<String, u32> = BTreeMap::new();
    while !until.is_empty() {
        let text = next(subscription).await;
        let (name, n) = text.split_once(' ').unwrap();
        let n: u32 = n.parse().unwrap();
        let before = last.insert(name.to_owned(), n);
        assert_eq!(n, before.map_or(0, |before| before + 1), "{name}");
        if until.get(name) == Some(&n) {
            until.remove(name);
        }
    }
}

#[tokio::test]
async fn a_standalone_node_delivers_messages() {
    let site = TestNode::new("alone");
    let node = site.start(ClusterOptions::default()).await.unwrap();
    let mut shop = subscribe(&node, "shop", "t").await;
    let mut other = subscribe(&node, "other", "t").await;
    publish(&node, "shop", "t", "1").await;
    publish(&node, "shop", "u", "2").await;
    publish(&node, "other", "t", "3").await;
    publish(&node, "shop", "t", "").await;
    assert_eq!(next(&mut shop).await, "1");
    assert_eq!(next(&mut shop).await, "");
    assert_eq!(next(&mut other).await, "3");
    assert_eq!(node.pubsub().topics(&ns("shop")).await, [topic("t")]);
    drop(shop);
    assert!(node.pubsub().topics(&ns("shop")).await.is_empty());
    let long = Message::new(topic("t"), vec![0; (900 << 10) + 1]);
    let rejected = node.pubsub().publish(&ns("shop"), vec![long]).await;
    let bytes = (900 << 10) + 1;
    assert_eq!(rejected, Err(PublishError::TooLarge { bytes }));
    stop(vec![node]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_gets_every_message_once_and_in_order() {
    let (_sites, nodes) = start_three_nodes().await;
    let mut subscriptions = Vec::new();
    for node in nodes.iter().chain(&nodes) {
        subscriptions.push(subscribe(node, "shop", "t").await);
    }
    let mut other_namespace = subscribe(&nodes[0], "other", "t").await;
    let last = BTreeMap::from(["a", "b", "c"].map(|name| (name, 299)));
    let readers = subscriptions.iter_mut().map(|s| check(s, last.clone()));
    let publishers = nodes.iter().map(|node| count(node, 0..300));
    tokio::join!(
        futures::future::join_all(readers),
        futures::future::join_all(publishers)
    );
    assert!(other_namespace.ready().is_none());
    assert_eq!(nodes[2].pubsub().topics(&ns("other")).await, [topic("t")]);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_missed_by_gossip_are_fetched() {
    let (_sites, nodes) = start_three_nodes().await;
    let mut without_gossip = subscribe(&nodes[0], "shop", "t").await;
    let network = nodes[0].pubsub().0.network.as_ref().unwrap();
    let bucket = bucket_of("shop", &topic("t"));
    nodes[0]
        .mesh()
        .unwrap()
        .leave_gossip(network.topic(bucket))
        .await;
    let last = BTreeMap::from([("b", 499), ("c", 499)]);
    tokio::join!(
        check(&mut without_gossip, last),
        count(&nodes[1], 0..500),
        count(&nodes[2], 0..500)
    );
    assert!(network.metrics.refilled.get() > 0);
    assert_eq!(network.metrics.lost.get(), 0);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_crash_loses_no_messages_of_other_nodes() {
    let (sites, mut nodes) = start_three_nodes().await;
    let mut first = subscribe(&nodes[0], "shop", "t").await;
    let mut second = subscribe(&nodes[1], "shop", "t").await;
    let third = nodes.pop().unwrap();
    count(&third, 0..10).await;
    let last = BTreeMap::from([("a", 499), ("b", 499)]);
    tokio::join!(
        check(&mut first, last.clone()),
        check(&mut second, last),
        count(&nodes[0], 0..500),
        count(&nodes[1], 0..500),
        kill(third),
    );
    // The restarted node numbers its messages from zero, and they are delivered at once.
    let others: Vec<&TestNode> = sites.iter().take(2).collect();
    let third = sites[2].join(&others).await;
    let mut on_restarted = subscribe(&third, "shop", "t").await;
    count(&third, 0..500).await;
    for subscription in [&mut first, &mut second, &mut on_restarted] {
        check(subscription, BTreeMap::from([("c", 499)])).await;
    }
    publish(&nodes[0], "shop", "t", "end").await;
    assert_eq!(next(&mut on_restarted).await, "end");
    nodes.push(third);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_subscriber_does_not_block_others() {
    let (_sites, nodes) = start_three_nodes().await;
    let mut stalled = subscribe(&nodes[1], "shop", "t").await;
    let mut active = subscribe(&nodes[1], "shop", "t").await;
    for round in 0..3 {
        let numbers = round * 1_000..(round + 1) * 1_000;
        count(&nodes[0], numbers.clone()).await;
        for n in numbers {
            assert_eq!(next(&mut active).await, format!("a {n}"));
        }
    }
    let mut received = 0;
    let mut dropped = 0;
    while let Some(event) = stalled.ready() {
        match event {
            Event::Message(_) => received += 1,
            Event::Dropped(count) => dropped += count,
        }
    }
    assert_eq!(received + dropped, 3_000);
    assert!(received <= SUBSCRIBER_MESSAGES as u64 && dropped > 0);
    // The topic disappears with its last subscriber.
    drop((stalled, active));
    let pubsub = nodes[0].pubsub();
    assert!(pubsub.topics(&ns("shop")).await.is_empty());
    until("no subscriber remains", || {
        let network = nodes[1].pubsub().0.network.as_ref().unwrap();
        network.metrics.subscribers.get() == 0
    })
    .await;
    stop(nodes).await;
}
