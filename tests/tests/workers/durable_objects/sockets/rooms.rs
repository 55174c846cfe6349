//! Rooms in a healthy cluster, with clients on every member and on a worker.

use orama_tests::cluster::{Cluster, Options};
use orama_tests::durable_objects::rooms::{
    HIBERNATING, MEMBERS, Participant, Room, SOCKETS, await_sum, deploy, expect_restart, owner,
};
use orama_tests::{Orama, Tenant, eventually};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use crate::durable_objects::failover::THREE_NODES;

const WORKER: usize = 3;
const LIVE: &str = "orama_durable_objects_live";
const STARTS: &str = "orama_durable_object_starts_total";
const SLOW_READERS: &str = "orama_websocket_slow_readers_total";

#[tokio::test(flavor = "multi_thread")]
async fn rooms_serve_clients_on_every_node() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(THREE_NODES).await;
    let shop = cluster.node(0).tenant("shop").await;
    deploy(&shop, 1).await;
    assert_eq!(cluster.add_worker().await, WORKER);

    all_sockets_see_one_order(&cluster, &shop).await;
    close_codes_cross_nodes(&cluster, &shop).await;
    slow_readers_are_closed_alone(&cluster, &shop).await;
    sockets_outlive_an_instance_but_not_a_deletion_or_a_deploy(&cluster, &shop).await;
    an_abort_a_drain_and_a_stop_close_sockets(&mut cluster, &shop).await;
}

/// The first participant says a word, and it must be the next message of all.
async fn broadcast(participants: &mut [Participant], word: &str) {
    participants[0].say(word).await;
    for participant in participants {
        assert_eq!(participant.receive().await.unwrap(), word);
    }
}

/// Waits until the room has seen exactly these close codes, by user.
async fn await_closes(room: &Room, expected: Value) {
    eventually(async || {
        let closes = room.call("closes").await?;
        let complaint = format!("the room has seen the closes {closes}");
        (closes == expected).then_some(()).ok_or(complaint)
    })
    .await;
}

async fn starts(cluster: &Cluster) -> f64 {
    let mut sum = 0.0;
    for node in MEMBERS {
        sum += cluster.node(node).metric(STARTS).await;
    }
    sum
}

async fn all_sockets_see_one_order(cluster: &Cluster, shop: &Tenant) {
    const MESSAGES: usize = 25;
    let room = Room::new(shop, "order");
    let mut participants = room.join_on_all_nodes(cluster).await;
    let through_worker = room.via(cluster.node(WORKER));
    participants.push(through_worker.join_as_listener("listener").await);
    let senders = participants.len();
    for position in 0..MESSAGES {
        for (sender, participant) in participants.iter_mut().enumerate() {
            participant.say(&format!("{sender}:{position}")).await;
        }
    }
    let mut transcripts = Vec::new();
    for participant in &mut participants {
        let mut transcript = Vec::new();
        for _ in 0..senders * MESSAGES {
            transcript.push(participant.receive().await.unwrap());
        }
        transcripts.push(transcript);
    }
    let mut stored = Vec::from_iter(room.messages().await.into_iter().map(|it| it.text));
    for transcript in transcripts {
        assert_eq!(transcript, stored);
    }
    // The sort is stable, so it keeps the order of each sender.
    stored.sort_by_key(|text| text.chars().next());
    let sent = (0..senders * MESSAGES).map(|at| format!("{}:{}", at / MESSAGES, at % MESSAGES));
    assert_eq!(stored, Vec::from_iter(sent));

    let large = Vec::from_iter((0..300_000).map(|at| (at % 251) as u8));
    for participant in &mut participants {
        let echo = participant.socket.exchange_binary(&large).await;
        assert!(echo == Message::binary(large.clone()), "{}", echo.len());
    }
}

async fn close_codes_cross_nodes(cluster: &Cluster, shop: &Tenant) {
    let room = Room::new(shop, "closes").via(cluster.node(WORKER));
    let polite = [
        room.join("polite").await,
        room.join_as_listener("polite-listener").await,
    ];
    for participant in polite {
        assert_eq!(participant.socket.close_with(4001, "").await, Some(4001));
    }
    drop(room.join("gone").await);
    drop(room.join_as_listener("gone-listener").await);
    let mut dismissed = room.join("dismissed").await;
    dismissed.say("last").await;
    dismissed.socket.send("close 4002").await;
    assert_eq!(dismissed.receive().await.unwrap(), "last");
    assert_eq!(dismissed.socket.until_closed().await, Some(4002));
    let expected = json!({
        "polite": 4001, "polite-listener": 4001, "gone": 1006, "gone-listener": 1006, "dismissed": 4002,
    });
    await_closes(&room, expected).await;
    await_sum(cluster, &MEMBERS, SOCKETS, 0).await;
    let bridges = "orama_durable_object_bridges";
    await_sum(cluster, &cluster.running(), bridges, 0).await;
}

/// One slow reader is on the owner. The other shares the link between the worker and the owner with a fast one.
async fn slow_readers_are_closed_alone(cluster: &Cluster, shop: &Tenant) {
    /// Each flood has 2 MiB for each slow reader.
    const FLOODS_MAX: u64 = 100;
    let room = Room::new(shop, "flooded");
    let mut fast = room.join_on_all_nodes(cluster).await;
    let owner = owner(cluster).await;
    let mut slow = Vec::new();
    for node in [owner, WORKER] {
        slow.push(room.via(cluster.node(node)).join("slow").await);
    }
    while cluster.node(owner).metric(SLOW_READERS).await < 2.0 {
        assert!(fast[0].last < FLOODS_MAX, "the slow readers stay open");
        fast[0].socket.send("flood slow").await;
        broadcast(&mut fast, "during").await;
    }
    broadcast(&mut fast, "after").await;
    await_closes(&room, json!({"slow": 1008})).await;
    // They still get the start of the stream, without a gap.
    for mut participant in slow {
        let code = loop {
            if let Err(code) = participant.receive().await {
                break code;
            }
        };
        assert_eq!(code, Some(1008));
    }
    drop(fast);
    await_sum(cluster, &MEMBERS, SOCKETS, 0).await;
    let buffered = "orama_websocket_buffered_bytes";
    await_sum(cluster, &cluster.running(), buffered, 0).await;
}

async fn sockets_outlive_an_instance_but_not_a_deletion_or_a_deploy(
    cluster: &Cluster,
    shop: &Tenant,
) {
    // This room is idle for longer than the others.
    let mut listener = Room::new(shop, "awake").join_as_listener("ann").await;
    let awake = listener.describe().await;
    let mut woken = Room::new(shop, "woken").join_on_all_nodes(cluster).await;
    let deleted_room = Room::new(shop, "deleted");
    let mut deleted = deleted_room.join_on_all_nodes(cluster).await;
    let updated_room = Room::new(shop, "updated");
    let mut updated = updated_room.join_on_all_nodes(cluster).await;
    for participants in [&mut woken, &mut deleted, &mut updated] {
        broadcast(participants, "before").await;
    }
    let before = woken[0].describe().await;
    assert_eq!(before["hasPinged"], false);
    let per_room = woken.len();
    await_sum(cluster, &MEMBERS, HIBERNATING, 3 * per_room).await;
    await_sum(cluster, &MEMBERS, LIVE, 1).await;
    assert_eq!(listener.describe().await, awake);

    let starts_before = starts(cluster).await;
    for participant in &mut woken {
        assert_eq!(participant.socket.exchange("ping").await, "pong");
    }
    assert_eq!(starts(cluster).await, starts_before);
    // The worker's client wakes the room.
    for (node, participant) in woken.iter_mut().enumerate().rev() {
        let mut after = participant.describe().await;
        assert_ne!(after["instance"].take(), before["instance"]);
        let user = cluster.name(node);
        let expected = json!({
            "instance": null, "version": 1, "sockets": per_room, "tags": [user], "isFoundByTag": true,
            "attachment": {"user": user}, "hasPinged": true, "autoResponse": "pong",
        });
        assert_eq!(after, expected);
    }
    broadcast(&mut woken, "after").await;

    let delete = "durable-object delete rooms Room --name deleted --force";
    let arguments = Vec::from_iter(delete.split(' '));
    Orama::for_tenant(shop).ok(&arguments).await;
    expect_restart(deleted).await;
    assert!(deleted_room.messages().await.is_empty());
    broadcast(&mut woken, "unaffected").await;

    deploy(shop, 2).await;
    for participants in [updated, woken, vec![listener]] {
        expect_restart(participants).await;
    }
    let mut returned = updated_room.join("returned").await;
    assert_eq!(returned.last, 1);
    let description = returned.describe().await;
    assert_eq!(description["version"], 2);
    assert_eq!(description["sockets"], 1);
}

async fn an_abort_a_drain_and_a_stop_close_sockets(cluster: &mut Cluster, shop: &Tenant) {
    let room = Room::new(shop, "moved").via(cluster.node(WORKER));
    // The room has all earlier messages, and none of the earlier sockets.
    let rejoin = async |cluster: &Cluster, messages: u64| {
        let mut participants = room.join_on_all_nodes(cluster).await;
        participants.push(room.join_as_listener("listener").await);
        assert_eq!(participants[0].last, messages);
        let sockets = participants.len();
        assert_eq!(participants[0].describe().await["sockets"], sockets);
        broadcast(&mut participants, "hello").await;
        participants
    };

    let participants = rejoin(cluster, 0).await;
    room.abort().await;
    expect_restart(participants).await;

    let participants = rejoin(cluster, 1).await;
    let drained = owner(cluster).await;
    let path = format!("/nodes/{}/drain", cluster.name(drained));
    let via = (drained + 1) % MEMBERS.len();
    cluster.operate(via, &path, json!({})).await.expect(200);
    expect_restart(participants).await;

    let participants = rejoin(cluster, 2).await;
    let stopped = owner(cluster).await;
    assert_ne!(stopped, drained);
    tokio::join!(expect_restart(participants), cluster.stop(stopped));
    rejoin(cluster, 3).await;
}
