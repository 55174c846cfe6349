use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use orama_proto::durable_objects::{ClassId, ObjectId, ObjectKey};
use orama_proto::limits::{
    DURABLE_ATTACHMENT_MAX_BYTES, DURABLE_MAILBOX_CALLS_MAX, DURABLE_SOCKETS_MAX, KIB, MIB,
};
use orama_proto::sql::DatabaseId;
use orama_proto::{Namespace, Timestamp};
use prometheus::Registry;
use serde_json::{Value, json};

use super::super::mailbox::Job;
use super::super::metrics::Metrics;
use super::super::object::Object;
use super::CloseCause;
use super::configuration::Configuration;
use super::reader::{QUEUED_MAX, SHARE_BYTES};
use super::table::{SocketError, parse_tags};
use crate::budget::MemoryBudget;
use crate::invoke::worker::NamespaceMemory;
use crate::runtime::{CloseFrame, SocketEnd, SocketMessage, socket_pair};

/// An object without an instance.
struct Room {
    object: Arc<Object>,
    metrics: Metrics,
}

impl Room {
    fn new(budget_bytes: usize) -> Self {
        let registry = Registry::new();
        let budget = MemoryBudget::register(budget_bytes, &registry).unwrap();
        let database = DatabaseId {
            namespace: Namespace::parse("chat").unwrap(),
            created_at: Timestamp(1),
        };
        let key = ObjectKey {
            class: ClassId(1),
            id: ObjectId([1; 32]),
        };
        let memory = NamespaceMemory::of(budget.holder());
        Self {
            object: Arc::new(Object::new(database, key, memory)),
            metrics: Metrics::register(&registry).unwrap(),
        }
    }

    fn try_join(&self, hibernates: bool, tags: &[&str]) -> Result<(u32, SocketEnd), SocketError> {
        let (client, server) = socket_pair("shop");
        let tags = tags.iter().map(|tag| (*tag).to_owned()).collect();
        let object = &self.object;
        let id = object.add_socket(hibernates, tags, || Some(server), &self.metrics)?;
        Ok((id, client))
    }

    fn join(&self) -> (u32, SocketEnd) {
        self.try_join(true, &[]).unwrap()
    }

    fn attach(&self, id: u32, data: &[u8]) -> Result<(), SocketError> {
        let mut table = self.object.sockets.lock();
        table.sockets.get_mut(&id).unwrap().attach(data)
    }

    /// The length of the mailbox, once the readers have run.
    async fn queued(&self) -> usize {
        for _ in 0..16 {
            tokio::task::yield_now().await;
        }
        self.object.mailbox.lock().queued()
    }

    async fn next(&self) -> Option<(u32, SocketMessage)> {
        self.queued().await;
        let job = self.object.mailbox.lock().pop()?;
        let Job::Socket(queued) = job else {
            panic!("it is not a message");
        };
        Some((queued.socket, queued.message))
    }
}

fn text(text: &str) -> SocketMessage {
    SocketMessage::Text(Bytes::copy_from_slice(text.as_bytes()))
}

fn binary(size: usize) -> SocketMessage {
    SocketMessage::Binary(vec![0; size].into())
}

fn received(client: &mut SocketEnd) -> Option<SocketMessage> {
    client.receiver.receive().now_or_never()
}

fn close_code(message: Option<SocketMessage>) -> Option<u16> {
    match message? {
        SocketMessage::Close(frame) => Some(frame.code),
        _ => None,
    }
}

#[tokio::test]
async fn flood_waits_for_its_share_of_the_mailbox_and_keeps_its_order() {
    let room = Room::new(64 * MIB);
    let (id, client) = room.join();
    for number in 0..100 {
        client.sender.push(text(&number.to_string())).unwrap();
    }
    drop(client);
    assert_eq!(room.queued().await, QUEUED_MAX as usize);
    for number in 0..100 {
        assert_eq!(room.next().await, Some((id, text(&number.to_string()))));
    }
    let last = room.next().await.map(|(_, message)| message);
    assert_eq!(close_code(last), Some(CloseFrame::ABNORMAL));
    assert_eq!(room.next().await, None);
}

#[tokio::test]
async fn large_message_takes_the_whole_share() {
    let room = Room::new(64 * MIB);
    let (_, client) = room.join();
    let size = 2 * QUEUED_MAX as usize * SHARE_BYTES;
    client.sender.send(binary(size)).await.unwrap();
    client.sender.send(text("next")).await.unwrap();
    assert_eq!(room.queued().await, 1);
    assert_eq!(room.next().await.unwrap().1.size(), size);
    assert_eq!(room.next().await.unwrap().1, text("next"));
}

#[tokio::test]
async fn messages_leave_the_room_for_calls() {
    let room = Room::new(64 * MIB);
    let mut clients = Vec::new();
    while room.queued().await <= DURABLE_MAILBOX_CALLS_MAX {
        let (_, client) = room.join();
        for _ in 0..QUEUED_MAX {
            client.sender.push(text("hello")).unwrap();
        }
        clients.push(client);
    }
    let mut mailbox = room.object.mailbox.lock();
    assert!(mailbox.has_room(1));
    assert!(mailbox.take_calls().is_empty());
    assert!(mailbox.queued() > DURABLE_MAILBOX_CALLS_MAX);
}

#[tokio::test]
async fn message_without_memory_closes_its_socket_in_both_directions() {
    let room = Room::new(MIB);
    let (id, mut client) = room.join();
    let _taken = room.object.memory.holder.reserve(600 * KIB).unwrap();
    client.sender.push(binary(400 * KIB)).unwrap();
    let (socket, message) = room.next().await.unwrap();
    assert_eq!(socket, id);
    assert_eq!(close_code(Some(message)), Some(CloseFrame::TRY_LATER));
    assert_eq!(
        close_code(received(&mut client)),
        Some(CloseFrame::TRY_LATER)
    );
}

#[tokio::test]
async fn automatic_response_is_no_event_and_follows_the_queued_ones() {
    let room = Room::new(MIB);
    let json = br#"{"autoResponse":{"request":"ping","response":"pong"}}"#;
    room.object.sockets.lock().configuration = Configuration::parse(json).unwrap();
    let (_, mut client) = room.join();
    client.sender.push(text("ping")).unwrap();
    assert_eq!(room.queued().await, 0);
    assert_eq!(received(&mut client), Some(text("pong")));

    client.sender.push(text("first")).unwrap();
    client.sender.push(text("ping")).unwrap();
    assert_eq!(room.queued().await, 1);
    assert_eq!(received(&mut client), None);
    room.next().await.unwrap();
    assert_eq!(room.queued().await, 0);
    assert_eq!(received(&mut client), Some(text("pong")));

    let (id, pinning) = room.try_join(false, &[]).unwrap();
    pinning.sender.push(text("ping")).unwrap();
    assert_eq!(room.next().await, Some((id, text("ping"))));
}

#[tokio::test]
async fn next_instance_sees_nothing_of_closed_sockets() {
    let room = Room::new(MIB);
    let (id, mut client) = room.try_join(false, &[]).unwrap();
    for _ in 0..2 * QUEUED_MAX {
        client.sender.push(text("hello")).unwrap();
    }
    room.queued().await;
    room.object
        .close_sockets(CloseCause::Outdated, &room.metrics);
    assert_eq!(close_code(received(&mut client)), Some(CloseFrame::RESTART));
    assert_eq!(room.queued().await, 0);
    assert_eq!(Arc::strong_count(&room.object), 1, "the reader has ended");
    assert_eq!(room.metrics.sockets.get(), 0);
    assert!(!room.object.sockets.lock().pins_instance());
    assert!(room.join().0 > id);
}

#[tokio::test]
async fn list_has_the_open_hibernatable_sockets_in_order() {
    let room = Room::new(MIB);
    let join = |hibernates, tags: &[&str]| room.try_join(hibernates, tags).unwrap().0;
    let first = join(true, &["a", "b"]);
    let pinning = join(false, &["a"]);
    let second = join(true, &[""]);
    let third = join(true, &["a"]);
    let mut table = room.object.sockets.lock();
    assert_eq!(table.list(None), [first, second, third]);
    assert_eq!(table.list(Some(b"a")), [first, third]);
    assert_eq!(table.list(Some(b"")), [second]);
    table.sockets.get_mut(&first).unwrap().has_ended = true;
    assert_eq!(table.list(Some(b"a")), [third]);
    assert!(table.pins_instance());
    assert!(table.remove(pinning, &room.metrics).is_some());
    assert!(!table.pins_instance());
}

#[tokio::test]
async fn only_an_end_that_is_read_and_open_is_a_peer() {
    let room = Room::new(MIB);
    let (id, mut client) = room.try_join(false, &[]).unwrap();
    let mut table = room.object.sockets.lock();
    assert!(!table.has_peers());
    assert_eq!(received(&mut client), None);
    assert!(table.has_peers());
    table.sockets.get_mut(&id).unwrap().has_ended = true;
    assert!(!table.has_peers());
}

#[tokio::test]
async fn sockets_are_bounded_by_count_and_by_memory() {
    let fill = |room: &Room| loop {
        if let Err(error) = room.try_join(true, &[]) {
            break error;
        }
    };
    let large = Room::new(256 * MIB);
    assert_eq!(fill(&large), SocketError::Full);
    assert_eq!(large.metrics.sockets.get(), DURABLE_SOCKETS_MAX as i64);

    let small = Room::new(64 * KIB);
    assert_eq!(fill(&small), SocketError::NoMemory);
    let count = small.metrics.sockets.get();
    small
        .object
        .close_sockets(CloseCause::Reset, &small.metrics);
    fill(&small);
    assert_eq!(small.metrics.sockets.get(), count);
}

#[tokio::test]
async fn attachments_are_bounded_and_return_their_memory() {
    let room = Room::new(40 * KIB);
    let (first, _client) = room.try_join(true, &["tag"]).unwrap();
    let (second, _other) = room.join();
    let full = vec![b'x'; DURABLE_ATTACHMENT_MAX_BYTES];
    assert_eq!(room.attach(first, &full), Ok(()));
    assert_eq!(room.attach(second, &full), Err(SocketError::NoMemory));
    assert_eq!(room.attach(first, b"a\nb"), Ok(()));
    assert_eq!(room.attach(second, &full), Ok(()));

    let too_large = vec![0; DURABLE_ATTACHMENT_MAX_BYTES + 1];
    assert_eq!(room.attach(first, &too_large), Err(SocketError::Attachment));
    let table = room.object.sockets.lock();
    let description = String::from_utf8(table.sockets.get(&first).unwrap().describe()).unwrap();
    let (line, attachment) = description.split_once('\n').unwrap();
    assert_eq!(attachment, "a\nb");
    assert_eq!(
        serde_json::from_str::<Value>(line).unwrap(),
        json!({"tags": ["tag"], "closing": false, "autoResponseAt": null})
    );
}

#[test]
fn tags_and_configuration_are_checked() {
    let tags = |tags: Value| parse_tags(tags.to_string().as_bytes()).err();
    assert_eq!(tags(json!(vec!["é".repeat(128); 10])), None);
    assert_eq!(tags(json!(vec!["a"; 11])), Some(SocketError::Tags));
    assert_eq!(tags(json!(["é".repeat(129)])), Some(SocketError::Tags));
    assert_eq!(tags(json!([1])), Some(SocketError::InvalidJson));

    let parse = |json: Value| Configuration::parse(json.to_string().as_bytes());
    let pair = json!({"request": "ping", "response": "é".repeat(1025)});
    assert_eq!(
        parse(json!({"autoResponse": pair})).err(),
        Some(SocketError::AutoResponse)
    );
    assert_eq!(
        parse(json!({"eventTimeout": 604_800_001})).err(),
        Some(SocketError::EventTimeout)
    );
    let unlimited = parse(json!({"eventTimeout": 0})).unwrap();
    assert_eq!(unlimited.event_timeout(), None);
}
