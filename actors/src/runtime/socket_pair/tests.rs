use std::pin::pin;

use bytes::Bytes;
use futures::{FutureExt, poll};
use orama_cluster::pubsub::{SUBSCRIBER_BYTES, SUBSCRIBER_MESSAGES};
use proptest::prelude::*;

use super::account::{NAMESPACE_BYTES, NODE_BYTES};
use super::queue::{BURST_BYTES, CROWDED_STALL_MAX, STALL_MAX, WINDOW_BYTES};
use super::*;

fn binary(size: usize) -> SocketMessage {
    SocketMessage::Binary(vec![0; size].into())
}

/// Makes the current stall of the end's reader reach the limit.
fn stall(end: &SocketEnd) {
    let mut queue = end.sender.direction().queue.lock();
    *queue.stalled_since.as_mut().unwrap() -= STALL_MAX;
}

fn close_code(end: &mut SocketEnd) -> Option<u16> {
    match end.receiver.receive().now_or_never() {
        Some(SocketMessage::Close(frame)) => Some(frame.code),
        _ => None,
    }
}

#[tokio::test]
async fn dropped_end_closes_after_its_messages() {
    let (left, mut right) = socket_pair("shop");
    let frame = CloseFrame::new(CloseFrame::RESTART, "");
    left.sender.close_on_drop(frame);
    let clone = left.sender.clone();
    drop(left);
    assert_eq!(close_code(&mut right), None);
    clone.push(binary(1)).unwrap();
    drop(clone);
    assert_eq!(right.receiver.receive().await, binary(1));
    assert_eq!(close_code(&mut right), Some(CloseFrame::RESTART));
    assert_eq!(right.sender.push(binary(1)), Err(SendError::Closed));
}

#[tokio::test]
async fn sender_waits_for_room_or_for_the_end() {
    let (left, mut right) = socket_pair("shop");
    left.sender.send(binary(WINDOW_BYTES)).await.unwrap();
    let mut second = pin!(left.sender.send(binary(WINDOW_BYTES)));
    assert!(poll!(&mut second).is_pending());
    right.receiver.receive().await;
    assert_eq!(second.await, Ok(()));

    let mut third = pin!(left.sender.send(binary(1)));
    assert!(poll!(&mut third).is_pending());
    drop(right);
    assert_eq!(third.await, Err(SendError::Closed));
}

#[tokio::test]
async fn stalled_reader_with_a_backlog_closes_both_directions() {
    for (count, size) in [(SUBSCRIBER_MESSAGES + 2, 1), (4, SUBSCRIBER_BYTES)] {
        let (mut left, mut right) = socket_pair("shop");
        for _ in 0..count {
            left.sender.push(binary(size)).unwrap();
        }
        stall(&left);
        right.receiver.receive().await;
        left.sender.push(binary(size)).unwrap();

        stall(&left);
        assert_eq!(left.sender.push(binary(size)), Err(SendError::TooSlow));
        assert_eq!(close_code(&mut right), Some(CloseFrame::POLICY));
        assert_eq!(close_code(&mut left), Some(CloseFrame::POLICY));
    }
}

#[tokio::test]
async fn stalled_reader_is_closed_without_a_further_message() {
    let (mut left, mut right) = socket_pair("shop");
    for _ in 0..2 {
        left.sender.push(binary(SUBSCRIBER_BYTES)).unwrap();
    }
    left.sender.close(CloseFrame::new(1000, ""));
    stall(&left);
    let close = tokio::time::timeout(STALL_MAX, left.receiver.receive()).await;
    assert_eq!(close.unwrap(), SocketMessage::Close(too_slow()));
    assert_eq!(close_code(&mut right), Some(CloseFrame::POLICY));
}

#[test]
fn crowded_node_closes_only_stalled_readers_and_long_queues_of_large_namespaces() {
    let account = Account::of("crowding");
    let excess = account.count(NAMESPACE_BYTES);
    let mut queue = Queue::new(Arc::clone(&account));
    queue.add(binary(SUBSCRIBER_BYTES)).unwrap();
    assert!(!queue.is_too_far_behind(NODE_BYTES + 1));
    *queue.stalled_since.as_mut().unwrap() -= CROWDED_STALL_MAX;
    assert!(!queue.is_too_far_behind(NODE_BYTES));
    assert!(queue.is_too_far_behind(NODE_BYTES + 1));

    let mut queue = Queue::new(account);
    for _ in 0..SUBSCRIBER_MESSAGES {
        queue.add(binary(1)).unwrap();
    }
    assert!(queue.is_too_far_behind(NODE_BYTES + 1));
    drop(excess);
    assert!(!queue.is_too_far_behind(NODE_BYTES + 1));
}

#[test]
fn burst_is_bounded() {
    let (left, _right) = socket_pair("shop");
    left.sender.push(binary(BURST_BYTES)).unwrap();
    assert_eq!(left.sender.push(binary(1)), Err(SendError::TooSlow));
}

proptest! {
    #[test]
    fn reader_gets_a_prefix_and_a_close_if_anything_is_missing(
        steps in prop::collection::vec((0..4_u8, 0..3 * BURST_BYTES / 4), 0..40),
    ) {
        let zeros = Bytes::from(vec![0; BURST_BYTES]);
        let (left, mut right) = socket_pair("shop");
        let mut sent = Vec::new();
        let mut received = Vec::new();
        let mut read = |received: &mut Vec<usize>| match right.receiver.receive().now_or_never() {
            Some(SocketMessage::Binary(data)) => {
                received.push(data.len());
                true
            }
            _ => false,
        };
        for (step, size) in steps {
            if step < 2 {
                read(&mut received);
            } else {
                sent.push(size);
                let _ = left.sender.push(SocketMessage::Binary(zeros.slice(..size)));
            }
        }
        while read(&mut received) {}
        prop_assert!(sent.starts_with(&received));
        prop_assert_eq!(close_code(&mut right).is_some(), received.len() < sent.len());
    }

    #[test]
    fn valid_message_survives_its_encoding(kind in 0..6_u8, payload: Vec<u8>) {
        if let Some(message) = SocketMessage::from_parts(kind, payload.into())
            && !matches!(&message, SocketMessage::Close(frame) if frame.code == CloseFrame::NO_STATUS)
        {
            let parsed = SocketMessage::from_parts(message.kind(), message.clone().into_payload());
            prop_assert_eq!(parsed, Some(message));
        }
    }
}
