//! Two tables that exchange batches without a network.

use prometheus::Registry;
use proptest::prelude::*;

use super::*;
use crate::channel::limits::WINDOW_BYTES;
use crate::channel::wire::Chunk;

/// A table, and the sequence number of its next batch.
struct Side(Table, u64);

impl Side {
    fn new(streams: usize, large_windows: usize) -> Self {
        let limits = Limits::with_sizes(streams, large_windows, &Registry::new()).unwrap();
        Self(Table::new(Arc::new(limits)), 0)
    }

    /// Sends a batch twice, as after a lost response. Returns the streams that it opened.
    fn flush(&mut self, to: &mut Self) -> Vec<u64> {
        let items = self.0.take_batch();
        self.0.mark_maybe_delivered();
        let opened = to.0.receive(self.1, items.clone()).unwrap();
        assert_eq!(to.0.receive(self.1, items), Ok(Vec::new()));
        self.0.mark_accepted();
        self.1 += 1;
        opened
    }

    fn read(&mut self, id: u64) -> Poll<Result<Bytes, StreamError>> {
        self.0.poll_receive(id, &Context::from_waker(Waker::noop()))
    }

    fn send(&mut self, id: u64, message: Bytes) -> Poll<Result<(), StreamError>> {
        let cx = Context::from_waker(Waker::noop());
        self.0.poll_send(id, &mut vec![message], &cx)
    }
}

fn message(size: usize) -> Bytes {
    (0..size).map(|at| (at + size) as u8).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn messages_arrive_once_and_in_order_and_then_the_close(
        sizes in prop::collection::vec(prop::collection::vec(prop_oneof![0usize..3, 0usize..70_000], 0..6), 1..4),
        steps in prop::collection::vec(0usize..6, 0..60),
        large_windows in 0usize..3,
        long_lived in 0u64..4,
    ) {
        let mut a = Side::new(4, 0);
        let mut b = Side::new(4, large_windows);
        let sent: Vec<Vec<Bytes>> = sizes.iter().map(|sizes| sizes.iter().copied().map(message).collect()).collect();
        for messages in &sent {
            let id = a.0.open(messages.clone()).unwrap();
            a.0.close(id);
        }
        a.flush(&mut b);
        b.0.mark_long_lived(long_lived);
        let mut received = vec![Vec::new(); sent.len()];
        for step in steps.into_iter().chain((0..6).cycle().take(1_200)) {
            match step {
                4 => drop(a.flush(&mut b)),
                5 => drop(b.flush(&mut a)),
                id => {
                    if let Poll::Ready(Ok(message)) = b.read(id as u64) {
                        received[id].push(message);
                    }
                }
            }
        }
        prop_assert!(received == sent);
        prop_assert_eq!(b.read(0), Poll::Ready(Err(StreamError::Closed)));
        prop_assert!(a.0.is_empty());
    }
}

#[test]
fn stream_that_is_not_read_blocks_only_its_own_sender() {
    let mut a = Side::new(2, 1);
    let mut b = Side::new(2, 1);
    let slow = a.0.open(Vec::new()).unwrap();
    let mut accepted = 0;
    while a.send(slow, message(1000)).is_ready() {
        accepted += 1000;
        a.flush(&mut b);
        b.flush(&mut a);
    }
    assert!(accepted <= 2 * WINDOW_BYTES, "{accepted}");
    let other = a.0.open(vec![message(5)]).unwrap();
    a.flush(&mut b);
    assert_eq!(b.read(other), Poll::Ready(Ok(message(5))));
}

#[test]
fn long_lived_stream_returns_its_large_window_after_each_message() {
    let mut a = Side::new(1, 0);
    let mut b = Side::new(1, 1);
    let id = a.0.open(Vec::new()).unwrap();
    a.flush(&mut b);
    b.0.mark_long_lived(id);
    for (size, expected_round_trips) in [(20_000, 2), (200_000, 2), (400_000, 3)] {
        assert!(a.send(id, message(size)).is_ready());
        let mut round_trips = 0;
        let mut read = Poll::Pending;
        while read.is_pending() && round_trips < 100 {
            round_trips += 1;
            a.flush(&mut b);
            read = b.read(id);
            b.flush(&mut a);
        }
        assert!(read == Poll::Ready(Ok(message(size))));
        assert_eq!(round_trips, expected_round_trips);
        assert!(b.0.limits.large_window().is_some());
    }
    let mut accepted = 0;
    while a.send(id, message(1000)).is_ready() {
        accepted += 1000;
        a.flush(&mut b);
    }
    assert!(accepted <= 2 * WINDOW_BYTES, "{accepted}");
}

#[test]
fn table_is_flushed_once_the_peer_has_accepted_every_message() {
    let mut a = Side::new(1, 0);
    let mut b = Side::new(1, 0);
    let id = a.0.open(vec![message(WINDOW_BYTES)]).unwrap();
    a.flush(&mut b);
    assert!(!a.0.is_flushed(), "the rest waits for credit");
    assert!(b.read(id).is_pending());
    b.flush(&mut a);
    a.0.take_batch();
    assert!(!a.0.is_flushed(), "the batch is in flight");
    a.0.mark_accepted();
    assert!(a.0.is_flushed());
}

#[test]
fn broadcast_is_one_batch() {
    let mut a = Side::new(500, 0);
    let mut b = Side::new(500, 0);
    for _ in 0..500 {
        a.0.open(Vec::new()).unwrap();
    }
    let ids = a.flush(&mut b);
    for id in &ids {
        assert_eq!(b.send(*id, message(1000)), Poll::Ready(Ok(())));
    }
    b.flush(&mut a);
    for id in ids {
        assert_eq!(a.read(id), Poll::Ready(Ok(message(1000))));
    }
    assert!(!a.0.has_items() && !b.0.has_items());
}

#[test]
fn two_dropped_ends_with_unsent_messages_are_freed() {
    let mut a = Side::new(1, 0);
    let mut b = Side::new(1, 0);
    let id = a.0.open(vec![message(100_000)]).unwrap();
    a.flush(&mut b);
    assert!(b.send(id, message(100_000)).is_ready());
    a.0.close(id);
    b.0.close(id);
    for _ in 0..20 {
        a.flush(&mut b);
        b.flush(&mut a);
    }
    assert!(a.0.is_empty() && b.0.is_empty());
}

#[test]
fn cancellation_passes_messages_that_are_not_read() {
    let mut a = Side::new(1, 0);
    let mut b = Side::new(1, 0);
    let cx = Context::from_waker(Waker::noop());
    let id = a.0.open(vec![message(100_000)]).unwrap();
    a.0.set_cancel_on_drop(id, true);
    a.flush(&mut b);
    assert!(b.0.poll_closed(id, &cx).is_pending());
    a.0.close(id);
    a.flush(&mut b);
    assert!(b.0.poll_closed(id, &cx).is_ready());
    assert_eq!(b.read(id), Poll::Ready(Err(StreamError::Closed)));
}

#[test]
fn streams_beyond_either_limit_are_rejected() {
    let mut a = Side::new(2, 0);
    let mut b = Side::new(1, 0);
    let first = a.0.open(vec![message(1)]).unwrap();
    let second = a.0.open(vec![message(1)]).unwrap();
    assert_eq!(a.0.open(Vec::new()), Err(StreamError::TooManyStreams));
    assert_eq!(a.flush(&mut b), [first]);
    b.flush(&mut a);
    let rejected = Poll::Ready(Err(StreamError::TooManyStreams));
    assert_eq!(a.read(second), rejected);
}

#[test]
fn broken_stream_counts_the_messages_that_may_have_arrived() {
    let mut a = Side::new(3, 0);
    let mut b = Side::new(3, 0);
    let delivered = a.0.open(vec![message(1), message(100_000)]).unwrap();
    a.flush(&mut b);
    let unsent = a.0.open(vec![message(1)]).unwrap();
    a.0.take_batch();
    a.0.end();
    for (id, maybe_delivered) in [(delivered, 1), (unsent, 0)] {
        let broken = StreamError::Broken { maybe_delivered };
        assert_eq!(a.read(id), Poll::Ready(Err(broken)));
    }
}

#[test]
fn gap_or_excess_ends_the_session() {
    let data = |size, remaining| Item::Data {
        stream: 0,
        chunk: Chunk {
            remaining,
            bytes: vec![0; size],
        },
    };
    let open = || Item::Open { stream: 0 };
    for (sequence, items) in [
        (1, vec![]),
        (0, vec![open(), open()]),
        (0, vec![open(), data(WINDOW_BYTES, 0)]),
        (0, vec![open(), data(1, MESSAGE_MAX_BYTES)]),
        (0, vec![open(), data(1, 1), data(2, 0)]),
    ] {
        let mut b = Side::new(1, 0);
        assert_eq!(b.0.receive(sequence, items), Err(Invalid));
        assert!(b.0.is_ending() && b.0.is_empty());
    }
}
