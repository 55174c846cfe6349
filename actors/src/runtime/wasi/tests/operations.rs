//! Operations, through the descriptors that a guest sees.

use std::cell::Cell;
use std::rc::Rc;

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
