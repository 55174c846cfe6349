//! Operations, through the descriptors that a guest sees.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use futures::TryStreamExt;
use proptest::collection::vec;
use proptest::prelude::any;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;

use super::*;
use crate::runtime::operations::{self, Failed, OPEN_MAX, RUNNING_MAX};

const BUFFER: u32 = 4096;

impl Harness {
    fn start<F>(&mut self, task: impl FnOnce(operations::Frames) -> F) -> u64
    where
        F: Future<Output = Result<(), Failed>> + 'static,
    {
        operations::start(self.store.data_mut(), task).into()
    }

    /// Waits until a descriptor is readable, and reads up to `len` bytes.
    async fn wait_and_read(&mut self, fd: u64, len: u32) -> Vec<u8> {
        self.put_u32s(0, &[0, 0, 1, 0, fd as u32]);
        assert_eq!(self.call("poll_oneoff", &[0, 1024, 1, 900]).await, OK);
        assert_eq!(self.u32(900), 1);
        self.put_u32s(800, &[BUFFER, len]);
        assert_eq!(self.call("fd_read", &[fd, 800, 1, 900]).await, OK);
        let read = self.u32(900);
        self.bytes(BUFFER, read)
    }
}

/// Lets the tasks run until they wait.
async fn run_tasks() {
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
}

#[actix::test]
async fn frames_can_be_read_in_chunks_and_end_at_a_failure() {
    let mut h = Harness::new(b"").await;
    let fd = h.start(|frames| async move {
        frames.send(7, "abc").await?;
        Err(Failed("no".into()))
    });
    h.put_u32s(800, &[BUFFER, 64]);
    assert_eq!(h.call("fd_read", &[fd, 800, 1, 900]).await, Errno::AGAIN);
    assert_eq!(h.wait_and_read(fd, 3).await, b"\x07\x03\0");
    assert_eq!(h.wait_and_read(fd, 64).await, b"\0\0abc\0\x02\0\0\0no");
    assert_eq!(h.wait_and_read(fd, 64).await, b"");
    assert_eq!(h.call("fd_close", &[fd]).await, OK);
    assert_eq!(h.call("fd_read", &[fd, 800, 1, 900]).await, Errno::BADF);

    let panics = h.start(|_| async { panic!("on purpose") });
    assert!(
        h.wait_and_read(panics, 64)
            .await
            .ends_with(b"internal error")
    );
}

#[actix::test]
async fn operation_has_backpressure_and_is_cancelled_on_close() {
    let mut h = Harness::new(b"").await;
    let sent = Rc::new(Cell::new(0));
    let counter = Rc::clone(&sent);
    let fd = h.start(|frames| async move {
        loop {
            frames.send(1, vec![0; 50_000]).await?;
            counter.set(counter.get() + 1);
        }
    });
    run_tasks().await;
    assert_eq!(sent.get(), 2);
    h.wait_and_read(fd, 50_005).await;
    run_tasks().await;
    assert_eq!(sent.get(), 3);
    h.call("fd_close", &[fd]).await;
    run_tasks().await;
    assert_eq!(Rc::strong_count(&sent), 1);
}

#[actix::test]
async fn operations_are_bounded_and_end_with_their_call() {
    let mut h = Harness::new(b"").await;
    let running = Rc::new(Cell::new(0));
    let start = |h: &mut Harness| {
        let running = Rc::clone(&running);
        h.start(|frames| async move {
            let _slot = frames.slot().await;
            running.set(running.get() + 1);
            std::future::pending().await
        })
    };
    let descriptors: Vec<u64> = (0..OPEN_MAX).map(|_| start(&mut h)).collect();
    assert!(!descriptors.contains(&0));
    assert_eq!(start(&mut h), 0);
    run_tasks().await;
    assert_eq!(running.get(), RUNNING_MAX);
    h.call("fd_close", &[descriptors[0]]).await;
    run_tasks().await;
    assert_eq!(running.get(), RUNNING_MAX + 1);

    // The next call of a WebSocket instance.
    crate::runtime::run::finish(h.store.data_mut(), Ok(None));
    h.store.data_mut().take(call(b"", Arc::default()));
    run_tasks().await;
    assert_eq!(Rc::strong_count(&running), 1);
    assert!(start(&mut h) > descriptors[OPEN_MAX - 1]);
}

const ROOM: u32 = 256 * 1024;
const SHUTDOWN_WRITE: u64 = 2;

impl Harness {
    /// Starts an operation that reads its whole input, and then stores it in the returned cell.
    fn start_collector(&mut self, first: &[u8], length: Option<u64>) -> (u64, Rc<Cell<Vec<u8>>>) {
        let stored = Rc::new(Cell::new(Vec::new()));
        let target = Rc::clone(&stored);
        let first = Bytes::copy_from_slice(first);
        let guest = self.store.data_mut();
        let fd = operations::start_with_input(guest, first, length, |_, input| async move {
            let chunks: Vec<Bytes> = input.try_collect().await?;
            target.set(chunks.concat());
            Ok(())
        });
        (fd.into(), stored)
    }

    async fn write(&mut self, fd: u64, bytes: &[u8]) -> Result<usize, Errno> {
        self.put(BUFFER, bytes);
        self.put_u32s(800, &[BUFFER, bytes.len() as u32]);
        match self.call("fd_write", &[fd, 800, 1, 900]).await {
            OK => Ok(self.u32(900) as usize),
            errno => Err(errno),
        }
    }

    /// Waits until a descriptor is writable, and returns its room.
    async fn wait_for_room(&mut self, fd: u64) -> u64 {
        self.put_u32s(0, &[0, 0, 2, 0, fd as u32]);
        assert_eq!(self.call("poll_oneoff", &[0, 1024, 1, 900]).await, OK);
        assert_eq!(self.u32(900), 1);
        assert_eq!(self.bytes(1024 + 8, 3), [0, 0, 2], "errno and tag");
        self.u64(1024 + 16)
    }

    async fn end_input(&mut self, fd: u64) {
        assert_eq!(self.call("sock_shutdown", &[fd, SHUTDOWN_WRITE]).await, OK);
    }
}

#[actix::test]
async fn input_arrives_whole_and_in_order_for_any_sizes_of_writes() {
    let mut h = Harness::new(b"").await;
    let mut runner = TestRunner::deterministic();
    let cases = (vec(0..60_000usize, 1..20), any::<bool>());
    for _ in 0..30 {
        let (sizes, is_declared) = cases.new_tree(&mut runner).unwrap().current();
        let total: usize = sizes.iter().sum();
        let content: Vec<u8> = (0..total).map(|at| (at % 251) as u8).collect();
        let length = is_declared.then_some(total as u64);
        let (fd, stored) = h.start_collector(&content[..sizes[0]], length);
        let mut sent = sizes[0];
        for size in &sizes[1..] {
            let end = sent + size;
            while sent < end {
                match h.write(fd, &content[sent..end]).await {
                    Ok(count) => sent += count,
                    Err(errno) => {
                        assert_eq!(errno, Errno::AGAIN);
                        assert!(h.wait_for_room(fd).await > 0);
                    }
                }
            }
        }
        h.end_input(fd).await;
        assert_eq!(h.wait_and_read(fd, 64).await, b"");
        assert!(stored.take() == content, "{sizes:?}");
        h.call("fd_close", &[fd]).await;
    }
}

#[actix::test]
async fn input_has_backpressure_and_closes_with_its_task() {
    let mut h = Harness::new(b"").await;
    let (release, released) = tokio::sync::oneshot::channel::<()>();
    let guest = h.store.data_mut();
    let fd = operations::start_with_input(guest, Bytes::new(), None, |_, input| async move {
        let _unread = input;
        let _ = released.await;
        Ok(())
    });
    let fd = u64::from(fd);
    assert_eq!(h.wait_for_room(fd).await, u64::from(ROOM));
    let chunk = vec![7; 50_000];
    let mut written = 0;
    while let Ok(count) = h.write(fd, &chunk).await {
        written += count;
    }
    assert_eq!(written, ROOM as usize);
    assert_eq!(h.write(fd, b"x").await, Err(Errno::AGAIN));
    drop(release);
    assert_eq!(h.wait_for_room(fd).await, 0);
    assert_eq!(h.write(fd, b"x").await, Err(Errno::PIPE));

    let without_input = h.start(|_| async { Ok(()) });
    assert_eq!(h.write(without_input, b"x").await, Err(Errno::PIPE));
    assert_eq!(h.call("sock_shutdown", &[fd, 1]).await, Errno::INVAL);
    h.call("fd_close", &[fd]).await;
    assert_eq!(h.write(fd, b"x").await, Err(Errno::BADF));
}

#[actix::test]
async fn input_of_the_wrong_length_or_without_an_end_fails() {
    let mut h = Harness::new(b"").await;
    let (short, stored) = h.start_collector(b"ab", Some(3));
    h.end_input(short).await;
    let frame = h.wait_and_read(short, 200).await;
    assert_eq!(
        &frame[5..],
        b"the body ended after 2 of its declared 3 bytes"
    );
    assert_eq!(stored.take(), b"");

    let (long, stored) = h.start_collector(b"abc", Some(3));
    assert_eq!(h.write(long, b"d").await, Err(Errno::PIPE));
    h.end_input(long).await;
    let frame = h.wait_and_read(long, 200).await;
    assert!(frame.ends_with(b"more than its declared length of 3 bytes"));
    assert_eq!(stored.take(), b"");

    let (closed, stored) = h.start_collector(b"abc", Some(3));
    run_tasks().await;
    h.call("fd_close", &[closed]).await;
    run_tasks().await;
    assert_eq!(Rc::strong_count(&stored), 1);
    assert_eq!(stored.take(), b"");
}

#[actix::test]
async fn inputs_count_against_the_memory_limit() {
    let mut h = Harness::new(b"").await;
    let limit = h.store.data().account.limit_mb() as usize * 1024 * 1024;
    for _ in 0..=limit / (2 * ROOM as usize) {
        let (fd, _) = h.start_collector(b"", None);
        let mut written = Ok(0);
        for _ in 0..ROOM / 16_384 {
            written = h.write(fd, &[7; 16_384]).await;
        }
        if written == Err(Errno::PIPE) {
            let frame = h.wait_and_read(fd, 200).await;
            assert!(frame[5..].starts_with(b"memory limit exceeded"));
            return;
        }
    }
    panic!("every input got its buffer");
}
