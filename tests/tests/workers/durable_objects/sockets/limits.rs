//! The gateway's rules apply to an object's sockets, although no invocation runs for them.

use orama_proto::limits::DURABLE_MESSAGE_MAX_BYTES;
use orama_tests::Node;
use orama_tests::durable_objects::rooms::{self, Room};
use reqwest::Method;

use super::{REVOKED, new_key, revoke};

const OPEN: &str = "orama_websockets_open";
const CALLS: &str = r#"orama_durable_object_events_total{kind="call",result="success"}"#;
/// Sockets get three quarters of the 32 connections, and a namespace half of those.
const SOCKETS_MAX: usize = 12;

#[tokio::test(flavor = "multi_thread")]
async fn sockets_hold_no_slot_but_have_limits_and_need_their_access() {
    let builder = Node::builder()
        .env("ORAMA_HTTP_THREADS", "1")
        .env("ORAMA_MAX_CONNECTIONS", "32")
        .env("ORAMA_MAX_RUNNING", "2");
    let node = builder.start().await;
    let shop = node.tenant("shop").await;
    rooms::deploy(&shop, 1).await;
    let room = Room::new(&shop, "hall");
    let mut participants = Vec::new();
    for user in 0..SOCKETS_MAX {
        participants.push(room.join(&user.to_string()).await);
    }

    // The room never sees a client that cannot stay.
    assert_eq!(room.try_join("user=late").await.err(), Some(429));
    assert_eq!(participants[0].describe().await["sockets"], SOCKETS_MAX);
    node.await_metric(CALLS, SOCKETS_MAX as f64).await;

    let mut verbose = participants.pop().unwrap();
    verbose.socket.announce(DURABLE_MESSAGE_MAX_BYTES + 1).await;
    assert_eq!(verbose.receive().await, Err(Some(1009)));
    drop(verbose);
    node.await_metric(OPEN, participants.len() as f64).await;

    let key = new_key(&node).await;
    let query = format!("user=keyed&api_key={}", key.api_key);
    let mut keyed = room.try_join(&query).await.unwrap();
    revoke(&node, &key).await;
    assert_eq!(keyed.receive().await, Err(Some(REVOKED)));
    participants[0].say("still-here").await;
    for participant in &mut participants {
        assert_eq!(participant.receive().await.unwrap(), "still-here");
    }

    // 1012 would tell the clients to reconnect.
    let disabled = shop.call(Method::POST, "/v1/functions/rooms/disable", "");
    disabled.await.expect(200);
    for mut participant in participants {
        assert_eq!(participant.receive().await, Err(Some(1008)));
    }
    node.await_metric(rooms::SOCKETS, 0.0).await;
}
